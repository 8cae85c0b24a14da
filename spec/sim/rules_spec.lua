-- What the placement driver does for hard rules, whatever the scripts do. examples/placement/spec has the examples.
local sim = require 'flotilla.sim'

local EU = "return { scope = { prefix = 'eu/' }, may_hold = function(store) return store.labels.area == 'eu', 'abroad' end }"
local us, eu = { labels = { area = 'us' } }, { labels = { area = 'eu' } }

-- Stores 1 to 3 and 5 are in Europe; store 4 is not.
local function cluster(rules, params)
  local c = sim.cluster { stores = { eu, eu, eu, us, eu }, rules = rules or { eu = EU }, params = params }
  c:settle(20)
  return c
end

local function policy(plan) return ("return { api = 1, name = 'own', version = '1', kind = 'placement', plan = %s }"):format(plan) end

local function refusal(c, verb, arguments)
  local ok, why = pcall(c.admin, c, verb, arguments)
  assert.is_false(ok)
  return why
end

local function holds(region, store)
  for _, peer in ipairs(region.peers) do
    if peer.store == store then return true end
  end
  return false
end

-- Kills a store with a replica of eu/, and waits until the region is repaired.
local function lose_a_holder(c, wanted)
  local lost = wanted or c:holders('eu/')[1]
  c:kill(lost)
  c:wait(function() return not holds(c:regions('eu/')[1], lost) end, 400, 'the replica is replaced')
end

