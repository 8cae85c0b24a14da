local world = require 'spec.world'

it('moves eu/ to Europe, and leaves it short of a replica rather than let it out', function()
  local c = world('nyc sfo fra ams par', 'pin_prefix')
  c:load { prefix = 'eu/', keys = 100 }
  c:settle()
  c:assert_rules_hold()
  assert.same({ 3, 4, 5 }, c:holders 'eu/')

  c:kill(5)
  c:run(300)
  assert.same({ 'eu' }, c:holders('eu/', 'area'))
  assert.matches('3 voters are needed, but only 2', c:admin('policy.rules')[1].status)

  c:add { zone = 'par', labels = { area = 'eu' } }
  c:settle()
  c:assert_rules_hold()
  assert.is_not_nil(c:get 'eu/000100')
  c:close()
end)
