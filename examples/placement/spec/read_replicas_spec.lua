local world = require 'spec.world'

local function learners(c)
  local stores = {}
  for _, peer in ipairs(c:regions('catalog/')[1].peers) do stores[#stores + 1] = peer.role == 'learner' and peer.store or nil end
  return stores
end

it('keeps a learner of the catalog in Sydney, and replaces it there', function()
  local c = world('syd fra ams par', 'read_replicas')
  c:load { prefix = 'catalog/', keys = 100 }
  c:settle()
  c:assert_rules_hold()
  assert.same({ 1 }, learners(c))
  c:assert_at_rest()

  local new = c:add { zone = 'syd' }
  c:kill(1)
  c:settle()
  c:assert_rules_hold()
  assert.same({ new }, learners(c))
  c:close()
end)
