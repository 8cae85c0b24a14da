-- The verb with which a restore waits for the placement rules.
local admin = require 'admin'

local function pending(answer)
  return admin.call('policy.pending', { namespace = 5 }, { call = function()
    return type(answer) == 'string' and error(answer, 0) or answer
  end })
end

local function in_force(rules, namespaces)
  return { in_force = true, namespaces = namespaces or 5, namespaces_now = namespaces or 5, rules = rules }
end

describe('policy.pending', function()
  it('waits until the rules are in force, and were made for the new namespace', function()
    assert.matches('come into force', pending { in_force = false, rules = {} }.waits_for)
    assert.matches('new namespaces', pending(in_force({}, 4)).waits_for)
  end)

  it('waits only for regions that will move, and warns of the others', function()
    local rules = { { name = 'forced', regions = 2, forced = 2 }, { name = 'stuck', regions = 1, forced = 0, problem = 'x' } }
    local warning = 'rows may reach stores that a rule forbids. Rule forced: overridden for 2 regions: `region release` ends that'
    assert.same({ regions = 0, warning = warning }, pending(in_force(rules)))
    rules[3] = { name = 'eu', regions = 3, forced = 1 }
    assert.same({ regions = 2, warning = warning, waits_for = 'rule eu to hold (regions to move: 2)' }, pending(in_force(rules)))
  end)

  it('hides no error', function()
    assert.has_error(function() pending 'there is no leader' end)
  end)
end)

it('policy.rules says that the rules of a new revision are still to come', function()
  local rows = admin.call('policy.rules', {}, { call = function() return { awaits_plan = true, rules = {}, other_rules_on = {} } end })
  assert.matches('not in force: the newest revision', rows[1].status)
end)
