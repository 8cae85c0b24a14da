local world = require 'spec.world'

it('gives every store the same share of the events', function()
  local c = world('fra ams par nyc sfo syd', 'scatter', { params = { merge = { cooldown_ms = 120000 } } })
  c:namespace 'events'
  for i = 1, 11 do c:split('e' .. i + 10, 'events') end
  c:settle()
  local replicas, leaders = {}, {}
  for _, region in ipairs(c:regions('', 'events')) do
    leaders[region.leader] = (leaders[region.leader] or 0) + 1
    for _, peer in ipairs(region.peers) do replicas[peer.store] = (replicas[peer.store] or 0) + 1 end
  end
  assert.same({ 6, 6, 6, 6, 6, 6 }, replicas)
  assert.same({ 2, 2, 2, 2, 2, 2 }, leaders)
  c:assert_at_rest(300) -- small regions would have been merged by now
  assert.equal(12, #c:regions('', 'events'))
  c:close()
end)
