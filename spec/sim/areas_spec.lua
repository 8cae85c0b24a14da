-- `learners` with a label, on whole clusters.
local sim = require 'flotilla.sim'

-- One store for each letter, which is its area; '-': it has none. The voters of k/ stay in the area e.
local function rule(learners, may_learn)
  return ("return { scope = { prefix = 'k/' }, may_hold = function(s) return s.labels.area == 'e' end,\n"
    .. 'learners = %s, may_learn = function(s) return %s end }'):format(learners, may_learn or "s.labels.area ~= 'e'")
end

local function cluster(areas, text)
  local stores = {}
  for area in areas:gmatch '.' do stores[#stores + 1] = { labels = { area = area ~= '-' and area or nil } } end
  local c = sim.cluster { stores = stores, rules = { copies = text } }
  c:settle()
  return c
end

-- Returns the areas of the learners of k/, sorted, and the store of one of them for each area.
local function learners(c)
  local area_of, areas, stores = {}, {}, {}
  for _, store in ipairs(c:stores()) do area_of[store.id] = store.labels.area end
  for _, peer in ipairs(c:regions('k/')[1].peers) do
    if peer.role == 'learner' then areas[#areas + 1], stores[area_of[peer.store]] = area_of[peer.store], peer.store end
  end
  table.sort(areas)
  return table.concat(areas), stores
end

describe('learners for each area', function()
  local c
  after_each(function() c:close() end)

  it('follow the areas that there are, and a lost one is replaced in its area', function()
    c = cluster('eeeuuua-', rule '{ area = 1 }')
    local areas, stores = learners(c)
    assert.equal('au', areas)
    c:assert_rules_hold()
    c:assert_at_rest()
    c:add { labels = { area = 's' } }
    c:kill(stores.u)
    c:settle()
    assert.equal('asu', (learners(c)))
    c:assert_rules_hold()
  end)

  it('are only in the areas that are named, and a name without stores is reported', function()
    c = cluster('eeeua', rule '{ area = { u = 1, x = 1 } }')
    assert.equal('u', (learners(c)))
    assert.error_matches(function() c:assert_rules_hold() end, 'asks for 1 in area=x, but only 0 .* correct the name')
  end)

  it('are spread out if there were as many before', function()
    c = cluster('eeeuua', rule(2, "s.labels.area == 'u'"))
    assert.equal('uu', (learners(c)))
    c:script('rules/copies.lua', rule '{ area = 1 }')
    c:settle(20)
    assert.equal('au', (learners(c)))
  end)

  it('take only stores that have no voter', function()
    c = cluster('eeeeuuu', rule('{ area = 2 }', 'true'))
    assert.equal('euu', (learners(c)))
    c:assert_rules_hold()
    c:assert_at_rest()
  end)

  it('name a label that no store has', function()
    c = cluster('eeeu', rule '{ aera = 1 }')
    assert.matches('learners names the label "aera", which no store has: did you mean area%?$', c:admin('policy.rules')[1].status)
  end)

  it('say which area has too few stores, and when there are too many replicas', function()
    c = cluster('eeeuua', rule '{ area = 2 }')
    assert.equal('auu', (learners(c)))
    assert.matches('learners asks for 2 in area=a, but only 1 usable', c:admin('policy.rules')[1].status)
    c:close()
    c = cluster('eeeabcdfgh', rule '{ area = 1 }')
    assert.equal(6, #learners(c))
    assert.matches('voters and learners add up to 10', c:admin('policy.rules')[1].status)
  end)
end)