describe('hard rules', function()
  it("bind a policy of one's own, and the core repairs what it cannot", function()
    local c = cluster()
    c:script('pd.lua', policy [[function(view)
      local proposals = {}
      for region in view:regions { moving = false } do
        for _, peer in ipairs(region.peers) do
          if region.from_key == 'eu/' and view:store(peer.store).state == 'down' then
            proposals[1] = { kind = 'move', region = region, from = peer.store, to = 4, reason = 'always store 4' }
          end
        end
      end
      return proposals
    end]])
    lose_a_holder(c)
    assert.same({ 'eu' }, c:holders('eu/', 'area'))
    assert.equal('rule eu forbids a voter on store 4 (abroad)', c:proposals({ reason = 'always store 4' })[1].verdict)
    c:close()
  end)

  it('bind the fallback repair of a new PD leader while a hook fails', function()
    local c = cluster()
    c:script('rules/eu.lua', EU:gsub('return store', "if store.labels.area == 'us' then error 'no such area' end\nreturn store"))
    c:run(10)
    local failed = c:decisions()[#c:decisions()]
    assert.matches('rules/eu.lua:1: no such area', failed.error)
    local pd_leader = c:regions()[1].leader
    c:stop(pd_leader)
    c:start(pd_leader)
    lose_a_holder(c)
    assert.same({ 'eu' }, c:holders('eu/', 'area'))
    assert.is_false(c:ask('policy.rules').in_force)
    assert.is_truthy(c:decisions())
    c:close()
  end)

  it('give a store that is not in the table nothing of a scope', function()
    local c = cluster()
    c:script('rules/eu.lua', EU:gsub('return store', 'while store.labels.area == "us" do end\nreturn store'))
    local new, region = c:add(eu), c:regions('eu/')[1]
    assert.matches('not rated yet', refusal(c, 'region.move', { id = region.id, to = new }))
    c:run(10)
    assert.matches('^rules/eu.lua:1: .*instructions', c:decisions()[#c:decisions()].error)
    c:close()
  end)

  it('show the hook that fails on a real store, and blame no store', function()
    local c = cluster()
    c:script('rules/eu.lua', EU:gsub('return store', 'assert(store.labels.area ~= "us", "typo")\nreturn store'))
    c:run(10)
    local rules = c:admin 'policy.rules'
    assert.equal(1, #rules)
    assert.matches('^every plan fails.*rules/eu.lua:1: typo$', rules[1].status)
    assert.same({}, c:ask('policy.rules').other_rules_on)
    for node = 1, 5 do assert.matches('typo$', c.core:call(node, 'status', {}).policy_fails) end
    assert.is_truthy(c:decisions())
    c:script('rules/eu.lua', EU)
    c:run(10)
    for node = 1, 5 do assert.is_nil(c.core:call(node, 'status', {}).policy_fails) end
    c:close()
  end)

  it('name a preference that no store satisfies, until one does', function()
    local c = cluster {
      avoid = "return { prefer_replica = function(store) return store.labels.area == 'us' and -1 end }",
      late = 'return { prefer_leader = function(_, _, context) return context.hour > 24 end }',
      typo = "return {\n  prefer_leader = function(store) return store.labels.area == 'ue' end }",
    }
    local rules = c:admin 'policy.rules'
    assert.same({ 'holds', 'holds' }, { rules[1].status, rules[2].status })
    assert.matches('^holds, but rules/typo.lua:2: prefer_leader gives no allowed store a score above 0', rules[3].status)
    c:add { labels = { area = 'ue' } }
    c:run(10)
    assert.equal('holds', c:admin('policy.rules')[3].status)
    c:close()
  end)

  it('name a preference for stores that a hard rule forbids in all of its scope', function()
    local function us_leads(scope)
      return ("return { scope = %s, prefer_leader = function(store) return store.labels.area == 'us' end }"):format(scope)
    end
    local c = cluster { eu = EU, inside = us_leads "{ prefix = 'eu/a' }", wider = us_leads "{ from = 'eu/' }" }
    local status = {}
    for _, rule in ipairs(c:admin 'policy.rules') do status[rule.name] = rule.status end
    assert.matches('^holds, but rules/inside.lua:1: prefer_leader gives no allowed store a score above 0', status.inside)
    assert.equal('holds', status.wider)
    c:close()
  end)

  it('let other repairs go on while the only store for a scope is in maintenance', function()
    local c = sim.cluster { stores = { eu, eu, eu, eu, us, us }, rules = { eu = EU }, params = { repair = { regions_per_pass = 1 } } }
    c:settle(20)
    local holders, spare = c:holders 'eu/', 1 + 2 + 3 + 4
    for _, store in ipairs(holders) do spare = spare - store end
    c:admin('store.set', { id = spare, flags = { maintenance = '2h' } })
    c:admin('store.drain', { id = holders[1] })
    c:run(30)
    -- eu/ is left with two good voters, so it is more urgent than a region that has three and needs a learner
    c:script('rules/far.lua', "return { scope = { prefix = 'far/' }, learners = 1 }")
    c:wait(function() return #c:holders 'far/' == 4 end, 120, 'far/ has its learner')
    assert.is_true(holds(c:regions('eu/')[1], holders[1]))
    c:close()
  end)

  it('name the rule that wants too many voters', function()
    local c = sim.cluster { stores = { eu, eu, eu, us, eu }, rules = { eu = EU, copies = 'return { voters = 5 }' } }
    c:run(20)
    assert.matches('rules/eu.lua:1: .*voters = 5 is in rule copies', c:admin('policy.rules')[2].status)
    c:close()
  end)

  it('bind an operator, unless forced; a forced place lasts until it is released', function()
    local c = cluster()
    local region = c:regions('eu/')[1]
    local move = { id = region.id, from = region.peers[1].store, to = 4 }
    assert.matches('rule eu forbids a voter on store 4', refusal(c, 'region.move', move))
    move.force = true
    c:admin('region.move', move)
    c:run(30)
    local pd_leader = c:regions()[1].leader
    c:stop(pd_leader)
    c:start(pd_leader)
    c:run(700) -- longer than the cooldown of an ordinary move by hand
    assert.same({ 'eu', 'us' }, c:holders('eu/', 'area'))
    assert.matches('^overridden for 1 region', c:admin('policy.rules')[1].status)
    c:admin('region.release', { id = region.id })
    c:settle(20)
    c:assert_rules_hold()
    c:close()
  end)

  it('keep the boundaries of their scopes', function()
    local c = cluster()
    local region = c:regions('eu/')[1]
    assert.same({ '\0\0\0\1eu/', '\0\0\0\1eu0' }, { region.start_key, region.end_key })
    assert.matches('the scope of a rule', refusal(c, 'region.merge', { id = region.id }))
    c:close()
  end)

  it('cancel a move that they forbid by now', function()
    local c = cluster { any = "return { scope = { prefix = 'eu/' }, balance = false }" }
    c:script('pd.lua', policy 'function() end') -- so the directive waits
    c:run(3)
    local region = c:regions('eu/')[1]
    c:admin('region.move', { id = region.id, from = 1, to = 4 })
    c:script('rules/eu.lua', EU)
    c:run(60)
    assert.equal('rule eu forbids a voter on store 4 (abroad)', c:proposals({ kind = 'cancel', by = 'rules' })[1].reason)
    assert.same({ 1, 2, 3 }, c:holders 'eu/')
    c:close()
  end)

  it('change only when all running stores have the new ones, or by a command', function()
    local c = cluster()
    local pd_leader = c:regions()[1].leader
    assert(c.core:write(c.nodes[pd_leader], '/lua/rules/eu.lua', (EU:gsub('eu/', 'eu/de/'))))
    c:run(30)
    local rules = c:admin 'policy.rules'
    assert.equal('default, prefix "eu/"', rules[1].scope)
    assert.matches('not in force: store %d has other rules than the PD leader', rules[2].status)
    c:admin 'policy.adopt'
    c:run(10)
    assert.equal('default, prefix "eu/de/"', c:admin('policy.rules')[1].scope)
    assert.equal(4, #c:ask('policy.rules').other_rules_on)
    c:close()
  end)

  it('end when their files are deleted', function()
    local c = cluster { eu = EU, other = 'return {}' }
    c:script('rules/eu.lua', nil)
    c:settle(20)
    assert.is_true(c:admin('region.move', { id = c:regions('eu/')[1].id, to = 4 }).accepted)
    c:close()
  end)

  it('give a region a store that may lead it, and yield to a drain of that store', function()
    local c = cluster { lead = "return { scope = { prefix = 'eu/' }, may_lead = function(store) return store.id == 4 end }" }
    c:assert_rules_hold()
    assert.same({ 4 }, c:leaders 'eu/')
    local region = c:regions('eu/')[1]
    assert.matches('forbids the leader', refusal(c, 'region.transfer_leader', { id = region.id, store = c:holders('eu/')[1] }))
    c:admin('store.drain', { id = 4 })
    c:settle(20)
    assert.equal(0, #c:regions_on(4))
    assert.matches('rules/lead.lua:1: no usable store may both hold and lead', c:admin('policy.rules')[1].status)
    c:close()
  end)

  it('set the number of voters, the narrowest scope first', function()
    local c = cluster { counts = [[return {
      { name = 'all', scope = { namespace = 'default' }, voters = 5 },
      { name = 'cache', scope = { prefix = 'cache/' }, voters = 1 },
    }]] }
    c:assert_rules_hold()
    assert.same({ 5, 1, 5 }, { #c:holders 'a', #c:holders 'cache/', #c:holders 'z' })
    assert.equal(5, #c:regions()[1].peers) -- everything depends on region 1
    c:close()
  end)

  it('keep learners through splits and merges', function()
    local c = cluster({ far = "return { scope = { prefix = 'eu/' }, learners = 1, may_learn = function(s) return s.id == 4 end }" },
      { merge = { cooldown_ms = 60000 } })
    c:put('eu/a', 'x')
    c:split 'eu/m'
    assert.is_true(holds(c:regions('eu/')[2], 4))
    c:wait(function() return #c:regions 'eu/' == 1 end, 600, 'the halves are merged')
    c:settle()
    c:assert_rules_hold()
    assert.equal('x', c:get 'eu/a')
    c:close()
  end)

  it('name a missing namespace, and rules that contradict each other', function()
    local c = cluster { eu = EU, later = "return {\n  scope = { namespace = 'later' }, voters = 1 }",
      us = "return { scope = { prefix = 'eu/us/' },\n  may_hold = function(store) return store.labels.area == 'us' end }" }
    local status = {}
    for _, rule in ipairs(c:admin 'policy.rules') do status[rule.name] = rule.status end
    assert.matches('rules/later.lua:2: there is no namespace "later"', status.later)
    assert.matches('%(region %d+%): rules/us.lua:2: 3 voters are needed, but only 0 .* by the rules eu, us together', status.us)
    assert.equal(3, #c:holders 'eu/us/')
    c:namespace 'later'
    c:settle(20)
    assert.equal(1, #c:holders('', nil, 'later'))
    c:close()
  end)

  it('leave the stores of a large cluster their ids', function()
    local c = sim.cluster { stores = 12, rules = { eu = EU } }
    assert.equal(12, c:stores()[12].id)
    c:close()
  end)

  it('say that they cannot hold if they have no scope, too', function()
    local c = sim.cluster { stores = 4, zones = 2, rules = { zones = "return { isolate = 'zone' }" } }
    c:run(20)
    assert.matches('cannot hold .* only 2 usable stores with different values of "zone"', c:admin('policy.rules')[1].status)
    c:close()
  end)

  it('do not let regions that they keep short delay other repairs', function()
    local c = sim.cluster { stores = { eu, eu, eu, us, us, us, us }, params = { repair = { regions_per_pass = 4 } },
      rules = { eu = EU, five = "return { scope = { prefix = 'pay/' }, voters = 5 }" } }
    for i = 1, 5 do c:split('eu/' .. i) end
    c:settle(20)
    local lost = c:holders('pay/')[1]
    assert.is_true(lost <= 3)
    c:kill(lost)
    c:wait(function() return not holds(c:regions('pay/')[1], lost) end, 200, 'pay/ is repaired')
    c:close()
  end)

  it('stay in force when a store of many rules is lost', function()
    local c = cluster { many = [[local rules = {}
      for i = 1, 500 do rules[i] = { name = 'r' .. i, scope = { prefix = 'eu/' }, may_hold = function(s) return s.id <= 3 end } end
      return rules]] }
    c:kill(3)
    c:run(90)
    assert.is_true(c:ask('policy.rules').in_force)
    c:close()
  end)
end)

describe('a learner that stays', function()
  local ON_4 = "return { scope = { prefix = 'eu/' }, learners = 1, may_learn = function(s) return s.id == 4 end }"

  it('gets no vote while its store is in maintenance', function()
    local c = cluster { far = ON_4 }
    c:admin('store.set', { id = 4, flags = { maintenance = '2h' } })
    lose_a_holder(c)
    assert.same({}, c:proposals { kind = 'cancel' })
    c:close()
  end)

  it('gets a vote from the fallback repair if no other store is left', function()
    local c = sim.cluster { stores = 4, rules = { far = ON_4 } }
    c:settle(20)
    c:script('pd.lua', policy 'function(view) assert(not view.rules_id) end')
    lose_a_holder(c)
    assert.is_truthy(c:decisions())
    c:close()
  end)

  for _, hook in ipairs { 'may_lead', 'prefer_leader' } do
    it('changes places with a voter if ' .. hook .. ' wants its store', function()
      local c = sim.cluster { stores = 4, rules = { far = ON_4 } }
      c:settle(20)
      c:script('rules/far.lua', (ON_4:gsub('may_learn', hook)))
      c:settle()
      c:assert_rules_hold()
      assert.same({ 4 }, c:leaders 'eu/')
      c:close()
    end)
  end

  it('is not dropped for a merge that cannot go on', function()
    local c = cluster({ far = ON_4 }, { merge = { cooldown_ms = 100000 }, balance = { moves_max = 0 } })
    c:load { prefix = 'eu/a', keys = 50 }
    local small, holders = c:split 'eu/m', table.concat(c:holders 'eu/')
    local kept, spare = c:holders('eu/')[1], tonumber(('1235'):match('[^' .. holders .. ']'))
    c:run(1) -- the policies may be transferring the leadership of the new region
    c:admin('region.move', { id = small.id, from = kept, to = spare })
    c:run(20)
    c:admin('region.release', { id = small.id })
    c:admin('store.set', { id = kept, flags = { maintenance = '2h' } }) -- so the smaller region cannot return there
    local since = c:now()
    c:run(400)
    c:assert_moves_at_most(0, since)
    c:close()
  end)
end)
