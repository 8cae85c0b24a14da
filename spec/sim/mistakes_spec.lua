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

it('a changed rule comes into force after a power cut of the first store', function()
  local c = sim.cluster { stores = 4, rules = { a = 'return {}' } }
  c:kill(1)
  c:run(15)
  c:start(1)
  c:script('rules/b.lua', 'return {}')
  c:run(20)
  assert.equal('holds', status_of(c, 'b') or 'not in force')
  c:close()
end)

it('a rule cancels a move that it has come to forbid, also of a region whose leader was forced', function()
  local c = sim.cluster { stores = 4, rules = { a = [[return { may_hold = function(store) return not store.flags.out end,
    may_lead = function(store) return store.id ~= 2 end, scope = { prefix = 'a/' }, balance = false }]] } }
  c:settle(20)
  local id = c:regions('a/')[1].id
  assert.same({ 1, 2, 3 }, c:holders 'a/')
  c:admin('region.transfer_leader', { id = id, store = 2, force = true })
  c:kill(4)
  c:admin('region.move', { id = id, from = 3, to = 4 })
  c:admin('store.set', { id = 4, flags = { out = true } })
  c:run(8)
  c:start(4)
  c:run(30)
  assert.same({ 1, 2, 3 }, c:holders 'a/')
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

  it('that fails allows no voter where it has forbidden one, also if may_learn is deleted', function()
    local rule = [[return { scope = { prefix = 'eu/' }, %s
      may_hold = function(store) return not assert(not store.flags.odd) or store.labels.area == 'eu' end }]]
    local c = sim.cluster { stores = { eu, eu, eu, us },
      rules = { eu = rule:format 'learners = 1, may_learn = function() return true end,' } }
    c:settle(20)
    c:admin('store.set', { id = 4, flags = { odd = true } })
    c:run(10)
    c:script('rules/eu.lua', rule:format '')
    c:run(20)
    assert.error_matches(function() c:admin('region.move', { id = c:regions('eu/')[1].id, from = 1, to = 4 }) end,
      'rule eu forbids a voter')
    assert.is_truthy(c:decisions())
    c:close()
  end)

  it('that fails for a new store keeps other keys from it, if it may turn out to be reserved', function()
    local c = sim.cluster { stores = { us, us, us, eu }, rules = { eu = [[return { scope = { prefix = 'eu/' }, voters = 1, learners = 0,
      exclusive = true, may_hold = function(store) return store.labels.area == 'eu' end,
      may_learn = function(store) assert(store.labels.area ~= 'asia') end }]] } }
    c:settle(20)
    local new = c:add { labels = { area = 'asia' } }
    c:run(10)
    assert.error_matches(function() c:admin('region.move', { id = 1, from = 1, to = new }) end, 'it is reserved')
    assert.is_truthy(c:decisions())
    c:close()
  end)

  it('that fails for a store that has changed sends no replica there, and takes none away', function()
    local c = sim.cluster { stores = 5, params = { placement = { max_down_ms = 20000 } }, rules = { eu = [[
      local SITES = { fra = { eu = true } }
      return { may_hold = function(store) return SITES[store.flags.site or 'fra'].eu end }]] } }
    c:wait(function() return status_of(c, 'eu') and c:is_healthy() end, 30, 'the rule is in force')
    assert.same({ 1, 2, 3 }, c:holders '')
    for _, id in ipairs { 1, 2, 4 } do c:admin('store.set', { id = id, flags = { site = 'nyc' } }) end
    c:run(10)
    assert.error_matches(function() c:admin('region.move', { id = 1, from = 3, to = 4 }) end, 'not rated yet')
    assert.same({ 1, 2, 3 }, c:holders '')
    c:kill(3)
    c:wait(function() return #c:regions_on(3) == 0 end, 60, 'the lost replica is replaced')
    assert.same({ 1, 2, 5 }, c:holders '')
    assert.is_truthy(c:decisions())
    c:close()
  end)

  it('that loops for some stores still answers for the others', function()
    local c = sim.cluster { stores = 5, limits = { instructions = 4e6 }, rules = { a = [[return { may_hold = function(store)
      while store.flags.odd do end
      return not store.flags.out
    end }]] } }
    c:wait(function() return status_of(c, 'a') end, 20, 'the rule is in force')
    for id = 1, 2 do c:admin('store.set', { id = id, flags = { odd = true } }) end
    c:run(15)
    c:admin('store.set', { id = 4, flags = { out = true } })
    local new = c:add {}
    c:run(1)
    assert.error_matches(function() c:admin('region.move', { id = 1, from = 1, to = 4 }) end, 'rule a forbids a voter')
    c:admin('region.move', { id = 1, from = 1, to = new })
    assert.matches('rules/a.lua:2: a hook may use a quarter', status_of(c, 'a'))
    for id = 1, 2 do c:admin('store.set', { id = id, flags = { odd = '' } }) end
    c:wait(function() return status_of(c, 'a'):find '^holds' end, 20, 'the hook works again')
    assert.is_truthy(c:decisions())
    c:close()
  end)

  it('that fails from the start does not claim that other new rules are in force', function()
    local c = sim.cluster { stores = { eu, eu, us }, rules = { good = "return { scope = { prefix = 'good/' }, voters = 1 }",
      bad = "return { may_lead = function(store) return assert(store.labels.area ~= 'us') end }" } }
    c:run(10)
    assert.is_nil(status_of(c, 'good'))
    assert.matches('no change of the hard rules is in force: rules/bad.lua:1:', status_of(c, 'bad'))
    assert.is_truthy(c:decisions())
    c:close()
  end)

  -- { the hook, what it does for a store in Asia, the error }
  for _, case in ipairs {
    { 'may_hold', "error 'oops'", 'oops' },
    { 'may_lead', 'while true do pcall(function() while true do end end) end', 'a hook may use a quarter' },
    { 'prefer_leader', 'while true do end', 'a hook may use a quarter' },
    { 'prefer_replica', 'local s = "x" while true do s = s .. s end', 'not enough memory' },
  } do
    it('that fails stops only its own rule: ' .. case[1], function()
      local c = sim.cluster { stores = { eu, eu, eu }, limits = { instructions = 4e6, memory_bytes = 8e6 },
        params = { split = { max_bytes = 4096 } }, rules = {
          bad = ("return { scope = { prefix = 'bad/' },\n%s = function(store) if store.labels.area == 'asia' then %s end return "
            .. "%s end }"):format(case[1], case[2], case[1]:find '^may' and 'true' or '0'),
          good = "return { scope = { prefix = 'good/' }, may_hold = function(store) return store.id ~= 1 end }",
        } }
      c:run(10)
      local new = c:add { labels = { area = 'asia' } }
      c:run(10)
      assert.matches('^rules/bad.lua:2: .*' .. case[3], c:decisions()[#c:decisions()].error)
      c:load { prefix = 'other/', keys = 200, seconds = 2 }
      c:wait(function() return #c:regions 'other/' > 1 end, 60, 'other regions are split')
      c:wait(function() return status_of(c, 'good') == 'holds' end, 60, 'the other rule holds')
      assert.same({ 2, 3, new }, c:holders 'good/')
      assert.matches('goes on with the other rules: rules/bad.lua:2:', status_of(c, 'bad'))
      assert.matches('without a hook that fails', c:admin('region.why', { id = c:regions('bad/')[1].id, text = true }))
      if case[1] == 'may_hold' then assert.same({ 1, 2, 3 }, c:holders 'bad/') end
      c:close()
    end)
  end
end)
