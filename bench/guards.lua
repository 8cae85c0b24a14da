-- Counts the false alarms of the shipped guards. Each seed runs one policy of examples/ for the 30 minutes of a trial, on a
-- replay with failures, a new store and shifting load. Any harm that a guard finds would have rolled it back.
-- Callers are in random zones, so a rule may really take data away from them. Such an alarm is printed, but is false only if
-- all zones are in one area: there no placement costs a request the 20 ms that the guard allows.
--
--   luajit bench/guards.lua [LAST_SEED [FIRST_SEED]]      default: 200 and 1. Exits with 1 after a false alarm
--
-- To save time, the policy plans only every ten seconds. With EVERY_PLAN=1 it also plans after each step, as on a node.
dofile 'spec/sim/helper.lua'
local sim = require 'flotilla.sim'
io.stdout:setvbuf 'line'

local MINUTES, ENDS_MS = 30, 1800057600000
local ZONES = { 'fra', 'ams', 'par', 'nyc', 'syd' }
local AREAS = { fra = 'eu', ams = 'eu', par = 'eu', nyc = 'us', syd = 'au' }
local MIB = 2 ^ 20
local SMALL_SCOPES = { small_regions = 100000, few_keys = 400000 } -- bytes of a region, for the examples with tiny limits
local random = math.random

