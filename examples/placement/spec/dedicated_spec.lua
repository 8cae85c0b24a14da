local sim = require 'flotilla.sim'

it('leaves the stores of the tenant to it, also those that founded the cluster', function()
  local vip = { labels = { tenant = 'vip' } }
  local c = sim.cluster { rules = { 'rules/dedicated.lua' }, stores = { vip, vip, vip, {}, {}, {} } }
  c:namespace 'later'
  c:settle()
  c:assert_rules_hold()
  assert.same({ 1, 2, 3 }, c:holders 'vip/')
  for store = 1, 3 do assert.equal(1, #c:regions_on(store)) end
  c:close()
end)
