local keys = require 'flotilla.keys'
local sim = require 'flotilla.sim'

describe('an outbox', function()
  local app
  local apple = { id = 1, item = 'apple' }
  before_each(function() app = sim.app '.' end)

  it('wakes a relay with the event of an order, and has none for an order that fails', function()
    local relay = app:start('take', 'a')
    app:call('order', apple)
    assert.has_error(function() app:call('order', apple) end)
    assert.same(apple, relay:wait()[1].order)
    assert.equal(1, #app:call('take', 'a'))
  end)

  it('gives the events of a dead relay to another one', function()
    app:call('order', apple)
    assert.same(app:call('take', 'a'), app:call('take', 'b'))
    assert.near(30, app:now(), 1)
  end)

  it('forgets what was sent, until a replay', function()
    app:call('order', apple)
    app:call('sent', { app:call('take', 'a')[1].id })
    assert.error_matches(function() app:call('take', 'a') end, 'CALL_WAITS')
    app:call 'replay'
    assert.same(apple, app:call('take', 'a')[1].order)
  end)
end)

it('delivers every order, while the outbox is in another region whose leader dies', function()
  local c = sim.cluster { stores = 3 }
  local app, received = c:app '.', {}
  c:split(keys.encode 'outbox', 'app')
  app:callers(1, function()
    while true do
      local ids = {}
      for i, event in ipairs(app:call('take', 'a')) do ids[i], received[#received + 1] = event.id, event.order.id end
      app:call('sent', ids)
    end
  end)
  local shops = app:callers(3, function(shop)
    for id = shop, 60, 3 do app:call('order', { id = id, item = 'apple' }) end
  end)
  c:run(0.05)
  c:kill(c:leaders(keys.encode 'outbox', nil, 'app')[1])
  shops:wait()
  c:wait(function() return next(app:keys(keys.encode 'outbox')) == nil end)
  table.sort(received)
  assert.equal(60, #received)
  for id = 1, 60 do assert.equal(id, received[id]) end
  c:close()
end)
