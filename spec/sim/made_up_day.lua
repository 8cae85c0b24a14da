-- Returns the text of made_up_capture.lua with recorded hours, which end at midnight. The real cluster has changed nothing.
--
--   made_up_day { stores = 6, regions = 30, minutes = 60,
--     load = function(n, minute) return { reads_per_s = 10, bytes = 1e6, zone = 'a' } end,   of region n
--     state = function(id, minute) return 'down' end }                                       false: it has not joined
local made_up = require 'spec.sim.made_up_capture'

local ENDS_MS, RANGES_MAX = 1800057600000, 192

local function key(n, rest) return ('"\\u0000\\u0000\\u0000\\u0001user%06d%s"'):format(n, rest or '') end

local function range_of(first, last, loads)
  local bytes, reads, writes, samples = 0, 0, 0, {}
  for n = first, last do
    bytes = bytes + (loads[n].bytes or 48 * 2 ^ 20)
    reads, writes = reads + (loads[n].reads_per_s or 0), writes + (loads[n].writes_per_s or 0)
  end
  for i = 1, first == last and reads + writes > 0 and 32 or 0 do
    samples[i] = key(first, loads[first].sample and loads[first].sample(i) or ('/%02d'):format(3 * i))
  end
  return ('{"start_key":%s,"regions":%d,"bytes":%d,"keys":1e5,"reads_per_s":%g,"writes_per_s":%g%s%s%s}'):format(
    key(first), last - first + 1, bytes, reads, writes, loads[first].zone and (',"request_zones":{"%s":1}'):format(loads[first].zone) or '',
    first == last and ',"middle_key":' .. key(first, '/50') or '',
    samples[1] and (',"samples":[%s]'):format(table.concat(samples, ',')) or '')
end

-- In a large cluster, only the regions whose load says `is_hot` have ranges of their own.
local function ranges_at(day, minute)
  local loads, ranges, first = {}, {}, 1
  for n = 1, day.regions do loads[n] = day.load and day.load(n, minute) or {} end
  local each = day.regions <= RANGES_MAX and 1 or math.ceil(1.3 * day.regions / RANGES_MAX)
  for n = 1, day.regions do
    if n == day.regions or n - first + 1 == each or loads[n].is_hot or loads[n + 1].is_hot then
      ranges[#ranges + 1], first = range_of(first, n, loads), n + 1
    end
  end
  return table.concat(ranges, ',')
end

local function stores_at(day, minute)
  local stores = {}
  for id = 1, day.stores + (day.joiners or 0) do
    local state = day.state and day.state(id, minute)
    stores[#stores + 1] = state ~= false and ('{"id":%d,"state":"%s"}'):format(id, state or 'up') or nil
  end
  return table.concat(stores, ',')
end

return function(day)
  local head, regions, ending = made_up(day):match '^(.-)\n({"type":"region".*)\n({"type":"end".*)'
  local trips = {} -- zones are 50 ms apart
  head = head:gsub('"version":1', ('%%0,"at_ms":%d'):format(ENDS_MS)):gsub('"store","id":(%d+)', function(id)
    for other = 1, 3 do trips[other] = ('"%d":%d'):format(other, (other - id) % 3 == 0 and 1 or 50) end
    return ('"store","id":%d,"round_trips_ms":{%s}'):format(id, table.concat(trips, ','))
  end)
  local lines, layout, minute = { head }, regions:gsub('"type":"region",', ''):gsub('\n', ','), 0
  while minute <= day.minutes do
    local at_ms = ENDS_MS - (day.minutes - minute) * 60000
    if minute % 60 == 0 then lines[#lines + 1] = ('{"type":"layout","at_ms":%d,"regions":[%s]}'):format(at_ms, layout) end
    lines[#lines + 1] = ('{"type":"load","at_ms":%d,"stores":[%s],"ranges":[%s]}'):format(
      at_ms, stores_at(day, minute), ranges_at(day, minute))
    minute = minute + (day.minutes - minute > 60 and 5 or 0.5)
  end
  return table.concat({ table.concat(lines, '\n'), regions, ending }, '\n')
end
