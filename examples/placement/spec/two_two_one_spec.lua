local world = require 'spec.world'

local function zones(c)
  local list = {}
  for i, peer in ipairs(c:regions('orders/')[1].peers) do list[i] = peer.zone end
  table.sort(list)
  return table.concat(list, ' ')
end

it('keeps 2+2+1, replaces a lost zone elsewhere, and returns to it', function()
  local c = world('nyc par fra fra ams ams par', 'two_two_one')
  c:settle()
  c:assert_rules_hold()
  assert.equal('ams ams fra fra par', zones(c))

  c:kill(5)
  c:kill(6)
  c:settle()
  assert.equal('fra fra nyc par par', zones(c))
  assert.matches('min_per asks for 2 in zone=ams, but only 0', c:admin('policy.rules')[1].status)

  c:start(5)
  c:start(6)
  c:settle()
  c:assert_rules_hold()
  assert.equal('ams ams fra fra par', zones(c))
  c:close()
end)
