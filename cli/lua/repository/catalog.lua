-- Which backups the files of a repository make up. The name of a backup is NUMBER-TIME-RANDOM, and begins those of its files:
--
--   NAME.data.0 ...   the backup                         NAME.damaged   bytes that were read whole are wrong
--   NAME.sums.0 ...   its checksums, written next        NAME.held-MS   the backup of that time looks like a loss, so this stays longer
--   NAME.manifest     written last and deleted first
--
-- A missing manifest may come back. So its files count as a damaged backup, unless they are known to be unfinished.

local catalog = {}

---@class repository.Backup: repository.Manifest  all fields of the manifest are absent if it is missing, changed or unread
---@field number integer
---@field files string[]           all its own
---@field has_manifest boolean     that file is listed
---@field named_ms number          the time in its name, by the clock of the run
---@field stored_ms number         when its manifest, or else its last file, was written, by the clock of the storage
---@field held_ms number?          when it was last held, by the later of the clocks
---@field next_held_ms number?     the same for a missing backup after it, which may need it
---@field time_ms number           its likeliest moment; this and the next two are from clocks.lua
---@field earliest_ms number
---@field latest_ms number
---@field base repository.Backup?  the parent
---@field problem string?          why it cannot be restored, or may not be
---@field is_unknown boolean?      the problem is a failed request

local FILE = '^(%d%d%d%d%d%d%d%d%-%d+T%d+Z%-(%x+))%.(.+)'
local UNSIGNED_STEP_MAX = 10000 -- so that a name which anybody can write cannot use up the numbers

---@param name string
---@return integer
function catalog.number_of(name) return tonumber(name:match '^%d+') or 0 end

--- Returns the name for a new backup. Its number, and not a clock, puts it after all others.
---@param backups repository.Backup[]
---@param least integer  a number that is taken
---@param time string    as in RFC 3339
---@param random string  in hex
---@return string
function catalog.next_name(backups, least, time, random)
  local number = least
  for _, backup in ipairs(backups) do
    if backup.data or backup.number <= number + UNSIGNED_STEP_MAX then number = math.max(number, backup.number) end
  end
  return ('%08d-%sZ-%s'):format(number + 1, (time:sub(1, 19):gsub('[-:]', '')), random)
end

--- Returns the files of backups that their runs have not finished, each with the id of the run's lock. A run writes its
--- checksums before the manifest, and they are not deleted while its lock exists. In a copy both may be missing, so there is
--- one more test: the next backup takes the number of an unfinished one.
---@param files repository.Files
---@param unfinished string?  a backup that is known to be so, unless it has a manifest
---@return table<string, string>
function catalog.unfinished(files, unfinished)
  local is_locked, is_taken, highest, ids = {}, {}, 0, {}
  for file in pairs(files) do
    local number = tonumber(file:match '^(%d+)%-.*%.manifest$' or '') or 0
    is_locked[file:match '^lock%-(%x+)%-[^.]*$' or ''], is_taken[number], highest = true, true, math.max(highest, number)
  end
  for file in pairs(files) do
    local name, random = file:match(FILE)
    if name and is_locked[random:sub(1, 8)] and not files[name .. '.manifest'] and (name == unfinished or not files[name .. '.sums.0']) then
      local number = catalog.number_of(name)
      ids[file] = (is_taken[number] or number > highest) and random:sub(1, 8) or nil
    end
  end
  return ids
end

--- Returns true if the lock of a backup's run is listed: that run may be under way, or was killed.
---@param backup repository.Backup
---@param files repository.Files
---@return boolean
function catalog.has_lock(backup, files)
  local id = backup.name:match '%x+$':sub(1, 8)
  for file in pairs(files) do
    if file:match '^lock%-(%x+)%-' == id then return true end
  end
  return false
end

--- Returns what the listing shows to be wrong with a backup's own files.
---@param backup repository.Backup
---@param files repository.Files
---@return string?
function catalog.lack_of(backup, files)
  local data = backup.data
  if not backup.has_manifest then return 'its manifest is missing' end
  if not data then return 'its manifest was changed' end
  for i = 0, math.ceil(data.bytes / data.file_bytes) - 1 do
    local file = files[('%s.data.%d'):format(backup.name, i)]
    if not file then return ('file %d is missing'):format(i) end
    if file.bytes ~= math.min(data.file_bytes, data.bytes - i * data.file_bytes) then return ('file %d has a wrong size'):format(i) end
  end
end

