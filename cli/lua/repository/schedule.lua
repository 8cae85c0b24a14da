-- Which kind of backup is due, and which backups have expired.

local catalog = require 'repository.catalog'
local clocks = require 'repository.clocks'

local schedule = { HELD_DAYS = 30 }

local DAY_MS = 86400000
local MS_MAX = 253402300799999 -- the end of the year 9999
local CHAIN_MAX = 200 -- a restore looks up each row in every later backup of its chain
local EARLY = 0.98 -- a timer that fires a little earlier than last week must not delay the full backup by a whole run

---@class repository.Retention  with no field, all backups stay
---@field ms number?
---@field daily number?
---@field weekly number?
---@field monthly number?

--- Returns why the next backup must be full; nil: it builds on `last`.
---@param last repository.Backup?
---@param now_ms number
---@param full_every_ms number
---@return string?
function schedule.why_full(last, now_ms, full_every_ms)
  if not last then return 'it is the first' end
  if last.problem then return last.is_unknown and 'the last one could not be read' or 'the last one cannot be restored' end
  local chain, bytes = catalog.chain(last), 0
  for i = 2, #chain do bytes = bytes + chain[i].data.bytes end
  if chain[1].earliest_ms == 0 then return 'the time of the last full one is unknown' end
  if now_ms - chain[1].earliest_ms >= full_every_ms * EARLY then return 'the last full one is as old as --full-every' end
  if #chain >= CHAIN_MAX then return ('a restore would read more than %d backups'):format(CHAIN_MAX) end
  if bytes > 2 * chain[1].data.bytes then return 'the incremental ones are twice as large as the full one' end
end

---@alias repository.Unit { days: integer, period_of: (fun(ms: number): number), reach_ms: number? }

---@param print_time fun(ms: number): string
---@return table<string, repository.Unit>
local function units_of(print_time)
  return {
    daily = { days = 1, period_of = function(ms) return math.floor(ms / DAY_MS) end },
    weekly = { days = 7, period_of = function(ms) return math.floor((ms / DAY_MS + 3) / 7) end }, -- 1970 began on a Thursday
    monthly = { days = 31, period_of = function(ms) return tonumber((print_time(math.min(ms, MS_MAX)):sub(1, 7):gsub('%-', ''))) or 0 end },
  }
end

--- Returns true if a backup can take the place of older ones.
---@param backup repository.Backup
---@return boolean
local function is_whole(backup) return not backup.problem and not backup.incomplete end

--- Keeps the backups that may be younger than `since_ms`, and those back to a good one that certainly is not.
---@param kept table<repository.Backup, boolean>
---@param backups repository.Backup[]
---@param since_ms number
local function keep_since(kept, backups, since_ms)
  local _, start = catalog.last(backups, function(backup) return is_whole(backup) and backup.latest_ms <= since_ms end)
  for i, backup in ipairs(backups) do kept[backup] = kept[backup] or i >= start or backup.latest_ms > since_ms end
end

--- Keeps the backups of the latest `left` periods that have a good one, except those which a good one of the same cluster
--- follows in their period. A backup that is damaged, or whose period is in doubt, uses up no period and replaces no other.
---@param kept table<repository.Backup, boolean>
---@param backups repository.Backup[]
---@param left number
---@param period_of fun(ms: number): number
---@return number reach_ms  the time of the oldest backup that has used up a period
local function keep_periods(kept, backups, left, period_of)
  local good_in, oldest, reach_ms = {}, math.huge, math.huge
  for i = #backups, 1, -1 do
    local backup = backups[i]
    local period = period_of(backup.latest_ms)
    local is_certain = backup.earliest_ms == backup.latest_ms or period == period_of(backup.earliest_ms)
    local is_replaced = is_certain
      and catalog.last(good_in[period] or {}, function(good) return not catalog.are_strangers(good, backup) end)
    if not is_replaced and (left > 0 or period >= oldest) then
      kept[backup] = true
      if is_certain and is_whole(backup) then
        if not good_in[period] then
          good_in[period], left, oldest, reach_ms = {}, left - 1, math.min(oldest, period), math.min(reach_ms, backup.earliest_ms)
        end
        table.insert(good_in[period], backup)
      end
    end
  end
  return reach_ms
