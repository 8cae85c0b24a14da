local world = require 'spec.world'

it('gives reports and checkout different stores, as long as there are enough', function()
  local c = world('fra ams par fra ams par', 'apart')
  for _, key in ipairs { 'checkout/1', 'checkout/2', 'checkout/3', 'report/1' } do c:split(key) end
  c:settle()
  local used = {}
  for _, store in ipairs(c:holders 'checkout/') do used[store] = true end
  for _, store in ipairs(c:holders 'report/') do assert.is_nil(used[store]) end

  c:kill(1)
  c:settle()
  assert.same({ 'ams', 'fra', 'par' }, c:holders('report/', 'zone'))
  c:close()
end)
