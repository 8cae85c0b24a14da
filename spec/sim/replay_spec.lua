-- The replay of recorded hours (lua/lib/replay), and load by calls and Redis commands.

local made_up_day = require 'spec.sim.made_up_day'
local shipped = require 'flotilla.sim.shipped'
local sim = require 'flotilla.sim'

local MIB = 2 ^ 20
local c, path

before_each(function() path = os.tmpname() end)
after_each(function()
  os.remove(path)
  c = c and c:close() and nil
end)

local function open(day, options)
  day.stores, day.regions, day.minutes, options = 6, day.regions or 12, day.minutes or 10, options or {}
  local file = assert(io.open(path, 'w'))
  file:write(((day.edit or tostring)(made_up_day(day))))
  file:close()
  options.capture, options.replay = path, options.replay or true
  c = sim.cluster(options)
  return c
end

describe('a curve', function()
  local curve = shipped 'lib.replay.curve'
  local function key(text) return '\0\0\0\1' .. text end

  it('reads digits as decimal numbers', function()
    local sizes = curve.from(key 'user0199')
    sizes:extend(101, key 'user0300')
    assert.near(2, sizes:sum_before(key 'user0201'), 0.01)
    assert.near(100, sizes:sum_before(key 'user0299'), 0.01)
    assert.matches('user0250', sizes:key_at(51.5))
  end)

  it('never falls, whatever the keys are', function()
    local keys = { '', '\0\0\0\0x', key '', key '1', key '1/', key '19', key '1a', key '2', key 'a\255', key 'b', '\0\0\0\2a', curve.END }
    for low = 1, #keys do
      for high = low + 1, #keys do
        local some = curve.from(keys[low])
        some:extend(1, keys[high])
        for i = 2, #keys do assert.is_true(some:sum_before(keys[i - 1]) <= some:sum_before(keys[i])) end
        assert.is_true(keys[low] <= some:key_at(0.5) and some:key_at(0.5) < keys[high])
      end
    end
  end)
end)

describe('a recorded moment', function()
  local curve, moment = shipped 'lib.replay.curve', shipped 'lib.replay.moment'
  local function key(n) return ('\0\0\0\1%03d'):format(n) end

  it('shifts the load within a range only if that is more than the noise of its samples', function()
    local reads, last = {}, nil
    for n, first in ipairs { 100, 104, 112 } do
      local samples = {}
      for i = 1, 32 do samples[i] = key(first + i - 1) end
      last = moment.new({ ranges = { { start_key = '', reads_per_s = 32, samples = samples } } }, curve.from '', last)
      reads[n] = last:figures('', key(116)).reads_per_s
    end
    assert.same({ 16, 16, 4 }, reads)
  end)
end)

