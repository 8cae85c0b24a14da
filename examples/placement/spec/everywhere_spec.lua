local world = require 'spec.world'

it('has a copy on every store, while stores come and go', function()
  local c = world('nyc fra ams par fra', 'everywhere')
  c:settle()
  c:assert_rules_hold()
  assert.same({ 1, 2, 3, 4, 5 }, c:holders 'settings/')

  local new = c:add { zone = 'syd' }
  c:kill(2)
  c:settle()
  c:assert_rules_hold()
  assert.same({ 1, 3, 4, 5, new }, c:holders 'settings/')
  c:close()
end)
