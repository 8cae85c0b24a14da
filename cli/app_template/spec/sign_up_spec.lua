local sim = require 'flotilla.sim'

it('gives each name and each email to one user', function()
  local app = sim.app '.'
  assert(app:call('sign_up', 'ada', 'ada@example.com', 'London'))
  assert.same({ nil, 'the name is taken' }, { app:call('sign_up', 'ada', 'other@example.com') })
  assert.same({ nil, 'the email is taken' }, { app:call('sign_up', 'bob', 'ada@example.com') })
end)
