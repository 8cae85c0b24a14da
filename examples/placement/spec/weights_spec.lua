-- flotilla store set 6 weight=2
local world = require 'spec.world'

it('gives a store with twice the weight twice the replicas', function()
  local c = world('fra ams par nyc sfo syd', '')
  for i = 11, 30 do c:split('k' .. i) end
  c:admin('store.set', { id = 6, flags = { weight = 2 } })
  c:settle()
  assert.near(18, #c:regions_on(6), 2) -- 21 regions have 63 replicas: 9 for each of 7 shares
  assert.near(9, #c:regions_on(1), 1)
  c:assert_at_rest()
  c:close()
end)
