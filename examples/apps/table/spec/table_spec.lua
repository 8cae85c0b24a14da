local sim = require 'flotilla.sim'

local ada, bob = { name = 'Ada', city = 'London' }, { name = 'Bob', city = 'London' }

it('keeps the index in step with the rows', function()
  local app = sim.app '.'
  app:call('save', 'ada', ada)
  app:call('save', 'bob', bob)
  assert.same({ ada, bob }, app:call('in_city', 'London'))
  app:call('save', 'ada', { name = 'Ada', city = 'Turin' })
  assert.same({ bob }, app:call('in_city', 'London'))
  app:call('remove', 'bob')
  assert.same({ ['city/Turin/ada'] = '' }, app:keys 'city/')
  assert.is_nil(app:get 'user/bob')
end)

it('refuses a user without a city', function()
  local app = sim.app '.'
  assert.same({ nil, 'a user needs a city, without a slash' }, { app:call('save', 'ada', { name = 'Ada' }) })
  assert.same({}, app:keys())
end)

it('never shows a user in the wrong city, though rows and index are in different regions', function()
  local c = sim.cluster { stores = 3 }
  local app = c:app '.'
  c:split('user/', 'app')
  local cities, seen = { 'London', 'Turin' }, 0
  app:callers(4, function(caller)
    for round = 1, 20 do
      local city = cities[(caller + round) % 2 + 1]
      app:call('save', tostring(round % 3), { city = city })
      for _, user in ipairs(app:call('in_city', city)) do
        assert.equal(city, user.city)
        seen = seen + 1
      end
    end
  end):wait()
  assert.is_true(seen > 0)
  assert.equal(3, #app:call('in_city', 'London') + #app:call('in_city', 'Turin'))
  c:close()
end)
