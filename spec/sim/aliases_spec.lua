-- The names of version 0.1 keep working beside the standard ones.
local sim = require 'flotilla.sim'

describe('an old name', function()
  local c
  setup(function() c = sim.cluster { stores = 4 } end)
  teardown(function() c:close() end)

  it('of a method of a cluster is the same method', function()
    for old, new in pairs { on = 'regions_on', is_whole = 'is_healthy', tell = 'describe', is_heard = 'has_heartbeat',
      listen = 'copy_decisions' } do
      assert.is_function(c[old], old)
      assert.equal(c[new], c[old], old)
    end
  end)

  it('of a field of store.list has the same value', function()
    for _, store in ipairs(c:admin 'store.list') do
      for old, new in pairs { heard_ms = 'last_heartbeat_ms', coming = 'incoming', going = 'outgoing' } do
        assert.is_number(store[old], old)
        assert.equal(store[new], store[old], old)
      end
    end
  end)

  it('of the desired state of a store has the same value', function()
    local result = c:admin('store.drain', { id = 4 })
    assert.equal('drain', result.desired_state)
    assert.equal('drain', result.wish)
  end)
end)
