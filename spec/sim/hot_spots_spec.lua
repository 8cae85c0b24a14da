-- Balance of load and slow stores. Rates and `weigh_ops` are 1/1000 of real ones. bench/scorecard.lua has larger cases.
local sim = require 'flotilla.sim'

local c
after_each(function() c:close() end)

-- Starts a cluster with the regions k1 to k<regions>, and waits until their counts are balanced.
local function start(stores, regions, options)
  options = options or {}
  options.stores, options.policies = stores, 'lua'
  options.params = { placement = { weigh_ops = 1, max_down_ms = 300000 }, split = { min_bytes = 1000 } }
  c = sim.cluster(options)
  for i = 1, regions do c:split('k' .. i) end
  c:settle()
end

local function steady(prefix, rate, options)
  local plan = { prefix = prefix, keys = 100, rate = rate, reads = 1, seconds = math.huge, background = true }
  for name, value in pairs(options or {}) do plan[name] = value end
  return c:load(plan)
end

-- Returns the prefixes of `count` regions that have the same leader, and that store.
local function of_one_store(count)
  local by_leader = {}
  for _, region in ipairs(c:regions()) do
    local list = by_leader[region.leader] or {}
    by_leader[region.leader], list[#list + 1] = list, region.id ~= 1 and region.start_key:sub(5) or nil
    if #list == count then return list, region.leader end
  end
end

local function leader_of(prefix) return c:leaders(prefix .. '0')[1] end

local function changes(kind, since)
  local count = 0
  for _, p in ipairs(c:proposals { kind = kind, accepted = true }) do count = count + (p.at >= since and 1 or 0) end
  return count
end

describe('load', function()
  it('goes to the store that is then the least busy, and not to an idle one with a small weight', function()
    start(3, 3)
    c:admin('store.set', { id = 2, flags = { weight = 0.25 } })
    for i = 1, 3 do
      local region, to = c:regions('k' .. i .. '0')[1], i < 3 and 1 or 3
      if region.leader ~= to then c:admin('region.transfer_leader', { id = region.id, store = to }) end
    end
    for i, rate in ipairs { 5, 5, 1 } do steady('k' .. i, rate) end
    c:run(40)
    for i = 1, 3 do c:admin('region.release', { id = c:regions('k' .. i .. '0')[1].id }) end
    c:wait(function() return leader_of 'k1' ~= leader_of 'k2' end, 400)
  end)

  it('of reads is spread by transfers alone, and then nothing moves', function()
    start(3, 8)
    local hot, began = of_one_store(3), c:now()
    for _, prefix in ipairs(hot) do steady(prefix, 5) end
    c:run(20)
    assert.equal(0, changes('transfer_leader', began)) -- it has not lasted yet
    c:run(100)
    local leaders = { leader_of(hot[1]), leader_of(hot[2]), leader_of(hot[3]) }
    table.sort(leaders)
    assert.same({ 1, 2, 3 }, leaders)
    assert.equal(0, changes('split', began))
    c:assert_at_rest(200)
  end)

  it('of a short burst moves nothing, although the rates stay high for minutes', function()
    start(3, 8)
    for _, prefix in ipairs((of_one_store(2))) do steady(prefix, 100, { seconds = 5 }) end
    c:assert_at_rest(200)
  end)

  it('of one range is split, and reaches a store that had no replica', function()
    start(4, 1, { zones = 4 })
    c:load { prefix = 'k1', keys = 200, seconds = 5 }
    steady('k1', 20, { keys = 200, zipf = 1e-9 })
    c:run(240)
    assert.same({ 1, 2, 3, 4 }, c:leaders 'k1')
    assert.matches('too busy for another store', c:proposals({ kind = 'split', by = 'policies' })[1].reason)
  end)

  it('of one key is left alone', function()
    start(3, 2)
    c:load { prefix = 'k1', keys = 100, seconds = 5 }
    c:run(120)
    steady('k1', 150, { keys = 1, first = 50 })
    c:assert_at_rest(70)
  end)

  it('of a region that is too small to be split stays, and a note names the parameter', function()
    start(3, 2)
    steady('k1', 20)
    c:run(90)
    assert.matches('has a load of .* below split%.min_bytes', c:admin('plan.last').notes)
  end)

  it('is exchanged, and the reasons tell real loads from planned ones', function()
    start(3, 8)
    local ids = {}
    for i, to in ipairs { 1, 1, 2, 2, 2, 3, 3, 3 } do
      local region = c:regions('k' .. i .. '0')[1]
      ids[i] = region.id
      -- a transfer by hand keeps the leader there until the release
      if region.leader == to then c:admin('region.transfer_leader', { id = region.id, store = to % 3 + 1 }) end
      c:admin('region.transfer_leader', { id = region.id, store = to })
      c:run(2)
    end
    for i = 1, 8 do steady('k' .. i, i <= 2 and 10 or 3) end
    c:run(40)
    local before = #c:proposals { kind = 'transfer_leader' }
    for _, id in ipairs(ids) do c:admin('region.release', { id = id }) end
    c:wait(function() return leader_of 'k1' ~= leader_of 'k2' end, 200)
    local transfers = c:proposals { kind = 'transfer_leader' }
    assert.matches('^store 1 has a load of', transfers[before + 1].reason)
    assert.matches('^store [23] would have a load of', transfers[before + 2].reason)
  end)

  it('of writes is spread by moves of replicas', function()
    start(6, 1)
    c:load { prefix = 'k1', keys = 100, seconds = 5 }
    steady('k1', 5, { reads = 0, zipf = 1e-9 })
    c:run(240)
    assert.same({ 1, 2, 3, 4, 5, 6 }, c:holders 'k1')
  end)

  it('counts large values as several operations', function()
    start(3, 8)
    local hot = of_one_store(2)
    for _, prefix in ipairs(hot) do
      c:put(prefix .. '000001', ('v'):rep(200000))
      steady(prefix, 0.3, { keys = 1 })
    end
    c:run(180)
    assert.not_equal(leader_of(hot[1]), leader_of(hot[2]))
  end)

  it('is spread within a scattered scope, whose shares stay equal', function()
    start(3, 9, { rules = { even = "return { scope = { prefix = 'k' }, scatter = true }" } })
    local hot = of_one_store(3)
    for _, prefix in ipairs(hot) do steady(prefix, 5) end
    for i = 1, 9 do steady('k' .. i, 1) end
    c:run(200)
    local leaders, shares = { leader_of(hot[1]), leader_of(hot[2]), leader_of(hot[3]) }, { 0, 0, 0 }
    table.sort(leaders)
    assert.same({ 1, 2, 3 }, leaders)
    for _, region in ipairs(c:regions 'k') do shares[region.leader] = shares[region.leader] + 1 end
    table.sort(shares)
    assert.same({ 3, 3, 4 }, shares)
    c:assert_at_rest(100)
  end)

  -- Stops a follower of the region k1, and returns the other stores.
  local function stop_follower(flags)
    local region, others, down = c:regions('k10')[1], {}, nil
    for _, peer in ipairs(region.peers) do
      if peer.store ~= region.leader and peer.store ~= c:regions()[1].leader then down = peer.store end
    end
    c:admin('store.set', { id = down, flags = flags })
    c:stop(down)
    for _, store in ipairs(c:stores()) do others[#others + 1] = store.id ~= down and store.id or nil end
    return others
  end

  it('reaches all other stores while one is down for maintenance', function()
    start(4, 1, { zones = 4 })
    c:load { prefix = 'k1', keys = 200, seconds = 5 }
    local others = stop_follower { maintenance = '1h' }
    steady('k1', 20, { keys = 200, zipf = 1e-9 })
    c:wait(function() return #c:leaders 'k1' == #others end, 240)
  end)

  it('moves leaders, but no replica of a region that may soon need a repair', function()
    start(4, 1, { zones = 4 })
    c:load { prefix = 'k1', keys = 200, seconds = 5 }
    stop_follower { weight = 1 }
    local began = c:now()
    steady('k1', 20, { keys = 200, zipf = 1e-9 })
    c:run(150)
    assert.equal(2, #c:leaders 'k1')
    assert.equal(0, changes('move', began))
  end)

  it('of ascending keys is not chased', function()
    start(6, 1)
    steady('k1', 10, { reads = 0, keys = 100000 })
    c:run(120)
    c:assert_at_rest(200)
  end)

  it('never takes a leader from the store that a rule prefers', function()
    start(3, 3, { rules = { home = "return { prefer_leader = function(store) return store.id == 2 and 1 or 0 end }" } })
    for i = 1, 3 do steady('k' .. i, 5) end
    c:assert_at_rest(200)
    assert.same({ 2 }, c:leaders 'k')
  end)
end)

describe('a scattered scope', function()
  it('is also led by a store that had only its learners', function()
    c = sim.cluster { stores = { { zone = 'a' }, { zone = 'b' }, { zone = 'c' }, { zone = 'a' } }, rules = { even = [[return {
      scope = { prefix = 'k' }, scatter = true, learners = 1, isolate = 'zone',
      split_at = function() return { 'k1', 'k2', 'k3', 'k4', 'k5', 'k6', 'k7' } end }]] } }
    c:settle()
    local led = { 0, 0, 0, 0 }
    for _, region in ipairs(c:regions 'k') do led[region.leader] = led[region.leader] + 1 end
    assert.same({ 2, 2, 2, 2 }, led)
    c:assert_rules_hold()
    c:assert_at_rest(120)
  end)

  it('moves a hot spot for its shares only when no idle region has come in time', function()
    start(3, 3, { rules = { even = "return { scope = { from = 'k1' }, scatter = true, balance = false }" } })
    steady('k1', 20)
    c:run(120)
    local home, hot = leader_of 'k1', c:regions('k10')[1]
    c:admin('region.transfer_leader', { id = c:regions('k20')[1].id, store = home }) -- it stays for a while
    c:run(45)
    assert.same({ home, home }, { leader_of 'k1', leader_of 'k2' })
    c:wait(function() return c:regions('k10')[1].leader ~= hot.leader end, 60)
  end)

  it('gets equal shares of leaders also where that takes a chain of transfers', function()
    c = sim.cluster { stores = 3, policies = 'lua', rules = { all = [[return {
      { name = 'even', scope = { from = 'k1' }, scatter = true, balance = false }, -- so that counts do not help
      { name = 'first', scope = { from = 'k1', to = 'k3' }, may_lead = function(store) return store.id ~= 1 end },
      { name = 'last', scope = { from = 'k3' }, may_lead = function(store) return store.id ~= 3 end },
    }]] } }
    c:wait(function() return pcall(c.split, c, 'k2') end)
    c:settle()
    for i, to in ipairs { 3, 3, 2 } do
      local region = c:regions('k' .. i .. '0')[1]
      if region.leader ~= to then c:admin('region.transfer_leader', { id = region.id, store = to }) end
    end
    c:run(5)
    assert.same({ 3, 3, 2 }, { leader_of 'k1', leader_of 'k2', leader_of 'k3' })
    for _, region in ipairs(c:regions 'k') do c:admin('region.release', { id = region.id }) end
    c:wait(function() return leader_of 'k3' == 1 and leader_of 'k1' ~= leader_of 'k2' end, 120)
  end)
end)

describe('a slow store', function()
  local function leaders_of(store) return c:stores()[store].leaders end

  it('loses its leaders, also that of region 1, and gets some again when it is well, even without any writes', function()
    start(3, 8)
    local store, writes = c:regions()[1].leader, {}
    for i = 1, 3 do writes[i] = steady('k' .. i, 0.3, { reads = 0 }) end
    c:slow(store, 100)
    c:wait(function() return leaders_of(store) == 0 end, 120)
    local reason = table.remove(c:proposals { kind = 'transfer_leader' }).reason
    assert.matches(('store %d is slow: a sync takes 1%%d%%d ms'):format(store), reason)
    for _, running in ipairs(writes) do running:stop() end
    c:run(300)
    assert.equal(0, leaders_of(store))
    assert.matches(('^store %d is slow: .*; it gets no leaders'):format(store), c:admin('plan.last').notes)
    c:slow(store, nil)
    c:wait(function() return leaders_of(store) == 3 end, 240)
  end)

  it('gets no replicas of regions with many writes', function()
    start(5, 9)
    c:slow(5, 200)
    for i = 1, 9 do steady('k' .. i, 0.2, { reads = 0, bytes = 10 }) end
    c:run(40)
    local began, elsewhere = c:now(), {}
    for i = 1, 9 do
      if not table.concat(c:holders('k' .. i .. '0')):find '5' then elsewhere[#elsewhere + 1] = 'k' .. i end
    end
    for i = 1, 3 do steady(elsewhere[i], 3, { reads = 0, bytes = 10 }) end
    c:run(150)
    for _, move in ipairs(c:proposals { kind = 'move', to = 5 }) do assert.is_true(move.at < began, move.reason) end
  end)

  it('is none if all are slow', function()
    start(3, 5)
    for store = 1, 3 do c:slow(store, 50) end
    steady('k1', 0.2, { reads = 0 })
    c:assert_at_rest(120)
  end)
end)
