local world = require 'spec.world'

it('separates voters that share a zone, and does not replace a lost zone by another one twice', function()
  local c = world('fra fra ams ams par', 'strict_zones')
  c:settle()
  c:assert_rules_hold()
  assert.same({ 'ams', 'fra', 'par' }, c:holders('', 'zone'))

  local before = c:now()
  c:kill(5)
  c:run(300)
  c:assert_moves_at_most(0, before)

  c:add { zone = 'nyc' }
  c:settle()
  assert.same({ 'ams', 'fra', 'nyc' }, c:holders('', 'zone'))
  c:close()
end)
