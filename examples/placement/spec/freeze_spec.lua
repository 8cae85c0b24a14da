local world = require 'spec.world'

it('neither splits nor balances the frozen range, but repairs it', function()
  local c = world('fra ams par', 'freeze', { params = { split = { max_bytes = 20000 } } })
  c:load { prefix = 'invoice/2025/', keys = 1000 }
  c:load { prefix = 'invoice/2026/', keys = 1000 }
  for _, zone in ipairs { 'nyc', 'sfo', 'syd' } do c:add { zone = zone } end
  c:settle()
  assert.equal(1, #c:regions 'invoice/2025/')
  assert.same({ 1, 2, 3 }, c:holders 'invoice/2025/')
  assert.equal(6, #c:holders 'invoice/2026/')

  c:kill(2)
  c:settle()
  assert.equal(0, #c:regions_on(2))
  c:close()
end)
