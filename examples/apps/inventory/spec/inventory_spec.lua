local sim = require 'flotilla.sim'

describe('the last apple', function()
  local app, hold
  before_each(function()
    app = sim.app '.'
    app:put('stock/apple', '1')
    hold = app:call('reserve', 'apple')
  end)

  it('is held for ten minutes', function()
    app:run(599)
    assert.same({ nil, 'sold out' }, { app:call('reserve', 'apple') })
    app:run(1)
    assert.same({ ['stock/apple'] = '1' }, app:keys())
    assert.same({ nil, 'the hold has ended' }, { app:call('buy', hold) })
  end)

  it('does not come back after its sale', function()
    assert.equal('apple', app:call('buy', hold))
    assert.same({}, app:timers())
    assert.same({ ['stock/apple'] = '0', ['sold/apple'] = '1' }, app:keys())
  end)

  it('comes back only once', function()
    app:call('release', hold)
    assert.same({ nil, 'the hold has ended' }, { app:call('release', hold) })
    app:run(600)
    assert.equal('1', app:get 'stock/apple')
  end)
end)

it('sells each apple once, to a crowd, while the leader dies', function()
  local c = sim.cluster { stores = 3 }
  local app = c:app '.'
  app:put('stock/apple', '200')
  c:split('stock/', 'app') -- a sale now spans two regions
  local crowd = app:callers(20, function()
    for hold in function() return app:call('reserve', 'apple') end do
      assert(app:call('buy', hold))
      app:run(0.5)
    end
  end)
  c:kill(c:leaders('stock/', nil, 'app')[1])
  crowd:wait()
  assert.same({ ['stock/apple'] = '0', ['sold/apple'] = '200' }, app:keys())
  c:close()
end)
