local keys = require 'flotilla.keys'
local sim = require 'flotilla.sim'

local ada, bob = { id = 1, email = 'ada@example.com', city = 'London' }, { id = 2, email = 'bob@example.com', city = 'London' }

it('keeps the indexes in step with the rows', function()
  local app = sim.app '.'
  app:call('save', ada)
  app:call('save', bob)
  assert.same({ ada, bob }, (app:call('in_city', 'London')))
  app:call('save', { id = 1, email = ada.email, city = 'Turin' })
  assert.same({ bob }, (app:call('in_city', 'London')))
  assert.same(bob, app:call('remove', 2))
  assert.same({}, (app:call('in_city', 'London')))
end)

it('gives an email to one user', function()
  local app = sim.app '.'
  app:call('save', ada)
  assert.same({ nil, 'the email is taken' }, { app:call('save', { id = 3, email = ada.email }) })
end)

it('never shows a user in the wrong city, though rows and index are in different regions', function()
  local c = sim.cluster { stores = 3 }
  local app = c:app '.'
  c:split(keys.encode 'users.by_city', 'app')
  local cities, seen = { 'London', 'Turin' }, 0
  app:callers(4, function(caller)
    for round = 1, 20 do
      local city = cities[(caller + round) % 2 + 1]
      app:call('save', { id = round % 3, email = round % 3 .. '@example.com', city = city })
      for _, user in ipairs((app:call('in_city', city))) do
        assert.equal(city, user.city)
        seen = seen + 1
      end
    end
  end):wait()
  assert.is_true(seen > 0)
  assert.equal(3, #app:call('in_city', 'London') + #app:call('in_city', 'Turin'))
  c:close()
end)
