local world = require 'spec.world'

it('repairs region 1, then the orders, then the rest', function()
  local c = world('fra ams par', 'repair_first', { params = { repair = { moves_max = 1 } } })
  for _, key in ipairs { 'a', 'b', 'c', 'order/1', 'order/2', 'x', 'y', 'z' } do c:split(key) end
  c:settle(10)
  c:kill(3)
  c:run(15)
  local new = c:add { zone = 'par' }
  c:wait(function() return #c:regions_on(3) == 0 end, 200)
  local turn = {}
  for i, move in ipairs(c:proposals { kind = 'move', to = new }) do turn[move.region] = i end
  assert.equal(1, turn[1])
  for _, region in ipairs(c:regions 'order/') do assert.is_true(turn[region.id] <= 4) end
  c:close()
end)
