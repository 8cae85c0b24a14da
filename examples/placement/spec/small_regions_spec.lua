local world = require 'spec.world'

it('splits the queue at 64 KiB, and no other keys', function()
  local c = world('fra ams par', 'small_regions', { params = { split = { settle_ms = '10s' } } })
  for _, prefix in ipairs { 'queue/', 'user/' } do c:load { prefix = prefix, keys = 90, bytes = 1000 } end
  c:settle()
  assert.is_true(#c:regions 'queue/' > 1)
  assert.equal(1, #c:regions 'user/')
  c:close()
end)
