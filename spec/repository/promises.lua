-- What the manual promises about a repository, from the true times and files of a model world. It shares no code with the
-- program.

local promises = {}

local DAY = 86400000
local PERIODS = {
  daily = function(ms) return os.date('!%F', ms / 1000) end,
  weekly = function(ms) return os.date('!%G-%V', ms / 1000) end,
  monthly = function(ms) return os.date('!%Y-%m', ms / 1000) end,
}

---@class model.Backup
---@field name string
---@field ms number              its true moment
---@field parent model.Backup?
---@field files table[]          of its data
---@field reads table[]          of its data, in their order
---@field founding integer
---@field rows integer
---@field is_timed boolean       most clocks were right when it was made
---@field is_deleted boolean?    by the program
---@field held_until number?
---@field broken_ms number?      since when it has been unrestorable

--- Returns the backups that the retention must keep, damaged or not, each with the reason.
---@param world model.World
---@return table<model.Backup, string>
function promises.kept(world)
  local backups, keep, kept = world.backups, world.keep, {}
  local newest = backups[#backups]
  for i = #backups, 1, -1 do
    local backup, following = backups[i], backups[i + 1]
    kept[backup] = not next(keep) and 'there is no retention' or backup == newest and 'it is the last'
      or keep.days and following.ms > newest.ms - keep.days * DAY and 'it is young'
      or (backup.held_until or 0) > world.now and 'it is the last before a loss' or nil
  end
  for unit, period_of in pairs(PERIODS) do
    local left, last = keep[unit] or 0, nil
    for i = #backups, 1, -1 do
      backups[i][unit] = backups[i][unit] or period_of(backups[i].ms)
      if left > 0 and backups[i][unit] ~= last then kept[backups[i]], left, last = 'it is ' .. unit, left - 1, backups[i][unit] end
    end
  end
  for i = #backups, 1, -1 do
    local parent = kept[backups[i]] and backups[i].parent
    if parent then kept[parent] = kept[parent] or 'it is needed by ' .. backups[i].name end
  end
  return kept
end

--- Returns true if all files of a backup and of its parents are there, can be read, and are right.
---@param world model.World
---@param backup model.Backup?
---@return boolean
function promises.is_restorable(world, backup)
  while backup do
    local manifest = world.files[backup.name .. '.manifest']
    if not manifest or manifest.bad or manifest.is_archived then return false end
    for _, wanted in ipairs(backup.files) do
      local file = world.files[wanted.name]
      if not file or file.bad or file.is_archived or file.bytes ~= wanted.bytes then return false end
    end
    backup = backup.parent
  end
  return true
end

--- Returns true if every byte of a backup and of its parents was read since a time.
---@param backup model.Backup?
---@param ms number
---@return boolean
function promises.was_read_since(backup, ms)
  while backup do
    local ends, at, last = {}, 0, backup.files[#backup.files]
    for i = #backup.reads, 1, -1 do
      local read = backup.reads[i]
      if read.ms < ms then break end
      ends[read.from] = math.max(ends[read.from] or 0, read.to)
    end
    while ends[at] do at = ends[at] end
    if at < last.from + last.bytes then return false end
    backup = backup.parent
  end
  return true
end

return promises
