-- Which backups the files of a repository make up. The name of a backup is NUMBER-TIME-RANDOM, and begins those of its files:
--
--   NAME.data.0 ...   the backup         NAME.manifest   written last and deleted first: with it, the backup exists
--   NAME.sums.0 ...   its checksums      NAME.damaged    a check has found a changed file

local catalog = {}

---@class repository.Backup
---@field name string
---@field ms number                its moment
---@field stored_ms number         when its manifest was written, by the clock of the storage
---@field parent string?           the name of the previous backup; nil: it is full
---@field stamp string
---@field id string
---@field cluster string
---@field rows integer
---@field data repository.Stream   absent, like all the manifest's fields, if the manifest is damaged
---@field sums repository.Stream?
---@field base repository.Backup?  the parent
---@field problem string?          why it cannot be restored

local FILE = '^(%d%d%d%d%d%d%d%d%-%d+T%d+Z%-%x+)%.(.+)'

--- Returns the name for a new backup. Its number, and not a clock, puts it after all others.
---@param backups repository.Backup[]
---@param time string    as in RFC 3339
---@param random string  in hex
---@return string
function catalog.next_name(backups, time, random)
  local number = 0
  for _, backup in ipairs(backups) do
    local its = tonumber(backup.name:match '^%d+') or 0
    if backup.data or its == number + 1 then number = its end -- an unsigned name cannot use up the numbers
  end
  return ('%08d-%sZ-%s'):format(number + 1, (time:sub(1, 19):gsub('[-:]', '')), random)
end

--- Returns what is wrong with the names and sizes of a backup's own files.
---@param backup repository.Backup
---@param files table<string, repository.File>
---@return string?
function catalog.lack_of(backup, files)
  local data = backup.data
  if not data then return 'its manifest was changed' end
  for i = 0, math.ceil(data.bytes / data.file_bytes) - 1 do
    local file = files[('%s.data.%d'):format(backup.name, i)]
    if not file then return ('file %d is missing'):format(i) end
    if file.bytes ~= math.min(data.file_bytes, data.bytes - i * data.file_bytes) then return ('file %d has a wrong size'):format(i) end
  end
end

---@param files table<string, repository.File>
---@param manifests table<string, repository.Backup>  those with a good signature
---@param parse_time fun(text: string): number?
---@return repository.Backup[]  oldest first
function catalog.backups(files, manifests, parse_time)
  local backups, by_name = {}, {}
  for file in pairs(files) do
    local name, kind = file:match(FILE)
    if kind == 'manifest' then
      backups[#backups + 1] = manifests[name]
        or { name = name, ms = parse_time((name:gsub('^%d+%-(....)(..)(..T..)(..)(..Z).*', '%1-%2-%3:%4:%5'))) or 0 }
    end
  end
  table.sort(backups, function(a, b) return a.name < b.name end)
  for _, backup in ipairs(backups) do
    local base = by_name[backup.parent]
    by_name[backup.name], backup.base, backup.stored_ms = backup, base, files[backup.name .. '.manifest'].ms
    backup.problem = catalog.lack_of(backup, files) or files[backup.name .. '.damaged'] and 'its files were changed'
      or backup.parent and (not base or base.problem) and ('it needs %s, which is %s'):format(backup.parent, base and 'damaged' or 'gone')
      or nil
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

---@param backups repository.Backup[]
---@param ms number
---@return repository.Backup? last       up to this time
---@return repository.Backup? last_good
function catalog.at(backups, ms)
  local last, good
  for _, backup in ipairs(backups) do
    if backup.ms <= ms then last, good = backup, not backup.problem and backup or good end
  end
  return last, good
end

--- Returns the files of backups without a manifest, and all checksums but those of `newest`. Other people's files stay.
---@param files table<string, repository.File>
---@param newest repository.Backup?
---@return string[]
function catalog.garbage(files, newest)
  local names = {}
  for file in pairs(files) do
    local name, kind = file:match(FILE)
    if name and (not files[name .. '.manifest'] or kind:find '^sums' and newest and name ~= newest.name) then names[#names + 1] = file end
  end
  table.sort(names)
  return names
end

return catalog
