local world = require 'spec.world'

it('gives each tenant its own leader', function()
  local c = world('fra ams par', 'tenant_groups')
  c:settle()
  local leads = {}
  for _, tenant in ipairs { 'ada', 'ben', 'cy' } do
    assert.same(c:leaders('rows/' .. tenant), c:leaders('index/' .. tenant))
    leads[c:leaders('rows/' .. tenant)[1]] = true
  end
  assert.same({ true, true, true }, leads)
  c:close()
end)
