-- Tests flotilla.sim with rules: settle() waits for them, and assert_rules_hold() says what is wrong.
local sim = require 'flotilla.sim'

local us, eu = { labels = { area = 'us' } }, { labels = { area = 'eu' } }
local in_europe = "return { scope = { namespace = 'default', prefix = 'eu/' }, may_hold = function(s) return s.labels.area == 'eu' end }"

describe('a simulated cluster with rules', function()
  local c
  after_each(function() if c then c:close() end end)

  it("passes the manual's first spec", function()
    local file = assert(io.open 'docs/reference/policy-specs.md')
    local spec = file:read('*a'):match '```lua\n(.-)```'
    file:close()
    spec = spec:gsub("policies = '%.'", ('rules = { eu = %q }'):format(in_europe))
    local ran = false
    setfenv(assert(loadstring(spec)), { require = require, assert = assert, it = function(_, test) ran = test() or true end })()
    assert.is_true(ran)
  end)

  it('holds a saved rule only after settle(), and has none after it is deleted', function()
    c = sim.cluster { stores = { us, us, eu, eu, eu } }
    c:script('rules/eu.lua', in_europe)
    c:settle()
    c:assert_rules_hold()
    assert.same({ 3, 4, 5 }, c:holders 'eu/')
    c:admin('region.move', { id = c:regions('eu/')[1].id, from = 4, to = 1, force = true })
    c:wait(c.is_healthy)
    assert.error_matches(function() c:assert_rules_hold() end, "rule 'eu' does not hold: 1 region violates it")
    c:script('rules/eu.lua', nil)
    c:settle()
    assert.error_matches(function() c:assert_rules_hold() end, 'there are no rules')
  end)

  it('names the problem of a rule that cannot hold', function()
    c = sim.cluster { stores = { us, us, us }, rules = { eu = in_europe } }
    c:settle()
    assert.error_matches(function() c:assert_rules_hold() end, "rule 'eu' does not hold: [^\n]*store")
  end)

  it('settles only when a preference has lasted and is met', function()
    c = sim.cluster { params = { prefer = { lasting_ms = 200000 } } }
    c:split 'm'
    c:settle()
    local wanted = c:leaders('m')[1] % 3 + 1
    c:script('rules/lead.lua', ('return { prefer_leader = function(s) return s.id == %d and 1 or 0 end }'):format(wanted))
    c:settle()
    assert.same({ wanted }, c:leaders 'm')
  end)

  it('settles only when a flag is obeyed', function()
    c = sim.cluster()
    local leader = c:leaders()[1]
    c:admin('store.set', { id = leader, flags = { leaders = false } })
    c:settle()
    assert.not_same({ leader }, c:leaders())
  end)

  it('counts the learners of a rule as healthy', function()
    c = sim.cluster { stores = 4, rules = { far = "return { scope = { namespace = 'default', prefix = 'x' }, learners = 1 }" } }
    c:settle()
    c:assert_rules_hold()
    assert.equal(4, #c:holders 'x')
  end)
end)
