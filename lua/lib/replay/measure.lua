-- flotilla: lib/replay/measure.lua
--
-- What a policy has achieved in a replay, and at what price.

local cause_of = require 'lib.cause'
local distances = require 'lib.distances'

local measure = {}

measure.COUNTS = { 'moves', 'transfers', 'splits', 'merges' }
measure.COUNT_OF = { move = 'moves', transfer_leader = 'transfers', split = 'splits', merge = 'merges' }

---@alias kv.Waits { reads: number, read_ms: number, writes: number, write_ms: number }  requests, and the sum of their times

---@class kv.ChangeCounts
---@field moves integer
---@field transfers integer
---@field splits integer
---@field merges integer

---@class kv.Period from one record to the next
---@field ms number  its start
---@field length_ms number
---@field store? number  the busiest
---@field ops_per_s number
---@field zones table<string, kv.Waits>  per second
---@field recorded kv.ChangeCounts  what the real cluster has done

---@class kv.Played: kv.ChangeCounts
---@field bytes number  copied
---@field busiest { mean_ops_per_s: number, peak_ops_per_s: number, store: number? }  whichever store it was; that of the peak
---@field latencies table<string, kv.Times>  by the zone of the callers
---@field causes table<string, integer>  changes by lib/cause.lua
---@field recorded kv.ChangeCounts

---@return kv.ChangeCounts
local function no_counts() return { moves = 0, transfers = 0, splits = 0, merges = 0 } end

---@param zones table<string, kv.Waits>
---@param zone string
---@return kv.Waits
local function waits_in(zones, zone)
  zones[zone] = zones[zone] or { reads = 0, read_ms = 0, writes = 0, write_ms = 0 }
  return zones[zone]
end

--- Returns a function that gives what a read and a write of a region take from a zone.
---@param up table<number, table>  stores
---@param between kv.Distances
---@return fun(track: kv.Track, zone: string): number?, number?
local function timer_of(up, between)
  local known = {}
  return function(track, zone)
    local name, leader = ('%d %s %s'):format(track.leader, table.concat(track.voters, ','), zone), up[track.leader]
    if not known[name] then
      local voters = {}
      for _, id in ipairs(track.voters) do voters[#voters + 1] = up[id] end
      known[name] = leader and { between:latency(zone, leader, between:commit(leader, voters, #track.voters)) } or {}
    end
    return known[name][1], known[name][2]
  end
end

---@param tracks kv.Track[]
---@param time fun(track: kv.Track, zone: string): number?, number?
---@return table<string, kv.Waits>
local function waits_of(tracks, time)
  local zones = {}
  for _, track in ipairs(tracks) do
    for zone, share in pairs(track.from.request_zones or {}) do
      local read_ms, write_ms = time(track, zone)
      if write_ms then
        local waits, reads, writes = waits_in(zones, zone), share * (track.from.reads_per_s or 0), share * (track.from.writes_per_s or 0)
        waits.reads, waits.read_ms = waits.reads + reads, waits.read_ms + reads * read_ms
        waits.writes, waits.write_ms = waits.writes + writes, waits.write_ms + writes * write_ms
      end
    end
  end
  return zones
end

--- Measures the cluster at a record.
---@param player kv.Player
---@param length_ms number
---@return kv.Period
function measure.period(player, length_ms)
  local period = { ms = player.ms, length_ms = length_ms, ops_per_s = 0, recorded = {} }
  local stores, up = player.call('store.list', { round_trips = true }), {}
  for i, ideal in ipairs(player.call('replay.describe').stores) do
    local id = assert(tonumber(tostring(ideal.id)))
    up[id] = ideal.up and stores[i] or nil
    if ideal.up and ideal.ops_per_s > period.ops_per_s then period.store, period.ops_per_s = id, ideal.ops_per_s end
  end
  for _, name in ipairs(measure.COUNTS) do
    period.recorded[name] = math.max(0, (player.to.line[name] or 0) - (player.from.line[name] or 0))
  end
  local between = distances.of(stores)
  period.zones = next(between.zones) and waits_of(player.tracks, timer_of(up, between)) or {}
  return period
end

---@param played kv.Played
---@param periods kv.Period[]
---@param ms number
local function add_periods(played, periods, ms)
  local busiest, zones = played.busiest, {}
  for _, period in ipairs(periods) do
    if period.ms >= ms then break end
    local weight = math.min(period.length_ms, ms - period.ms) / ms
    busiest.mean_ops_per_s = busiest.mean_ops_per_s + period.ops_per_s * weight
    if period.ops_per_s > busiest.peak_ops_per_s then busiest.peak_ops_per_s, busiest.store = period.ops_per_s, period.store end
    for name, count in pairs(period.recorded) do played.recorded[name] = played.recorded[name] + count end
    for zone, waits in pairs(period.zones) do
      local sums = waits_in(zones, zone)
      for name, amount in pairs(waits) do sums[name] = sums[name] + amount * weight end
    end
  end
  for zone, sums in pairs(zones) do
    played.latencies[zone] = { read_ms = sums.reads > 0 and sums.read_ms / sums.reads or nil,
      write_ms = sums.writes > 0 and sums.write_ms / sums.writes or nil }
  end
end

--- Sums up the first `ms` of a replay.
---@param player kv.Player
---@param ms number
---@return kv.Played
function measure.total(player, ms)
  local played = no_counts() --[[@as kv.Played]]
  played.bytes, played.latencies, played.causes, played.recorded = 0, {}, {}, no_counts()
  played.busiest = { mean_ops_per_s = 0, peak_ops_per_s = 0 }
  for _, change in ipairs(player.changes) do
    if change.ms > ms then break end
    local count, cause, is_rule = measure.COUNT_OF[change.kind], cause_of(change.reason, change.file)
    cause = is_rule and cause or cause_of(change.reason) -- specs know each decision of a pass by its reason
    played[count], played.causes[cause] = played[count] + 1, (played.causes[cause] or 0) + 1
    if change.kind == 'move' and change.to then played.bytes = played.bytes + change.bytes end
  end
  add_periods(played, player.periods, ms)
  return played
end

return measure