---@param value any
---@return string
local function json(value)
  if type(value) == 'string' then return '"' .. value:gsub('%c', function(c) return ('\\u%04x'):format(c:byte()) end) .. '"' end
  if type(value) ~= 'table' then return ('%.14g'):format(value) end
  local items = {}
  for key, item in pairs(value) do items[#items + 1] = (value[1] and '' or json(key) .. ':') .. json(item) end
  if value[1] then return '[' .. table.concat(items, ',') .. ']' end
  table.sort(items)
  return '{' .. table.concat(items, ',') .. '}'
end

--- Returns two stores for each zone, and one that joins later.
---@param zones integer
---@return table[]
local function draw_stores(zones)
  local stores = {}
  for id = 1, 2 * zones + 1 do
    local zone, trips = ZONES[(id - 1) % zones + 1], {}
    for other = 1, zones do trips[tostring(other)] = ZONES[other] == zone and 1 or AREAS[ZONES[other]] == AREAS[zone] and 10 or 100 end
    stores[id] = { id = id, labels = { zone = zone, area = AREAS[zone], host = 'h' .. id, tenant = id <= 3 and 'vip' or nil },
      capacity_bytes = 4e12, available_bytes = 3e12, round_trips_ms = trips }
  end
  return stores
end

--- Returns the namespaces and the encoded prefixes that a script names.
---@param text string
---@return string[], string[]
local function scopes_of(text)
  local namespaces, prefixes, known = { 'default' }, {}, {}
  for name in text:gmatch "namespace = '(%a+)'" do
    namespaces[#namespaces + 1] = name
    prefixes[#prefixes + 1] = '\0\0\0' .. string.char(#namespaces)
  end
  for prefix in text:gmatch "'(%a+/[%w/]*)'" do
    if not known[prefix] then prefixes[#prefixes + 1], known[prefix] = '\0\0\0\1' .. prefix .. 'ada', true end
  end
  return namespaces, prefixes
end

--- About a third of the regions are in the scopes.
---@param prefixes string[]
---@param zones integer
---@param scope_bytes number?
---@return table[]
local function draw_regions(prefixes, zones, scope_bytes)
  local regions = { { start_key = '', bytes = 1000 }, { start_key = '\0\0\0\1', bytes = 1000 } }
  local function add(prefix, count, bytes)
    for i = 1, count do regions[#regions + 1] = { start_key = ('%s%02d'):format(prefix, i), bytes = bytes or random(10, 62) * MIB } end
  end
  add('\0\0\0\1user', random(8, 14))
  for _, prefix in ipairs(prefixes) do add(prefix, math.ceil(random(4, 7) / #prefixes), scope_bytes) end
  table.sort(regions, function(a, b) return a.start_key < b.start_key end)
  for id, region in ipairs(regions) do
    region.id, region.age_ms, region.keys, region.voters = id, 1e8, math.floor(region.bytes / 500), {}
    for i = 1, 3 do region.voters[i] = (id + i) % zones + 1 + zones * random(0, 1) end
    region.leader = region.voters[random(3)]
  end
  return regions
end

--- Returns for each region its requests: a few are hot, and one zone sends most.
---@param regions table[]
---@param zones integer
---@return table[]
local function draw_load(regions, zones)
  local load, zone = {}, ZONES[random(zones)]
  for i = 1, #regions do load[i] = { ops = i > 2 and random(0, 60) or 0, zone = random(4) > 1 and zone or ZONES[random(zones)] } end
  for _ = 1, random(3, 6) do load[random(3, #regions)].ops = random(200, 1500) end
  return load
end

---@param region table
---@param load table
---@param minute integer
---@return table
local function range_of(region, load, minute)
  local key, ops = region.start_key, load.ops * (0.9 + 0.2 * random())
  return { start_key = key, regions = 1, bytes = math.floor(region.bytes * (1 + minute / 200)), keys = region.keys,
    reads_per_s = 0.8 * ops, writes_per_s = 0.2 * ops, request_zones = { [load.zone] = 1 },
    samples = ops > 100 and { key .. '2', key .. '4', key .. '6', key .. '8' } or nil }
end

--- Returns a function that gives the stores at a minute. Two fail, one after the other, and the second perhaps for good.
---@param count integer
---@return fun(minute: integer): table[]
local function draw_failures(count)
  local joins_at, down = random(2, 25), {}
  for _, outage in ipairs { { random(1, 8), random(0, 6) }, { random(16, 24), random(0, 14) } } do
    local id = random(count - 1)
    for minute = outage[1], outage[1] + outage[2] do down[minute] = id end
  end
  return function(minute)
    local stores = {}
    for id = 1, minute >= joins_at and count or count - 1 do stores[id] = { id = id, state = down[minute] == id and 'down' or 'up' } end
    return stores
  end
end

--- Returns the number of zones that an example needs. The first three are in one area.
---@param text string
---@return integer
local function zones_of(text) return text:find 'syd' and 5 or text:find 'area' and 4 or 3 end

---@param path string
---@param text string  of the example
---@param scope_bytes number?
local function write_capture(path, text, scope_bytes)
  local zones = zones_of(text)
  local file, ends_ms = assert(io.open(path, 'w')), ENDS_MS + random(0, 95) * 900000
  local function line(kind, fields) file:write(('{"type":"%s",%s\n'):format(kind, json(fields):sub(2))) end
  local namespaces, prefixes = scopes_of(text)
  local stores, regions = draw_stores(zones), draw_regions(prefixes, zones, scope_bytes)
  local stores_at, load, shifts_at = draw_failures(#stores), {}, 0
  line('capture', { version = 1, at_ms = ends_ms, interval_ms = 10000 })
  for id, name in ipairs(namespaces) do line('namespace', { id = id, name = name, mode = 'strong' }) end
  for _, store in ipairs(stores) do line('store', store) end
  line('layout', { at_ms = ends_ms - MINUTES * 60000, regions = regions })
  for minute = 0, MINUTES do
    if minute == shifts_at then load, shifts_at = draw_load(regions, zones), minute + random(2, 8) end
    local ranges = {}
    for i, region in ipairs(regions) do ranges[i] = range_of(region, load[i], minute) end
    line('load', { at_ms = ends_ms - (MINUTES - minute) * 60000, stores = stores_at(minute), ranges = ranges })
  end
  for _, region in ipairs(regions) do line('region', region) end
  line('end', { regions = #regions })
  file:close()
end

---@param seed integer
---@param example string  its path
---@return string[] alarms
---@return integer accepted  proposals
---@return boolean has_far_zones
local function run(seed, example)
  local path, name, file = os.tmpname(), example:match '([%w_]+)%.lua$', assert(io.open(example))
  local text, is_rule = file:read '*a', example:find '/rules/'
  file:close()
  math.randomseed(seed)
  write_capture(path, text, SMALL_SCOPES[name])
  local c = sim.cluster { capture = path, replay = true, seed = seed, rules = is_rule and { example },
    policy = example:find '/policies/' and example, params = name == 'home_zone' and { pd = { zone = 'fra' } } or nil }
  os.remove(path)
  if example:find '/passes/' then c:script('passes/' .. name .. '.lua', text) end
  if not os.getenv 'EVERY_PLAN' then c:ask('replay.hurry', {}) end
  c.core:run(60 * MINUTES) -- c:run() would also read all decisions
  local report, alarms, accepted = c:ask('policy.rules').guards, {}, c.core.progress.accepted
  assert(report.guards and report.guards[1], report.error)
  for _, guard in ipairs(report.guards) do alarms[#alarms + 1] = guard.found or guard.error end
  c:close()
  return alarms, accepted, zones_of(text) > 3
end

local examples = {}
for path in assert(io.popen 'LC_ALL=C ls examples/placement/rules/* examples/placement/passes/* examples/policies/*.lua'):lines() do
  examples[#examples + 1] = path
end
local first, last, false_alarms, proposals = tonumber(arg[2] or 1), tonumber(arg[1] or 200), 0, 0
for seed = first, last do
  local example = examples[seed % #examples + 1]
  local alarms, accepted, has_far_zones = run(seed, example)
  for _, text in ipairs(alarms) do
    print(('seed %d, %s: %s'):format(seed, example, text))
    if not (has_far_zones and text:find ' ms instead of %d+ ms, because of rule') then false_alarms = false_alarms + 1 end
  end
  proposals = proposals + accepted
end
print(('%d seeds, %d policies, %d accepted proposals: %d false alarms, in %.0f s of CPU'):format(
  last - first + 1, #examples, proposals, false_alarms, os.clock()))
os.exit(false_alarms == 0 and 0 or 1)
