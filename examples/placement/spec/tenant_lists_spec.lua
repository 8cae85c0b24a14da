local world = require 'spec.world'

it('places the listed tenants, and everyone else', function()
  local c = world('nyc fra ams par', 'tenant_lists')
  c:settle()
  c:assert_rules_hold()
  for _, prefix in ipairs { 'customer/anna/', 'customer/jules/', 'archive/2024' } do
    assert.same({ 'ams', 'fra', 'par' }, c:holders(prefix, 'zone'))
  end
  for _, prefix in ipairs { 'customer/abe/', 'customer/bob/', 'customer/zoe/' } do
    assert.same({ 'ams', 'nyc', 'par' }, c:holders(prefix, 'zone'))
  end
  c:close()
end)
