local world = require 'spec.world'

it('leads the shop in Frankfurt, in Amsterdam while that is down, and in Frankfurt again', function()
  local c = world('nyc sfo par ams fra', 'preferred_leaders')
  c:settle()
  assert.same({ 'fra' }, c:leaders('shop/', 'zone'))
  c:kill(5)
  c:settle()
  assert.same({ 'ams' }, c:leaders('shop/', 'zone'))
  c:start(5)
  c:settle()
  assert.same({ 'fra' }, c:leaders('shop/', 'zone'))
  c:assert_at_rest()
  c:close()
end)

it('takes the zone from the config', function()
  local c = world('fra ams nyc', 'preferred_leaders', { params = { ['rules.preferred_leaders'] = { first = 'nyc' } } })
  c:settle()
  assert.same({ 'nyc' }, c:leaders('shop/', 'zone'))
  c:close()
end)

it('keeps the leaders in Frankfurt while a store there drains', function()
  local c = world('par ams fra', 'preferred_leaders', { params = { balance = { moves_max = 0 } } })
  for i = 1, 9 do c:split('shop/' .. i) end
  local new = c:add { zone = 'fra' }
  c:settle()
  local since = c:now()
  c:admin('store.drain', { id = 3 })
  c:settle()
  for _, region in ipairs(c:regions 'shop/') do
    assert.equal(new, region.leader)
    for _, transfer in ipairs(c:proposals { kind = 'transfer_leader', region = region.id }) do
      assert.is_true(transfer.at < since or transfer.to == new)
    end
  end
  c:close()
end)
