local world = require 'spec.world'

it('lets Frankfurt lead two of five regions, and no store more', function()
  local c = world('fra ams par', 'few_leaders')
  for i = 1, 4 do c:split('queue/' .. i) end
  c:settle()
  local leads = { 0, 0, 0 }
  for _, region in ipairs(c:regions 'queue/') do leads[region.leader] = leads[region.leader] + 1 end
  assert.same({ 2, 2 }, { leads[1], math.max(leads[2], leads[3]) })
  c:close()
end)
