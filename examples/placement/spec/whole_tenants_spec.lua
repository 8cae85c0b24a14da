local world = require 'spec.world'

it('splits between tenants, and never inside one, however large it is', function()
  local c = world('fra ams par', 'whole_tenants', { params = { split = { max_bytes = 20000 } } })
  for _, tenant in ipairs { 'ada', 'bob', 'eve' } do c:load { prefix = 'tenant/' .. tenant .. '/', keys = 400 } end
  c:settle()
  assert.is_true(#c:regions 'tenant/' >= 3)
  for _, tenant in ipairs { 'ada', 'bob', 'eve' } do assert.equal(1, #c:regions('tenant/' .. tenant .. '/')) end
  c:close()
end)
