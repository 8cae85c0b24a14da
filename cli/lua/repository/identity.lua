-- The id by which a cluster knows a repository (runtime/pd/records/archive.h). It is in the name of an empty file, so it stays the
-- same however the path is spelled, and when the repository is moved.
--
--   repository.id-NUMBER-ID     the highest number counts. A copy that is continued beside its original takes the next one

local hex = require 'repository.hex'
local native = require 'repository.native'

local identity = {}

local ID_BYTES = 6

---@alias repository.Id { id: string, number: integer }

---@param own repository.Id
---@return string
local function file_of(own) return ('repository.id-%04d-%s'):format(own.number, own.id) end

--- Returns the id that the last listing has shown.
---@param repo repository.Contents
---@return repository.Id?
function identity.listed(repo)
  local last
  for name in pairs(repo.files) do
    local number, id = name:match '^repository%.id%-(%d%d%d%d)%-(%x+)$'
    if id and #id == 2 * ID_BYTES and (not last or name > file_of(last)) then last = { id = id, number = tonumber(number) } end
  end
  return last
end

--- Returns a new id. It comes from the location, so all processes there agree on it, also before its file is written.
---@param repo repository.Contents
---@param machine string  the name of this one
---@param before repository.Id?  that of the original, if this is a copy
---@return repository.Id
function identity.new(repo, machine, before)
  local host = repo.place.is_s3 and (native.get_variable 'RCLONE_S3_ENDPOINT' or '') or machine
  local hash = native.hash(('%s%s %s'):format(before and before.id or '', host, repo.place.name))
  return { id = hex.encode(hash:sub(1, ID_BYTES)), number = before and before.number + 1 or 1 }
end

--- Writes the file, unless it is listed. After a failure, call it again later.
---@param repo repository.Contents
---@param own repository.Id
---@return string? problem
function identity.save(repo, own)
  local name = file_of(own)
  if repo.files[name] then return nil end
  if not repo.manifests.repository then return repo.place.name .. ' is no longer a repository' end
  local problem = repo.place:try_put(name, '')
  repo.files[name] = not problem and { name = name, bytes = 0, ms = 0 } or nil
  return problem
end

--- Returns the record that a cluster has for an id.
---@param status table  of progress.read()
---@param id string?
---@return table?
function identity.record_in(status, id)
  for _, record in ipairs(status.repositories or {}) do
    if record.id == id then return record end
  end
end

return identity
