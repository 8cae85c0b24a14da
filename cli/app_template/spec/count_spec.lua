local sim = require 'flotilla.sim'

describe('count', function()
  it('counts each name by itself', function()
    local app = sim.app '.' -- the procedures alone, without a cluster
    assert.equal(1, app:call('count', 'visits'))
    assert.equal(2, app:call('count', 'visits'))
    assert.equal(1, app:call('count', 'orders'))
    assert.same({ nil, 'name a counter' }, { app:call 'count' })
  end)

  it('loses no count when a store dies', function()
    local cluster = sim.cluster { stores = 3 }
    local app = cluster:app '.'
    local callers = app:callers(10, function()
      for _ = 1, 10 do app:call('count', 'visits') end
    end)
    cluster:kill(cluster:leaders('count/visits', nil, 'app')[1])
    callers:wait()
    assert.equal('100', app:get 'count/visits')
    cluster:close()
  end)
end)
