local sim = require 'flotilla.sim'

local function take(app, name) return app:call('take', name, 3, 1000) end

it('allows a burst, and then one a second', function()
  local app = sim.app '.'
  assert.same({ 2, 1, 0 }, { take(app, 'ada'), take(app, 'ada'), take(app, 'ada') })
  app:run(0.25)
  assert.same({ nil, 750 }, { take(app, 'ada') })
  assert.equal(2, take(app, 'bob'))
  app:run(0.75)
  assert.equal(0, take(app, 'ada'))
end)

it('forgets a bucket that is full', function()
  local app = sim.app '.'
  take(app, 'ada')
  app:run(1)
  assert.same({}, app:keys())
end)

it('holds for many callers together', function()
  local c = sim.cluster { stores = 3 }
  local app = c:app '.'
  local allowed, ends = 0, app:now() + 5.5
  app:callers(10, function()
    while app:now() < ends do
      if take(app, 'ada') then allowed = allowed + 1 end
      app:run(0.1)
    end
  end):wait()
  assert.equal(3 + 5, allowed)
  c:close()
end)
