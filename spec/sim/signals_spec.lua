-- What the stores report of their load: bytes, CPU, sync times, and the zones of requests.
local sim = require 'flotilla.sim'

describe('the load of a region', function()
  local c
  before_each(function() c = sim.cluster { stores = 3 } end)
  after_each(function() c:close() end)

  local function region() return c:ask('region.at', { key = 'user' }) end

  it('has the bytes that are read and written', function()
    c:load { keys = 10, rate = 10, seconds = 240, bytes = 1000, reads = 0.5, zipf = 1e-9 }
    local store = c:stores()[region().leader]
    for _, rate in ipairs { region().read_bytes_per_s, region().write_bytes_per_s, store.read_bytes_per_s, store.write_bytes_per_s } do
      assert.near(5200, rate, 800)
    end
    assert.is_true(store.cpu > 0 and store.cpu < 0.1)
    assert.is_true(store.sync_ms > 0 and store.sync_ms < 10)
  end)

  it('has the zones that clients name, also when another node forwards their requests', function()
    c:load { zone = 'east', rate = 6, reads = 1, seconds = 60, background = true }
    c:load { zone = 'west', rate = 2, seconds = 60, background = true }
    for leader = 1, 3 do -- the clients keep their connections, so two of the three leaders get forwarded requests
      if region().leader ~= leader then c:admin('region.transfer_leader', { id = region().id, store = leader }) end
      c:run(15)
      assert.near(0.75, region().request_zones.east, 0.03)
      assert.near(0.25, region().request_zones.west, 0.03)
    end
  end)

  it('counts the requests of other clients for the zone of the node that receives them', function()
    c:load { rate = 5, reads = 1, seconds = 5 }
    local zones = region().request_zones
    assert.same({ [next(zones)] = 1 }, zones)
    assert.matches('^[abc]$', (next(zones)))
  end)
end)

describe('the status of a node', function()
  it('counts the keys that are left after a large deletion', function()
    local c = sim.cluster { stores = 3 }
    for i = 1, 500 do c:put(('k%03d'):format(i), 'v') end
    c:put('large', ('x'):rep(100000))
    for i = 101, 500 do c:delete(('k%03d'):format(i)) end
    c:run(60)
    assert.equal(101, c:admin('status').keys)
    c:close()
  end)
end)
