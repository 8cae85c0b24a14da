-- flotilla: lib/replay/player.lua
--
-- Plays recorded hours to a captured cluster (sim/replay), in a closed loop: the load belongs to keys, so it follows
-- the regions wherever the policy moves or splits them.
--
--   at each record     stores fail, return, drain or join; all regions get their sizes and load
--   every STEP_MS      the busiest regions, and new ones, get figures between this record and the next

local curve = require 'lib.replay.curve'
local measure = require 'lib.replay.measure'
local moment = require 'lib.replay.moment'

---@class kv.Track a region of the replay, while it has the same keys
---@field id number
---@field start_key string
---@field end_key string
---@field leader number
---@field voters number[]
---@field index integer    of the record that `from` belongs to
---@field from kv.Figures
---@field to kv.Figures    at the next record
---@field sent? kv.Figures
---@field sent_ms number

---@class kv.Player
---@field day kv.Day
---@field call kv.ReplayCall
---@field ms number        played so far
---@field length_ms number
---@field index integer    of the last record that was played
---@field from kv.Moment
---@field to kv.Moment     the same as `from` when the hours are over
---@field step_ms number   when the next step is due
---@field states table<number, string>  of the stores, as recorded
---@field tracks kv.Track[]
---@field busiest kv.Track[]
---@field has_new_regions boolean
---@field changes table[]  as in the result of replay.run, with `ms`
---@field periods kv.Period[]  one for each record
local player = {}
player.__index = player

local STEP_MS = 10000
-- Where records are more than CALM_MS apart, and the policy has changed nothing for so long, plans and steps are rarer.
local CALM_MS, CALM_STEP_MS = 60000, 20000
local BUSIEST = 24
local NOTICED = 0.02 -- a figure that has changed by a smaller fraction is not reported
local MEAN_S = 60    -- rates are means over about this time
local DOWN_MS = 10000

local NUMBERS = { moment.SIZES[1], moment.SIZES[2], unpack(moment.RATES) }

-- ---- Stores -------------------------------------------------------------------------------------------------------

--- Repeats only the changes of a store, so that a spec can add failures of its own.
---@param store table  as recorded
function player:follow_store(store)
  local id, silent_ms = store.id, store.last_heartbeat_ms or 0
  if not self.states[id] then self.call('replay.add_store', self.day:store(id, 0)) end
  local is_up = store.state ~= 'down' and store.state ~= 'suspect' and silent_ms < DOWN_MS
  local change, state = { id = id, cpu = store.cpu, sync_ms = store.sync_ms }, (store.state or 'up') .. (is_up and '' or ', silent')
  if state ~= self.states[id] then
    change.up, change.drains, change.silent_ms = is_up, store.state == 'draining', not is_up and silent_ms or nil
  end
  self.call('replay.change_store', change)
  self.states[id] = state
end

--- A store that is no longer recorded was removed. Here it may still have replicas, so it drains.
function player:follow_stores()
  local is_recorded = {}
  for _, store in ipairs(self.from.line.stores) do
    is_recorded[store.id] = true
    self:follow_store(store)
  end
  for id in pairs(self.states) do
    local was_removed = not is_recorded[id] and (self.day.stores[id] or {}).state == 'removed'
    if was_removed then self.call('replay.change_store', { id = id, drains = true }) end
  end
end

-- ---- Regions ------------------------------------------------------------------------------------------------------

