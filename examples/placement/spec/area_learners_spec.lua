local world = require 'spec.world'

it('keeps two learners in America and one in Australia', function()
  local c = world('fra ams par nyc nyc nyc syd syd', 'area_learners')
  c:settle()
  c:assert_rules_hold()
  local learners = {}
  for _, peer in ipairs(c:regions('price/')[1].peers) do
    if peer.role == 'learner' then learners[peer.zone] = (learners[peer.zone] or 0) + 1 end
  end
  assert.same({ nyc = 2, syd = 1 }, learners)
  c:close()
end)
