-- The PD leader must save that region 1 was placed with --force before it hands over its own leadership.
local sim = require 'flotilla.sim'

describe('a forced leader of region 1', function()
  it('stays until the region is released', function()
    local c = sim.cluster { stores = 3 }
    finally(function() c:close() end)
    local function has_left() return c:regions()[1].leader ~= 1 end
    c:admin('store.set', { id = 1, flags = { leaders = false } })
    c:run(10)
    c:admin('region.transfer_leader', { id = 1, store = 1, force = true })
    c:run(10)
    assert.is_false(has_left())
    c:admin('region.release', { id = 1 })
    c:wait(has_left)
  end)
end)
