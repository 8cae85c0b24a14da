-- An open repository: its place, its keys, and what the last listing has shown.

local catalog = require 'repository.catalog'
local cli = require 'cli'
local key_files = require 'repository.key_files'
local manifest = require 'repository.manifest'
local native = require 'repository.native'
local place = require 'repository.place'

---@class repository.Contents
---@field place repository.Place
---@field keys repository.Keys
---@field files table<string, repository.File>
---@field manifests table<string, repository.Backup>  they never change, so each is read once
---@field backups repository.Backup[]                 oldest first
local contents = {}

--- Returns the manifests among the files, except the known ones.
---@param files table<string, repository.File>
---@param known table<string, repository.Backup>
---@return string[]
function contents.manifest_files(files, known)
  local names = {}
  for file, about in pairs(files) do
    local name = file:match '^([%w-]+)%.manifest$'
    if name and not known[name] and about.bytes > 0 then names[#names + 1] = file end
  end
  return names
end

---@param files table<string, repository.File>
function contents:update(files)
  local lines = self.place:read(contents.manifest_files(files, self.manifests))
  for name, backup in pairs(manifest.decode_all(lines, self.keys.seed)) do self.manifests[name] = backup end
  self.files, self.backups = files, catalog.backups(files, self.manifests, native.parse_time)
end

---@param name string
---@param key_file string?
---@return repository.Contents
function contents.open(name, key_file)
  local self = setmetatable({ place = place.open(name), keys = key_files.read(key_file), manifests = {} }, { __index = contents })
  self:update(self.place:list())
  if not next(self.manifests) then
    cli.fail(cli.NO, contents.manifest_files(self.files, {})[1]
      and 'this is not the key of %s: use a file that `flotilla backup init` has written for it'
      or '%s is no repository: check the name, and that its disk is mounted; `flotilla backup init` creates one', name)
  end
  return self
end

--- Returns the description with which a stream is read.
---@param backup repository.Backup
---@param kind 'data'|'sums'
---@param secret string?
---@return table
function contents:stream(backup, kind, secret)
  local stream = { name = backup.name, path = ('%s%s.%s'):format(self.place.prefix, backup.name, kind), secret = secret }
  for field, value in pairs(backup[kind]) do stream[field] = value end
  return stream
end

--- Reads the files of backups, and updates their problems. A mark tells later runs of the damage, if the credentials allow it.
---@param backups repository.Backup[]
function contents:check(backups)
  for _, backup in ipairs(backups) do
    local mark = backup.name .. '.damaged'
    if not catalog.lack_of(backup, self.files) then
      local damage = native.find_damage(self:stream(backup, 'data'))
      if damage then
        local _, problem = native.try('put', self.place.prefix .. mark, damage .. '\n')
        if problem then cli.warn('could not mark %s as damaged, so make the next backup with --full: %s', backup.name, problem) end
      elseif self.files[mark] then
        cli.quietly(self.place.remove, self.place, { mark })
      end
      self.files[mark] = damage and { name = mark, bytes = 0, ms = 0 } or nil
    end
  end
  self:update(self.files)
end

return contents
