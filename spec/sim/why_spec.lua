-- What `region why` says. why_random_spec.lua checks its obstacles against the real commands.
local sim = require 'flotilla.sim'

local function row(why, id)
  for _, store in ipairs(why.stores) do
    if store.id == id then return store end
  end
end

local function first_with(why, role)
  for _, store in ipairs(why.stores) do
    if store.role == role then return store end
  end
end

local function says(pattern, texts) assert.matches(pattern, table.concat(texts, '\n')) end

local function own_policy(fields) return ("return { api = 1, name = 'own', version = '1', kind = 'placement', %s }"):format(fields) end

local EU = [[return { scope = { prefix = 'eu/' }, may_hold = function(store) return store.labels.zone ~= 'd', 'abroad' end,
  prefer_leader = function(store) return store.flags.best or store.id == 2 and 1 end }]]

describe('region why', function()
  local c, id
  local function start(options)
    c = sim.cluster(options or { stores = 5, zones = 4, rules = { eu = EU, other = "return { scope = { prefix = 'x' }, voters = 3 }" } })
    c:split 'eu/'
    c:settle(70)
    id = c:regions('eu/')[1].id
  end
  after_each(function() c:close() end)

  it('shows the rules, and a reason for every store, in 80 columns', function()
    start()
    local why = c:why(id)
    assert.same({ { name = 'eu', scope = 'default, prefix "eu/"', holds = true, says = 'may_hold, prefer_leader' } }, why.rules)
    assert.same({ 2, 'leader', 5 }, { why.stores[1].id, why.stores[1].role, #why.stores })
    assert.same({ 'rule eu forbids a voter on store 4 (abroad)' }, row(why, 4).obstacles)
    assert.same({ 'store 3 scores 0, store 2 scores 1 (prefer_leader of rule eu)' }, row(why, 3).reasons)
    local twin = row(why, row(why, 1).role == 'none' and 1 or 5) -- of the two stores in zone a
    assert.equal(6 - twin.id, twin.from)
    says('replicas would be no more even', twin.reasons)
    for line in tostring(why):gmatch '[^\n]+' do assert.is_true(#line <= 80, line) end
    assert.error_matches(function() c:why(999) end, 'there is no region 999')
  end)

  it('follows a preference from its beginning to its result', function()
    start()
    c:admin('store.set', { id = 3, flags = { best = 5 } })
    c:run(2)
    says('prefers store 3 to store 2, but that must last', row(c:why(id), 3).reasons)
    c:run(20)
    local why = c:why(id)
    assert.same({ 'transfer_leader', 3 }, { why.decisions[1].kind, why.decisions[1].to })
    assert.matches('^done', why.decisions[1].result)
    says('leaves it alone for %d+ s more: the policy', why.notes)
  end)

  it('says that a forced region breaks its rule', function()
    start()
    c:admin('region.move', { id = id, from = 3, to = 4, force = true })
    c:run(10)
    assert.is_false(c:why(id).rules[1].holds)
    says('flotilla region release', c:why(id).notes)
  end)

  it('names a shared zone, also before new scripts have made a plan', function()
    start { stores = { { zone = 'a' }, { zone = 'b' }, { zone = 'c' }, { zone = 'd' }, { zone = 'a' } },
      rules = { eu = "return { scope = { prefix = 'eu/' }, learners = 1 }" } }
    c:script('lib/unused.lua', 'return {}')
    c:ask 'policy.reload'
    local why = c:why(id)
    local spare, learner = first_with(why, 'none'), first_with(why, 'learner')
    assert.equal(learner.id, spare.as_learner.from)
    says(learner.labels.zone == 'a' and 'no more even' or 'shares zone=a with 1 of the other', spare.as_learner.reasons)
  end)

  it('names slow stores, maintenance, and stores that are down', function()
    start { stores = 3 }
    c:load { prefix = 'eu/', rate = 20, seconds = 30, background = true }
    local voter = first_with(c:why(id), 'voter').id
    c:slow(voter, 100)
    c:run(30)
    says('is slow', row(c:why(id), voter).reasons)
    c:admin('store.set', { id = voter, flags = { maintenance = '10m' } })
    says('in maintenance', row(c:why(id), voter).reasons)
    c:kill(voter)
    c:run(20)
    says('is down.*replaced after its maintenance', c:why(id).notes)
  end)

  it('does not say that a store leads while it is down', function()
    start()
    local why = c:why(id)
    first_with(why, 'leader').state = 'down'
    assert.matches('down%) was the last known leader', require 'lib.why_text'(why))
  end)

  it('names a pause, and the repair that waits for its end', function()
    start { stores = 4 }
    c:admin('policy.pause', { reason = 'benchmark', repairs = true })
    c:run(2)
    local why = c:why(id)
    says('^the policies are paused until .*repairs too.*%(benchmark%)', why.notes)
    says('the policies are paused', first_with(why, 'voter').reasons)
    local leaving = first_with(why, 'voter').id
    c:admin('store.drain', { id = leaving })
    local spare = first_with(c:why(id), 'none')
    assert.equal(leaving, spare.from)
    says('the policy wants this: 2 of 3 replicas: store %d is draining', spare.reasons)
  end)

  it('names the load', function()
    start { stores = 3, params = { placement = { weigh_ops = 20 } } }
    c:load { prefix = 'eu/', keys = 1, reads = 1, rate = 100, seconds = 60 }
    says('store %d has been overloaded.*no step was found', c:why(id).notes)
    says('load would be no more even', first_with(c:why(id), 'voter').reasons)
  end)

  it("runs a policy's own passes too, wherever the policy keeps its state", function()
    start()
    c:script('pd.lua', [[local rounds = require 'lib.round'
      local state, pass = rounds.state(), { name = 'mine' }
      function pass.run(round) for region in round.view:regions {} do round:take(region, nil, 'it is fine') end end
      ]] .. own_policy "params = rounds.params(), plan = function(view, params) rounds.begin(view, params, state):run(pass) end")
    c:run(10)
    says('mine: it is fine', c:why(id).notes)
  end)

  it('knows which passes a policy calls, and leaves its state alone', function()
    start()
    c:script('pd.lua', "local rounds, plans = require 'lib.round', {}\n" .. own_policy [[params = rounds.params(),
      init = function() return rounds.state() end,
      plan = function(view, params, state)
        assert(state.plans == (plans[state] or 0) and not state.moved.asked, 'the state has changed')
        rounds.begin(view, params, state):repairs()
        plans[state] = state.plans
      end,
      why = function(_, _, state, _, store)
        state.moved.asked = 0
        return store and 'not on ' .. store.labels.zone or 'it is Friday'
      end]])
    c:run(10)
    local why = c:why(id)
    says('^it is Friday', why.notes)
    says('^not on a\n.*did not call round:replicas', row(why, row(why, 1).role == 'none' and 1 or 5).reasons)
    c:run(10)
    assert.is_true(c:ask('plan.last').ok)
  end)

  for name, case in pairs {
    ['gives no reasons'] = { "plan = function() return {}, 'all is well' end", 'no function why.*its last plan noted: all is well' },
    ['never answers'] = { 'plan = function() end, why = function() while true do end end', 'could not give its reasons' },
    ['fails'] = { "plan = function(view) if view:store(3).flags.bad then error 'oops' end end", 'the policy fails.*oops' },
  } do
    it('still has the rules and obstacles with a policy that ' .. name, function()
      start { stores = 5, zones = 4, rules = { eu = EU }, limits = { instructions = 2e6 } }
      c:script('pd.lua', own_policy(case[1]))
      c:admin('store.set', { id = 3, flags = { bad = true } })
      c:run(10)
      local why = c:why(id)
      says(case[2], why.notes)
      says('rule eu forbids', row(why, 4).obstacles)
      assert.equal('eu', why.rules[1].name)
      c:run(10)
      assert.equal(name ~= 'fails', c:decisions()[#c:decisions()].ok)
    end)
  end
end)