--- Returns true if most requests go to keys beyond all earlier ones, as with ascending keys.
---@param from? string[]
---@param to? string[]
local function advances(from, to)
  if not (from and from[1] and to and to[1]) then return false end
  local upper, lower = to[math.ceil(#to * 3 / 4)], to[math.ceil(#to / 4)]
  return (upper > from[#from]) ~= (lower < from[1])
end

--- Returns the samples of a region between two records. lib/trend.lua must see keys advance at each look.
---@param track kv.Track
---@param fraction number
---@return string[]?
local function samples_at(track, fraction)
  local from, to, samples = track.from.samples, track.to.samples, {}
  if not advances(from, to) then return fraction < 0.5 and from or to or from end
  for i, key in ipairs(to) do samples[i] = curve.between(from[math.ceil(i * #from / #to)], key, fraction) end
  table.sort(samples)
  return samples
end

---@param a number
---@param b number
local function differ(a, b) return math.abs(a - b) > NOTICED * b end

---@param now? table<string, number>
---@param sent? table<string, number>
local function zones_differ(now, sent)
  if now == sent or not (now and sent) then return now ~= sent end
  for zone, share in pairs(now) do
    if math.abs(share - (sent[zone] or 0)) > NOTICED then return true end
  end
  return false
end

--- Returns how many requests it takes for a mean rate to go from one value to another.
---@param from number
---@param to number
---@param seconds number
local function requests(from, to, seconds) return math.max(0, (from + to) / 2 * seconds + (to - from) * MEAN_S) end

--- Returns what the leader of a region would report now; nil if nothing has changed.
---@param track kv.Track
---@param fraction number  of the time between the two records
---@return table?
function player:report_of(track, fraction)
  local from, to, sent = track.from, track.to, track.sent
  local nearest = fraction < 0.5 and from or to
  ---@type table<string, any>
  local now = { id = track.id, middle_key = nearest.middle_key, request_zones = nearest.request_zones or to.request_zones,
    samples = samples_at(track, fraction) }
  local is_new = not sent or now.samples ~= sent.samples or zones_differ(now.request_zones, sent.request_zones)
  for _, name in ipairs(NUMBERS) do
    now[name] = (from[name] or 0) * (1 - fraction) + (to[name] or 0) * fraction
    is_new = is_new or not sent or differ(now[name], sent[name])
  end
  if not is_new then return nil end
  if sent then
    local seconds = (self.ms - track.sent_ms) / 1000
    now.reads, now.writes = requests(sent.reads_per_s, now.reads_per_s, seconds), requests(sent.writes_per_s, now.writes_per_s, seconds)
  end
  track.sent, track.sent_ms = now, self.ms
  return now
end

--- Reads the regions of the replay. Returns those that are new, or have reached another record.
---@return kv.Track[]
function player:find_tracks()
  local known, regions, changed = {}, self.call 'replay.regions', {}
  for _, track in ipairs(self.tracks) do known[track.id] = track end
  for i, region in ipairs(regions) do
    local id, end_key = region[1], regions[i + 1] and regions[i + 1][2] or curve.END
    local track = known[id] and known[id].end_key == end_key and known[id] or { id = id, start_key = region[2], end_key = end_key }
    if track.index ~= self.index then
      track.from, track.to = track.to or self.from:figures(track.start_key, track.end_key), self.to:figures(track.start_key, track.end_key)
      track.index, changed[#changed + 1] = self.index, track
    end
    regions[i], track.leader, track.voters = track, region[3], { unpack(region, 4) }
  end
  self.tracks, self.has_new_regions = regions, false
  return changed
end

---@param tracks kv.Track[]
---@return kv.Track[]
local function busiest_of(tracks)
  local ops, sorted, busiest = {}, {}, {}
  for i, track in ipairs(tracks) do
    ops[i] = moment.ops(track.from) + moment.ops(track.to)
    sorted[i] = -ops[i]
  end
  table.sort(sorted)
  for i, track in ipairs(tracks) do busiest[#busiest + 1] = ops[i] > -(sorted[BUSIEST + 1] or 0) and track or nil end
  return busiest
end

-- ---- Time ---------------------------------------------------------------------------------------------------------

---@param some kv.Moment
---@return number ms  since the start
function player:time_of(some) return some.line.at_ms - self.day.loads[1].at_ms end

---@return boolean
function player:is_calm()
  local last = self.changes[#self.changes]
  return self.to.line.at_ms - self.from.line.at_ms > CALM_MS and self.ms - (last and last.ms or 0) > CALM_MS
end

function player:step()
  local is_record, reports = self.ms >= self:time_of(self.to), {}
  if is_record then
    self.index = self.index + 1
    self.from, self.to = self.to, self.day:moment(self.index + 1, self.to) or self.to
    self:follow_stores()
  end
  local began, ends, due = self:time_of(self.from), self:time_of(self.to), self.busiest
  if is_record or self.has_new_regions then
    due = self:find_tracks()
    self.busiest = busiest_of(self.tracks)
    for _, track in ipairs(is_record and {} or self.busiest) do due[#due + 1] = track.sent and track end
  end
  for _, track in ipairs(due) do reports[#reports + 1] = self:report_of(track, (self.ms - began) / math.max(ends - began, 1)) end
  if reports[1] then self.call('replay.set_load', { regions = reports }) end
  if is_record then self.periods[self.index] = measure.period(self, ends - began) end
  local ms = self:is_calm() and CALM_STEP_MS or STEP_MS
  self.step_ms = self:is_over() and math.huge or self.ms + 1.5 * ms < ends and self.ms + ms or ends
end

--- Returns true at the end of the hours. The last load then stays.
function player:is_over() return self.ms >= self.length_ms end

--- Advances time.
---@param ms number
---@param is_late? fun(): boolean  is asked after each plan; true: stop there
---@return table  the last result of replay.run
function player:run(ms, is_late)
  local ends = self.ms + ms
  local progress
  repeat
    local stop = math.min(ends, self.step_ms)
    progress = self.call('replay.run', { ms = stop - self.ms, interval_ms = self:is_calm() and CALM_STEP_MS or nil,
      stops_at_plan = is_late ~= nil })
    self.ms = stop - progress.left_ms
    for _, change in ipairs(progress.changes) do
      self.changes[#self.changes + 1], change.ms = change, self.ms
      self.has_new_regions = self.has_new_regions or change.kind == 'split' or change.kind == 'merge'
    end
    if self.ms >= self.step_ms then self:step() end
  until self.ms >= ends or is_late and is_late()
  return progress
end

---@param day kv.Day  whose `call` goes to a replay of day:rewind()
---@return kv.Player
function player.new(day)
  local self = setmetatable({ day = day, call = day.call, ms = 0, length_ms = day:length_ms(),
    index = 0, to = day:moment(1), states = {}, tracks = {}, changes = {}, periods = {} }, player)
  for _, store in ipairs(self.call('replay.describe').stores) do self.states[tonumber(tostring(store.id))] = 'up' end
  self:step()
  return self
end

return player