---@param backup repository.Backup
---@param files repository.Files
---@param unread string?  why a request for one of its files has failed
local function find_problem(backup, files, unread)
  local base = backup.base
  backup.is_unknown = unread ~= nil or base and base.is_unknown
  backup.problem = unread and 'it could not be read: ' .. unread or catalog.lack_of(backup, files)
    or files[backup.name .. '.damaged'] and 'its files were changed' or nil
  if backup.problem or not backup.parent or base and not base.problem then return end
  backup.problem = ('it needs %s, which %s'):format(backup.parent,
    base and (base.is_unknown and 'could not be read' or base.has_manifest and 'is damaged' or 'has no manifest') or 'is gone')
end

--- Adds the holds that the manifests name. One whose backup is not here, perhaps not yet, goes to the backup before it.
---@param backups repository.Backup[]
local function take_holds(backups)
  local holds = {}
  for _, backup in ipairs(backups) do
    local list = backup.holds or {}
    for i = 2, #list, 2 do holds[list[i - 1]] = math.max(list[i], holds[list[i - 1]] or 0) end
    backup.next_held_ms = nil
  end
  for number, ms in pairs(holds) do
    local backup = catalog.last(backups, function(its) return its.number <= number end)
    if backup then
      local field = backup.number == number and 'held_ms' or 'next_held_ms'
      backup[field] = math.max(ms, backup[field] or 0)
    end
  end
end

--- Passes `undone` on to the later backups of a cluster: a manifest of release 0.6 does not repeat it.
---@param backups repository.Backup[]
local function inherit_undone(backups)
  local by_mark = {}
  for _, backup in ipairs(backups) do
    local mark = (backup.marks or {})[1] or ''
    backup.undone = backup.undone or by_mark[mark]
    by_mark[mark] = backup.undone
  end
end

---@param files repository.Files
---@param manifests table<string, repository.Manifest>  those with a good signature; they become the backups
---@param unread table<string, string>                  why a file of a backup could not be read
---@param parse_time fun(text: string): number?
---@return repository.Backup[]  oldest first, without their times
function catalog.backups(files, manifests, unread, parse_time)
  local backups, by_name, unfinished = {}, {}, catalog.unfinished(files)
  for file, about in pairs(files) do
    local name = not unfinished[file] and file:match(FILE)
    if name and not by_name[name] then
      local backup = manifests[name] or { name = name } ---@type table
      backup.files, backup.stored_ms, backup.held_ms, backup.number = {}, 0, nil, catalog.number_of(name)
      backups[#backups + 1], by_name[name] = backup, backup
    end
    if name then
      local backup, held_ms = by_name[name], tonumber(file:match '%.held%-(%d+)$' or '')
      table.insert(backup.files, file)
      backup.stored_ms = math.max(backup.stored_ms, held_ms and 0 or about.ms)
      backup.held_ms = held_ms and math.max(held_ms, about.ms, backup.held_ms or 0) or backup.held_ms
    end
  end
  table.sort(backups, function(a, b) return a.name < b.name end)
  take_holds(backups)
  inherit_undone(backups)
  for _, backup in ipairs(backups) do
    local name = backup.name
    local manifest = files[name .. '.manifest']
    backup.has_manifest, backup.stored_ms = manifest ~= nil, manifest and manifest.ms or backup.stored_ms
    backup.named_ms = backup.named_ms or parse_time((name:gsub('^%d+%-(....)(..)(..T..)(..)(..Z).*', '%1-%2-%3:%4:%5'))) or 0
    backup.base = backup.parent and backup.parent < name and by_name[backup.parent] or nil
    find_problem(backup, files, unread[name])
  end
  return backups
end

--- Returns the backups that a restore of this one reads, beginning with the full one.
---@param backup repository.Backup?
---@return repository.Backup[]
function catalog.chain(backup)
  local chain = {}
  while backup do
    table.insert(chain, 1, backup)
    backup = backup.base
  end
  return chain
end

--- Returns the last backup for which `is_wanted` is true.
---@param backups repository.Backup[]
---@param is_wanted fun(backup: repository.Backup): any
---@return repository.Backup?
---@return integer index  0: there is none
function catalog.last(backups, is_wanted)
  for i = #backups, 1, -1 do
    if is_wanted(backups[i]) then return backups[i], i end
  end
  return nil, 0
end

---@param backup repository.Backup
---@return boolean
function catalog.is_good(backup) return not backup.problem end

--- Returns true if two backups or clusters are known to be of different foundings (runtime/pd/records/last_backup.h).
---@param a { cluster: string?, marks: string[]? }
---@param b { cluster: string?, marks: string[]? }
---@return boolean
function catalog.are_strangers(a, b)
  if a.cluster and b.cluster and a.cluster ~= b.cluster then return true end
  if not (a.marks and b.marks) then return false end
  for _, mark in ipairs(a.marks) do
    for _, other in ipairs(b.marks) do
      if mark == other then return false end
    end
  end
  return true
end

return catalog
