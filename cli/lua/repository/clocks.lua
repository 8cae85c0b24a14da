-- When a backup was made, although any clock may have been wrong. A manifest has the readings of three: the cluster's, the
-- run's and the storage's. They may all be one machine's, so the order of the backups counts too.
--
--   number     1     2      3        4      5
--   readings   Mon   Tue    +1 year  Thu    Fri, +1 year
--              |-----|-- anchors ----|      only Fri fits between Thu and now
--                           nothing fits: it is not later than Thu

local clocks = {}

local DAY_MS = 86400000
local SKEW_MS = 15 * 60000 -- clocks that differ by less agree. S3 has the same limit
local LEAP_MS, LEAP_BELIEVED_MS = 1.5 * DAY_MS, 7 * DAY_MS

---@param readings number[]
---@return boolean
function clocks.agree(readings) return math.max(unpack(readings)) - math.min(unpack(readings)) <= SKEW_MS end

--- Returns the readings for a backup, the most exact one first. A manifest of release 0.5 has only the stamp. The time of its
--- file may be that of a copy, so it counts only if it is too early.
---@param backup repository.Backup
---@return number[]
local function readings_of(backup)
  local first = backup.ms or backup.named_ms
  return backup.clocks or { first, backup.named_ms, backup.stored_ms < first - SKEW_MS and backup.stored_ms or nil }
end

--- Returns the most backups whose clocks agree with each other, with the order, and with the present.
---@param backups repository.Backup[]
---@param now_ms number
---@return table<integer, number>  index -> time
local function find_anchors(backups, now_ms)
  local ends, before, times = {}, {}, {} -- ends[n]: the index at which the best sequence of length n ends
  for i, backup in ipairs(backups) do
    local readings = readings_of(backup)
    if backup.data and clocks.agree(readings) and readings[1] <= now_ms + SKEW_MS then
      local n = #ends
      while n > 0 and times[ends[n]] > readings[1] do n = n - 1 end
      ends[n + 1], before[i], times[i] = i, ends[n], readings[1]
    end
  end
  local anchors, i = {}, ends[#ends]
  while i do anchors[i], i = times[i], before[i] end
  return anchors
end

--- Returns the first reading that another one confirms, or else the latest.
---@param readings number[]
---@return number
local function likeliest(readings)
  for i = 1, #readings do
    for j = i + 1, #readings do
      if math.abs(readings[i] - readings[j]) <= SKEW_MS then return readings[i] end
    end
  end
  return math.max(unpack(readings))
end

--- Sets the times of a backup that lies between two anchors.
---@param backup repository.Backup
---@param lower number
---@param upper number
---@param now_ms number
local function estimate(backup, lower, upper, now_ms)
  local function fits(ms) return ms >= lower - SKEW_MS and ms <= math.min(upper, now_ms) + SKEW_MS end
  local readings, fitting, latest = readings_of(backup), {}, upper
  for _, ms in ipairs(readings) do
    if fits(ms) then fitting[#fitting + 1] = ms end
    if ms <= now_ms then latest = math.max(latest, ms) end -- the anchors may be the wrong ones
  end
  if fitting[1] then
    local ms, is_exact = likeliest(fitting), clocks.agree(fitting)
    backup.time_ms, backup.earliest_ms = ms, is_exact and ms or math.min(unpack(fitting))
    backup.latest_ms = is_exact and ms or math.max(unpack(fitting))
  else
    backup.time_ms = fits(backup.stored_ms) and backup.stored_ms or math.min(upper, math.max(now_ms, likeliest(readings)))
    backup.earliest_ms, backup.latest_ms = 0, latest
  end
end

--- Sets `time_ms`, `earliest_ms` and `latest_ms` of all backups. The last may be math.huge.
---@param backups repository.Backup[]
---@param now_ms number
function clocks.date(backups, now_ms)
  local anchors, uppers, lower = find_anchors(backups, now_ms), { [#backups + 1] = math.huge }, 0
  for i = #backups, 1, -1 do uppers[i] = anchors[i] or uppers[i + 1] end
  for i, backup in ipairs(backups) do
    if anchors[i] then
      lower = anchors[i]
      backup.time_ms, backup.earliest_ms, backup.latest_ms = lower, lower, lower
    else
      estimate(backup, lower, uppers[i], now_ms)
    end
  end
end

--- Returns the backup whose own clocks put it last up to a time, if that is later than the one which the order gives. Clocks that
--- go back were ahead before, or are behind now. Nothing proves which, so the majority of the anchors may be wrong.
---@param backups repository.Backup[]
---@param chosen repository.Backup
---@param at_ms number
---@return repository.Backup?
---@return number ms  by its clocks
function clocks.find_rival(backups, chosen, at_ms)
  local rival, rival_ms = nil, chosen.time_ms
  for _, backup in ipairs(backups) do
    local ms = backup.data and backup ~= chosen and backup.earliest_ms ~= backup.latest_ms and likeliest(readings_of(backup))
    if ms and ms > rival_ms and ms <= at_ms then rival, rival_ms = backup, ms end
  end
  return rival, rival_ms
end

--- Returns the index of the first backup after a *leap*, an unusually long pause. All clocks may have jumped ahead together, so
--- a leap is believed only when the backups have gone on for as long, or for a week. nil: there is none in doubt.
---@param backups repository.Backup[]
---@return integer?
function clocks.find_leap(backups)
  local leap, pace, last = nil, 0, nil
  for i, backup in ipairs(backups) do
    if last and backup.earliest_ms == backup.latest_ms then
      local pause = backup.time_ms - last.time_ms
      local its_pace = pause / math.max(backup.number - last.number, 1)
      local is_believed = backups[#backups].time_ms - backup.time_ms >= math.min(pause, LEAP_BELIEVED_MS)
      if its_pace > math.max(LEAP_MS, 2 * pace) and not is_believed then leap = leap or i end
      pace = its_pace
    end
    if backup.earliest_ms == backup.latest_ms then last = backup end
  end
  return leap
end

return clocks
