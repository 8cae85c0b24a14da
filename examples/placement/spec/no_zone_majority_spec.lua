local world = require 'spec.world'

it('puts no third voter into a zone, even to replace a lost one', function()
  local c = world('fra fra fra ams ams par', 'no_zone_majority')
  c:settle()
  c:assert_rules_hold()
  local holders = c:holders 'pay/'
  assert.same({ 4, 5, 6 }, { unpack(holders, 3) })

  c:kill(6)
  c:run(200)
  assert.same(holders, c:holders 'pay/')
  assert.matches('only 4 usable stores with at most 2 for each value of "zone"', c:admin('policy.rules')[1].status)
  c:close()
end)
