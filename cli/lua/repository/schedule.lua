-- Which kind of backup is due, and which backups have expired.

local catalog = require 'repository.catalog'

local schedule = {}

local DAY_MS = 86400000
local CHAIN_MAX = 200 -- a restore looks up each row in every later backup of its chain
local EARLY = 0.98 -- a timer that fires a little earlier than last week must not delay the full backup by a whole run
local SKEW_MS = 60000 -- clocks that differ by less agree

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
  if last.problem then return 'the last one cannot be restored' end
  local chain, bytes = catalog.chain(last), 0
  for i = 2, #chain do bytes = bytes + chain[i].data.bytes end
  if now_ms - chain[1].ms >= full_every_ms * EARLY then return 'the last full one is as old as --full-every' end
  if #chain >= CHAIN_MAX then return ('a restore would read more than %d backups'):format(CHAIN_MAX) end
  if bytes > 2 * chain[1].data.bytes then return 'the incremental ones are twice as large as the full one' end
end

--- Returns the moment of a backup, or the time of its upload if the cluster's clock was ahead of the storage's.
---@param backup repository.Backup
---@return number
local function plausible_ms(backup) return backup.ms > backup.stored_ms + SKEW_MS and backup.stored_ms or backup.ms end

--- Returns the backups to delete, newest first: in that order, none loses its base. Ages count from the last good backup, so
--- nothing expires while backups fail. Either clock may jump, so a backup must be old by both.
---@param backups repository.Backup[]  oldest first
---@param keep repository.Retention
---@param print_time fun(ms: number): string
---@return repository.Backup[]
function schedule.expired(backups, keep, print_time)
  local _, newest = catalog.at(backups, math.huge)
  if not newest or not next(keep) then return {} end
  local since_ms = newest.ms - (keep.ms or 0)
  local _, at_start = catalog.at(backups, since_ms) -- restores the first moment of the kept time
  local kept = { [newest] = true, [at_start or newest] = true }
  for i = keep.ms and #backups or 0, 1, -1 do
    if not backups[i].problem then
      kept[backups[i]] = true
      if plausible_ms(backups[i]) <= plausible_ms(newest) - keep.ms then break end
    end
  end
  for unit, period_of in pairs {
    daily = function(ms) return math.floor(ms / DAY_MS) end,
    weekly = function(ms) return math.floor((ms / DAY_MS + 3) / 7) end, -- from Monday; 1970 began on a Thursday
    monthly = function(ms) return print_time(ms):sub(1, 7) end,
  } do
    local left, seen = keep[unit] or 0, {}
    for i = #backups, 1, -1 do
      local period = left > 0 and not backups[i].problem and period_of(backups[i].ms)
      if period and not seen[period] then kept[backups[i]], seen[period], left = true, true, left - 1 end
    end
  end
  local expired = {}
  for i = #backups, 1, -1 do
    local backup = backups[i]
    if not kept[backup] and backup.ms <= since_ms then
      expired[#expired + 1] = backup
    elseif backup.base then
      kept[backup.base] = true
    end
  end
  return expired
end

return schedule