end

--- Returns true if a held backup still stays: HELD_DAYS longer than the retention could want it. Periods without a backup do
--- not count, so N of them may take much longer than the calendar says. Hence a unit's reach must pass the end of the hold too.
---@param backup repository.Backup
---@param following repository.Backup
---@param now_ms number
---@param keep repository.Retention
---@param units table<string, repository.Unit>
---@return boolean
local function is_held(backup, following, now_ms, keep, units)
  local end_ms = math.max(backup.held_ms, backup.latest_ms) + schedule.HELD_DAYS * DAY_MS
  for name, unit in pairs(units) do
    if keep[name] and unit.period_of(backup.earliest_ms) ~= unit.period_of(following.latest_ms)
      and math.min(now_ms - keep[name] * unit.days * DAY_MS, unit.reach_ms) < end_ms then
      return true
    end
  end
  return now_ms - (keep.ms or 0) < end_ms
end

--- Returns the backups up to the last good one whose time is believed.
---@param backups repository.Backup[]
---@return repository.Backup[]
local function believed_of(backups)
  local believed = {}
  for i = 1, (clocks.find_leap(backups) or #backups + 1) - 1 do believed[i] = backups[i] end
  local _, count = catalog.last(believed, function(backup) return is_whole(backup) and backup.latest_ms < math.huge end)
  for i = count + 1, #believed do believed[i] = nil end
  return believed
end

--- Changes stay for the time of `--keep`, and need the backups of that time. With only other options, that is a day.
---@param keep repository.Retention
function schedule.make_room_for_changes(keep) keep.ms = keep.ms or next(keep) and DAY_MS end

--- Returns the index of the backup before which the changes have expired; 0: none have.
---@param backups repository.Backup[]
---@param keep repository.Retention
---@return integer
function schedule.horizon(backups, keep)
  local believed = believed_of(backups)
  if not (believed[1] and keep.ms) then return 0 end
  local since_ms = believed[#believed].earliest_ms - keep.ms
  local _, index = catalog.last(believed, function(backup) return is_whole(backup) and backup.latest_ms <= since_ms end)
  return index == 0 and not backups[1].problem and 1 or index
end

--- Returns the backups to delete, newest first: in that order, none loses its base. Ages count from the last good backup whose
--- time is believed, so nothing expires while backups fail.
---@param backups repository.Backup[]  oldest first
---@param keep repository.Retention
---@param print_time fun(ms: number): string
---@return repository.Backup[]
function schedule.expired(backups, keep, print_time)
  local believed, kept, units = believed_of(backups), {}, units_of(print_time)
  local newest, count = believed[#believed], #believed
  if not newest or not next(keep) then return {} end
  if keep.ms then keep_since(kept, believed, newest.earliest_ms - keep.ms) end
  for name, unit in pairs(units) do
    if keep[name] then unit.reach_ms = keep_periods(kept, believed, keep[name], unit.period_of) end
  end
  local expired = {}
  for i = #backups, 1, -1 do
    local backup = backups[i]
    if i >= count or kept[backup] or backup.is_unknown
      or backup.held_ms and is_held(backup, backups[i + 1], newest.earliest_ms, keep, units)
      or backup.next_held_ms and newest.earliest_ms < backup.next_held_ms + (keep.ms or 0) + schedule.HELD_DAYS * DAY_MS then
      -- A backup builds on the one before it. So that stays too if the manifest, or the parent, is not here to tell.
      local base = backup.base or (backup.parent or not backup.data) and backups[i - 1]
      if base then kept[base] = true end
    else
      expired[#expired + 1] = backup
    end
  end
  return expired
end

return schedule
