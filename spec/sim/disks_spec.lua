-- Nearly full disks: lost replicas are still replaced, and stores with room take over the leaderships.
local small = require 'spec.sim.small'

describe('a store that has less than a tenth of its disk left', function()
  local c
  after_each(function() c:close() end)

  it('gets replicas as long as placement.free_min allows it', function()
    c = small { params = { placement = { free_min = 0.06 } },
      stores = { { zone = 'a' }, { zone = 'b' }, { zone = 'c' }, { zone = 'a' }, { zone = 'd', capacity = 593000 } } }
    c:load { keys = 20, seconds = 2 }
    c:run(30)
    local store = c:stores()[5]
    assert.near(0.08, store.available_bytes / store.capacity_bytes, 0.019)
    c:kill(3)
    c:wait(function() return #c:regions_on(3) == 0 and c:is_healthy() end, 300, 'all regions are whole without store 3')
    assert.equal(1, #c:regions_on(5))
  end)

  it('transfers its leaderships before it refuses writes', function()
    c = small { params = { split = { max_bytes = 1e9, max_ops = 1e9 } },
      stores = { { zone = 'a', capacity = 9.0e6 }, { zone = 'b' }, { zone = 'c' } } }
    c:run(5)
    if c:regions()[1].leader ~= 1 then c:admin('region.transfer_leader', { id = 1, store = 1 }) end
    c:wait(function() return c:regions()[1].leader == 1 end, 30, 'store 1 leads')
    -- 6 MB of values, for a disk of 9 MB
    local load = c:load { keys = 12000, seconds = 1200, bytes = 500 }
    assert.equal(0, load.failed)
    assert.are_not.equal(1, c:regions()[1].leader)
    load = c:load { prefix = 'later', keys = 50, seconds = 20, bytes = 10 }
    assert.equal(0, load.failed)
  end)
end)
