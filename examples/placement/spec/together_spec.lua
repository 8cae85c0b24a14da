local world = require 'spec.world'

it('gathers the regions of the accounts, and keeps them together when a store is lost', function()
  local c = world('fra ams par fra ams par', '')
  for i = 1, 4 do c:split('account/' .. i) end
  c:settle()
  assert.equal(6, #c:holders 'account/')

  c:script('rules/together.lua', assert(io.open 'rules/together.lua'):read '*a')
  c:settle()
  assert.same({ 3, 1 }, { #c:holders 'account/', #c:leaders 'account/' })
  c:kill(c:leaders('account/')[1])
  c:settle()
  assert.same({ 3, 1 }, { #c:holders 'account/', #c:leaders 'account/' })
  c:close()
end)
