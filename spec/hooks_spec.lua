-- Mistakes in the hooks of rules. spec/sim/mistakes_spec.lua has them on whole clusters, with the real sandbox.
local hooks = require 'lib.rules.hooks'
local rules = require 'lib.rules'

local NAMESPACES = { default = { id = 1, replicas = 1 } }

local function load(modules) rules.load(modules, function() return 7 end, pcall) end

-- Begins a plan for stores with these areas (false: none), and returns the view and the table.
local function plan(areas, in_force, digest, now)
  local view = { namespaces = NAMESPACES, now = now or 0, max_down_ms = 1, rules = in_force, rules_id = in_force and u64(9) }
  function view.store(_, id)
    local i = tonumber(tostring(id))
    return { id = u64(i), state = 'up', last_heartbeat_ms = 0, labels = { area = areas[i] or nil }, flags = { price = 1 } }
  end
  function view.stores()
    return coroutine.wrap(function() for i = 1, #areas do coroutine.yield(view:store(i)) end end)
  end
  return rules.table(view, u64(digest or 1)), view
end

local function row_of(rule, areas)
  load { ['rules.a'] = rule }
  return plan(areas or { 'eu', 'us' }).rules[1]
end

describe('the hooks of rules', function()
  after_each(function() rules.load({}, print) end)

  for hook, role in pairs { may_hold = 'voter', may_learn = 'learner', may_lead = 'leader' } do
    it('forbid a store if ' .. hook .. ' returns 0, with a warning', function()
      local row = row_of { [hook] = function(store) return store.labels.area == 'eu' and 1 or 0 end }
      assert.equal('\0\1', row[role])
      assert.matches('^rules/a.lua:7: ' .. hook .. ' returns a number instead of true or false', row.warning)
    end)
  end

  it('allow a store for a text, with a warning', function()
    local row = row_of({ may_hold = function(store) return store.labels.area end }, { 'eu', false })
    assert.equal('\0\1', row.voter)
    assert.matches('returns a string', row.warning)
  end)

  for message, rule in pairs {
    ['may_hold reads the label "aera", which no store has: did you mean store.labels.area?'] =
      { may_hold = function(store) return store.labels.aera ~= 'us' end },
    ['may_lead reads the label "price", which no store has: did you mean store.flags.price?'] =
      { may_lead = function(store) return not store.labels.price end },
    ['prefer_leader reads the flag "cordoned", which no store has: see `flotilla store list`'] =
      { prefer_leader = function(store) return not store.flags.cordoned end },
  } do
    it('get the warning: ' .. message, function() assert.equal('rules/a.lua:7: ' .. message, row_of(rule).warning) end)
  end

  it('get no warning for a name that only some stores have, or for a built-in flag', function()
    assert.is_nil(row_of({ may_hold = function(s) return s.labels.area == 'eu' and not s.flags.maintenance end }, { 'eu', false }).warning)
  end)

  it('cannot change a store for other rules', function()
    local function is_european(store) return store.labels.area == 'eu' end
    local function assumes(store)
      store.labels.area, store.flags.price = 'eu', nil
      return true
    end
    load { ['rules.a'] = { may_hold = assumes, isolate = 'area' },
      ['rules.b'] = { may_hold = is_european, may_lead = function(store) return store.flags.price == 1 end } }
    local saved = plan { 'eu', 'us', false }
    assert.same({ '\0\1\1', '\0\0\0', { 'eu', 'us', '' } }, { saved.rules[2].voter, saved.rules[2].leader, saved.values.area })
  end)

  describe('that are hard, and fail,', function()
    local eu = { may_hold = function(store) return store.labels.area:lower() == 'eu', 'abroad' end }
    local other = { may_lead = function() return true end }

    it('keep their refusals and allow nothing, while other stores and other rules get new ones', function()
      load { ['rules.a'] = eu, ['rules.b'] = other }
      local saved = plan({ false, false, false, 'eu' }, (plan { 'eu', 'us' }))
      local row = saved.rules[1]
      assert.same({ '\1\2\1\0', ' (it is not rated yet)', ' (abroad)' }, { row.voter, row.reasons[1], row.reasons[2] })
      assert.equal('\0\0\0\0', saved.rules[2].leader)
      local failures = rules.failures()
      assert.matches('^rules/a.lua:7: may_hold: .*attempt to index', failures.a)
      assert.is_nil(failures.b)
      assert.equal('\1\2\1\0', plan({ false, false, false, 'eu' }, saved, 2).rules[1].voter) -- another rule was changed
      plan({ 'eu', 'us' }, saved)
      assert.is_nil(rules.failures())
    end)

    it('keep the change that has broken them out of force', function()
      load { ['rules.a'] = eu }
      local before = plan { 'eu', 'us' }
      assert.is_false((plan({ 'eu', false }, before, 2)))
      load { ['rules.renamed'] = eu }
      assert.is_false((plan({ 'eu', false }, before, 2)))
      assert.is_false((plan { 'eu', false }))
    end)
  end)

  describe('that are soft, and fail,', function()
    local region, is_broken = { id = u64(2), start_key = '\0\0\0\1a' }, true
    local function fragile(result) return function() return assert(not is_broken, 'oops') and result end end
    local function of_plan(now) return rules.of(select(2, plan({ 'eu' }, nil, 1, now))) end

    before_each(function()
      is_broken = true
      load { ['rules.b'] = { prefer_leader = function() return 2 end, split_at = function() return { 'b' } end },
        ['rules.a'] = { prefer_leader = fragile(1), split_at = fragile { 'c' }, split_key = fragile 'k', scope = { from = 'a' } } }
    end)

    it('count as absent, but allow no split key, until they are asked again', function()
      local now = of_plan(0)
      assert.equal(2, now:scores(region, 'prefer_leader')[u64(1)])
      assert.same({ ['\0\0\0\1b'] = 'b' }, now:boundaries())
      assert.is_nil(now:split_key(region, '\0\0\0\1x'))
      is_broken = false
      assert.equal(2, of_plan(59000):scores(region, 'prefer_leader')[u64(1)])
      assert.matches('oops', hooks.finish().a)
      assert.equal(3, of_plan(60000):scores(region, 'prefer_leader')[u64(1)])
      assert.is_nil(hooks.finish())
    end)

    it('are not turned off by a question between two plans', function()
      local now = of_plan(0)
      hooks.finish()
      assert.error_matches(function() now:boundaries() end, 'oops')
      assert.is_nil(hooks.finish())
    end)
  end)
end)
