local world = require 'spec.world'

it('leaves a store only as many replicas as its flag says', function()
  local c = world('fra ams par nyc', 'small_store')
  for i = 1, 7 do c:split('key/' .. i) end
  c:admin('store.set', { id = 1, flags = { max_replicas = 2 } })
  c:settle()
  assert.equal(2, #c:regions_on(1))
  c:close()
end)