describe('a replay', function()
  it('repeats the splits of the cluster that has recorded it', function()
    c = sim.cluster { params = { split = { max_bytes = 2 ^ 16 } } }
    c:load { keys = 200, bytes = 2000, seconds = 100 }
    c:run(60)
    c:capture(path)
    c:close()
    c = sim.cluster { capture = path, replay = true }
    local played = c:replay()
    assert.is_true(played.recorded.splits >= 6)
    assert.near(played.recorded.splits, played.splits, played.recorded.splits / 2)
  end)

  it('changes nothing under even load, also if ranges have several regions', function()
    local played = open { regions = 300, minutes = 3, load = function() return { reads_per_s = 30 } end }:replay()
    assert.same({}, played.causes)
    assert.near(1500, played.busiest.mean_ops_per_s, 1)
    assert.equal(180, c:now())
  end)

  it('splits a hot range further than the real cluster did, and the load follows the pieces', function()
    local played = open { load = function(n, minute) return { reads_per_s = n == 5 and minute >= 1 and 12000 or 0 } end }:replay()
    assert.is_true(played.splits >= 5 and played.moves > 0)
    assert.near(12000, played.busiest.peak_ops_per_s, 1)
    local sum = 0
    for _, store in ipairs(c:stores()) do
      sum = sum + store.reads_per_s
      assert.is_true(store.reads_per_s < 3000)
    end
    assert.near(12000, sum, 240)
  end)

  for name, format in pairs { ['one hot key'] = '/7', ['ascending keys'] = '/%05d' } do
    it('does not spread the load of ' .. name, function()
      local played = open { load = function(n, minute)
        return n == 5 and { reads_per_s = 12000, sample = function(i) return format:format(1000 + 64 * minute + i) end } or {}
      end }:replay()
      assert.is_true(played.splits <= 2, played.splits)
      assert.is_true(played.busiest.mean_ops_per_s > 11000)
    end)
  end

  it('grows the data, and names the rule that splits it', function()
    local rules = { size = "return { scope = { namespace = 'default' }, split = { max_bytes = 100 * 2^20 } }" }
    local day = { load = function(n, minute) return { bytes = (n == 5 and 48 + 30 * minute or 48) * MIB } end }
    local played = open(day, { rules = rules }):replay()
    assert.equal(3, played.causes['rule size'])
  end)

  it('fails a store, whose replicas then take time to copy', function()
    open({ minutes = 15, load = function() return { bytes = 1920 * MIB } end,
      state = function(id, minute) return id == 4 and minute >= 1 and 'down' or nil end },
      { params = { split = { max_bytes = 4096 * MIB } } })
    c:run(60 + 300 + 25)
    assert.is_true(c:moves() > 0)
    assert.equal(6, #c:regions_on(4))
    assert.equal(6 * 1920 * MIB, c:replay().bytes)
    assert.equal(0, #c:regions_on(4))
  end)

  it('adds and drains stores', function()
    open { joiners = 1, state = function(id, minute) return minute >= 2 and (id == 2 and 'draining' or 'up') or id ~= 7 and 'up' end }
    assert.equal(6, #c:stores())
    c:replay()
    assert.equal(0, #c:regions_on(2))
    assert.is_true(c:stores()[7].up)
  end)

  it('gives the latency for each zone, at the recorded time of day', function()
    local day = { load = function(n) return n == 5 and { reads_per_s = 10, writes_per_s = 1, zone = 'a' } or {} end }
    local rule = "return { prefer_leader = function(s, _, at) return s.labels.zone == (at.hour < 23 + 55 / 60 and 'a' or 'b') end }"
    local times = open(day, { rules = { night = rule } }):replay().latencies.a
    assert.near(25, times.read_ms, 6)
    assert.near(75, times.write_ms, 6)
  end)

  it('begins at a layout after missing time', function()
    open { minutes = 65, edit = function(text) return text:gsub('{"type":"load","at_ms":1800055[^\n]*\n', '') end }:replay()
    assert.equal(300, c:now())
  end)

  it("begins with today's regions if no layout is recorded", function()
    open({ edit = function(text) return text:gsub('{"type":"layout"[^\n]*\n', '') end }, { replay = 120 }):replay()
    assert.equal(120, c:now())
  end)

  it('says what is wrong with a capture', function()
    assert.error_matches(function() open { minutes = 0 } end, 'has no recorded load')
    for _, case in ipairs {
      { '"reads_per_s":0', '"reads_per_s":"x"', '"reads_per_s"' }, { '"ranges"', '"rangs"', '"ranges"' }, { '"ranges":', '"ranges"', '' },
      { '"stores":%[{"id":1,', '"stores":[{', '"stores"' }, { '"ranges":%[', '"ranges":[7,', '"ranges"' },
    } do
      assert.error_matches(function() open { edit = function(text) return text:gsub(case[1], case[2], 1) end } end, 'line 10: ' .. case[3])
    end
    local function without_age(text) return text:gsub('1e8}]', '"x"}]', 1) end
    assert.error_matches(function() open { edit = without_age } end, 'line 9: "age_ms"')
  end)
end)

describe('c:load', function()
  it('calls a procedure from a zone', function()
    c = sim.cluster()
    local app = c:app { ['procedures/bump.lua'] = 'return function(tx, key, n) for _ = 1, 1e4 do end return tx:add(key, n) end' }
    local result = c:load { call = function(key) return 'bump', key, 2 end, keys = 5, rate = 10, zone = 'b' }
    assert.same({ ended = true, done = 100, failed = 0, doubtful = 0, late = 0, refused = 0 }, result)
    assert.is_true(c:ask('region.show', { id = c:regions('user', 'app')[1].id }).request_zones.b > 0.9)
    local present = shipped('lib.replay').capture(function(...) return c:_request(...) end, function() c:run(1) end, --[[ history_ms ]] 0)
    assert.truthy(present:find '"cpu_ms_per_s"') -- also for a preview without a replay
    assert.equal(40, app:call('bump', 'user000005', 0))
    assert.matches('nothing', c:load { call = function() return 'nothing' end, keys = 1, seconds = 1 }.error)
    assert.error_matches(function() c:load { call = print, zone = 'x' } end, "no node in the zone 'x'")
  end)

  it('sends Redis commands in the background', function()
    c = sim.cluster { redis = true }
    c:namespace('redis', { mode = 'redis' })
    local load = c:load { redis = function(key) return 'INCRBY', key, 2 end, zipf = 2, rate = 10, seconds = math.huge, background = true }
    c:run(5)
    assert.near(50, load:stop().done, 1)
    assert.matches('^WRONGTYPE', c:load { redis = function(key) return 'LPOP', key end, keys = 1, seconds = 1 }.error)
    load = c:load { redis = function(key) return 'GET', key end, rate = 200, background = true }
    c:run(0.1)
    c:kill(2)
    c:run(0.1)
    assert.is_false(load:result().ended) -- the cluster closes with commands under way
  end)
end)
