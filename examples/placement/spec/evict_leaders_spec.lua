-- flotilla store set 2 leaders=false
local world = require 'spec.world'

it('moves all leaders off a store, and lets it lead again afterwards', function()
  local c = world('fra ams par', '')
  for i = 1, 8 do c:split('k' .. i) end
  c:admin('store.set', { id = 2, flags = { leaders = false } })
  c:settle()
  assert.same({ 1, 3 }, c:leaders '')
  c:assert_moves_at_most(0)

  c:admin('store.set', { id = 2, flags = { leaders = true } })
  c:settle()
  assert.same({ 1, 2, 3 }, c:leaders '')
  c:close()
end)
