-- A mistake in one rule is reported, and leaves the rest of the cluster alone.
local sim = require 'flotilla.sim'

local us, eu = { labels = { area = 'us' } }, { labels = { area = 'eu' } }

local function status_of(c, name)
  for _, rule in ipairs(c:admin 'policy.rules') do
    if rule.name == name then return rule.status end
  end
end

it('the stores of a new cluster have consecutive ids, whatever the policy splits or adds', function()
  local c = sim.cluster { stores = 6, params = { repair = { replicas = 4 } },
    rules = { a = "return { split_at = function() return { 'a/5' } end }" } }
  for i, store in ipairs(c:stores()) do assert.equal(i, store.id) end
  c:close()
end)

describe('a hook', function()
  it('forbids a store with 0, and is named if it reads a label that no store has', function()
    local c = sim.cluster { stores = { us, eu, eu, eu }, rules = {
      eu = "return { scope = { prefix = 'eu/' }, may_hold = function(store) return store.labels.area == 'eu' and 1 or 0 end }",
      typo = "return {\n  may_lead = function(store) return store.labels.aera ~= 'us' end }",
    } }
    c:settle(20)
    assert.same({ 'eu' }, c:holders('eu/', 'area'))
    assert.matches('^holds; warning: rules/eu.lua:1: may_hold returns a number', status_of(c, 'eu'))
    assert.matches('rules/typo.lua:2: may_lead reads the label "aera".*store.labels.area', status_of(c, 'typo'))
    c:close()
  end)
end)
