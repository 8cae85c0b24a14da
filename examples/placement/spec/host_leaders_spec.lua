local sim = require 'flotilla.sim'

it('lets a host with three stores lead no more than the others', function()
  local stores = { { host = 'big' }, { host = 'one' }, { host = 'two' }, { host = 'big' }, { host = 'big' } }
  local c = sim.cluster { stores = stores, rules = { 'rules/host_leaders.lua' } }
  for i = 1, 5 do c:split('feed/' .. i) end
  c:settle()
  local leads = { big = 0, one = 0, two = 0 }
  for _, region in ipairs(c:regions 'feed/') do leads[stores[region.leader].host] = leads[stores[region.leader].host] + 1 end
  assert.same({ big = 2, one = 2, two = 2 }, leads)
  c:close()
end)
