-- Distances, bandwidths and cuts in specs, and the round trips that stores measure.
local continents = require 'spec.sim.continents'
local sim = require 'flotilla.sim'

local EUROPE = [[return { scope = { prefix = 'eu/' }, max_per = { area = 2 },
  may_hold = function(store) return store.labels.area == 'eu' or store.labels.zone == 'nyc' end,
  may_lead = function(store) return store.labels.zone == 'fra' end }]]

describe('a cluster on three continents', function()
  local c
  before_each(function()
    c = continents { rules = { eu = EUROPE } }
    c:settle(10)
  end)
  after_each(function() c:close() end)

  it('takes a round trip to the leader, and one more to the nearest voter', function()
    c:put('eu/anna', 'Berlin')
    for zone, ms in pairs { fra = 0, ams = 10, nyc = 100, hkg = 200 } do
      local takes = c:latency(zone, 'eu/anna')
      assert.near(ms + 10, takes.read_ms, 1)
      assert.near(ms + 10, takes.write_ms, 2)
    end
    assert.near(110, c:latency('iad', 'eu/nobody').write_ms, 2)
    assert.same({ 'Berlin' }, { c:get 'eu/anna', c:get 'eu/nobody' })
    c:kill(5)
    assert.near(100, c:latency('fra', 'eu/anna').write_ms, 2)
  end)

  it('limits what a link carries', function()
    c:put('eu/large', ('x'):rep(200000))
    c:distances 'fra iad 100ms 1MB/s -- a slow line'
    assert.near(310, c:latency('iad', 'eu/large').read_ms, 10)
    assert.near(110, c:latency('nyc', 'eu/large').read_ms, 10)
  end)

  it('cuts zones with their clients, single links, and one direction', function()
    c:cut 'area=eu'
    assert.near(10, c:latency('fra', 'eu/anna').write_ms, 2)
    assert.error_matches(function() c:latency('sin', 'eu/anna') end, 'latency: delete eu/anna from sin: UN')
    c:heal()
    c:run(15)
    c:cut(2, 'ams')
    assert.near(100, c:latency('fra', 'eu/anna').write_ms, 2)
    c:heal()
    c:run(15)
    assert.near(10, c:latency('fra', 'eu/anna').write_ms, 2)
  end)

  it('lets a client that is cut from the leader ask another node', function()
    for _, cut in ipairs { { 'fra', 'iad' }, { 'fra', 'iad', { one_way = true } }, { 'iad', 'fra', { one_way = true } } } do
      assert.near(110, c:latency('iad', 'eu/anna').read_ms, 2)
      c:cut(unpack(cut))
      c:run(15)
      assert.near(120, c:latency('iad', 'eu/anna').read_ms, 2)
      c:heal()
      c:run(15)
    end
  end)

  it('loses only what the first side sends with one_way', function()
    local function is_written_despite(...)
      c:put('eu/000001', 'old')
      c:load { prefix = 'eu/', keys = 1, seconds = 1, reads = 1, zone = 'iad' } -- connects
      c:latency('iad', 'eu/000001')
      c:cut(...)
      local load = c:load { prefix = 'eu/', keys = 1, seconds = 0.1, zone = 'iad', background = true }
      c:run(1)
      local is_written, done = c:get 'eu/000001' ~= 'old', load:result().done
      c:heal()
      load:stop()
      return { is_written, done }
    end
    assert.same({ true, 0 }, is_written_despite('area=eu', 'iad', { one_way = true }))
    assert.same({ false, 0 }, is_written_despite('iad', 'area=eu', { one_way = true }))
  end)

  it('puts a new store at the distance of its labels, and measures zones that share no region', function()
    c:admin('policy.pause', {})
    local id = c:add { zone = 'tyo', labels = { area = 'ap' } }
    c:run(5)
    assert.same({}, c:regions_on(id))
    local trips = c:ask('store.list', { round_trips = true })[7].round_trips_ms
    for store, ms in pairs { 150, 200, 0, 150, 200, 0 } do assert.near(ms, trips[tostring(store)], 1) end
  end)

  it('shows round trips and what requests take in region why', function()
    c:load { prefix = 'eu/', zone = 'nyc', rate = 3, background = true }
    c:load { prefix = 'eu/', zone = 'ams', rate = 1 }
    local why = c:why(c:regions('eu/')[1].id)
    local trips = {}
    for _, store in ipairs(why.stores) do trips[store.labels.zone] = store.round_trip_ms and math.floor(store.round_trip_ms) end
    assert.same({ ams = 10, nyc = 100, iad = 100, sin = 200, hkg = 200 }, trips)
    local text = tostring(why):gsub('%s+', ' ')
    assert.matches('from the leader: 100 ms to store 1, 10 ms to store 5,', text)
    assert.matches('from nyc, with 7%d %% of the requests: a read takes 110 ms, a write 11%d ms %- from ams', text)
  end)
end)

describe('distances', function()
  it('are among the options that an error lists', function()
    assert.error_matches(function() sim.cluster { distance = '' } end, "no option 'distance'; use: capture, distances,")
  end)

  it('name the line that is wrong', function()
    for line, problem in pairs {
      ['fra nyx 100ms'] = 'no store is in "nyx"; name a zone (ams, fra, hkg, iad, nyc, sin), or a label such as area=eu',
      ['area=af fra 100ms'] = 'no store is in "area=af"',
      ['fra nyc -5ms'] = 'a round trip is from 0ms to 10s, not "-5ms"',
      ['fra nyc 100'] = 'a round trip is from 0ms to 10s, not "100"',
      ['fra nyc 1ms 0MB/s'] = 'a bandwidth is from 1kB/s to 1000GB/s, not "0MB/s"',
      ['fra nyc 1ms fast'] = 'a bandwidth is',
      ['fra 100ms'] = 'expected two zones, a round trip',
    } do
      assert.error_matches(function() continents { distances = 'fra ams 2ms\n\n  ' .. line } end,
        ('distances, line 3 (%s): %s'):format(line, problem), 1, true)
    end
  end)

  it('are refused for unknown places, like cuts and latencies', function()
    local c = sim.cluster { stores = 3 }
    assert.error_matches(function() c:distances 'a b 50ms\na d 1ms' end, 'line 2')
    assert.error_matches(function() c:cut('a', 'd') end, 'cut: no store is in "d"')
    assert.error_matches(function() c:cut(1, 9) end, 'cut: there is no store 9')
    assert.error_matches(function() c:cut() end, 'a side is a store')
    assert.error_matches(function() c:latency('d', 'k') end, 'latency: no store is in "d"; name a zone %(a, b, c%)$')
    assert.error_matches(function() c:latency 'a' end, 'latency: name a zone and a key')
    assert.near(0, c:latency('a', 'k').read_ms + c:latency('b', 'k').read_ms, 2)
    c:close()
  end)
end)
