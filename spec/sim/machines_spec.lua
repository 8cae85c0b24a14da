-- Several stores on a machine, in a simulated cluster with the policies in lua/.
local small = require 'spec.sim.small'

describe('machines with several stores', function()
  local c

  -- Fails unless every region has `count` replicas, each on a machine of its own.
  local function assert_apart(count)
    local machine_of = {}
    for _, store in ipairs(c:stores()) do machine_of[store.id] = store.labels['machine id'] end
    for _, region in ipairs(c:regions()) do
      local seen = {}
      for _, peer in ipairs(region.peers) do
        assert.is_nil(seen[machine_of[peer.store]], c:describe())
        seen[machine_of[peer.store]] = true
      end
      assert.equal(count, #region.peers, c:describe())
    end
  end

  -- Without `placement.labels`, nothing but the rule for machines keeps replicas apart.
  local function start(machines, params)
    local stores = {}
    for name in machines:gmatch '.' do stores[#stores + 1] = { machine = name } end
    c = small { stores = stores, params = params or { placement = { labels = '' } } }
    c:load { keys = 1000, seconds = 10 }
    c:settle()
  end

  after_each(function() c:close() end)

  it('are not declared by a label that a config can have', function()
    local store = { labels = { _machine = 'large' } }
    c = small { stores = { store, store, store } }
    c:run(30)
    assert.equal(3, #c:regions()[1].peers, c:describe())
  end)

  it('keep one replica on a single machine, and spread the regions', function()
    start 'aa'
    assert_apart(1)
    assert.is_true(#c:regions_on(1) >= 2 and #c:regions_on(2) >= 2, c:describe())
    c:add { machine = 'b' }
    c:add { machine = 'c' }
    c:settle()
    assert_apart(3)
  end)

  it('replace a lost store on its own machine, and a lost machine not at all', function()
    start 'abcabc'
    assert_apart(3)
    assert.is_true(#c:regions_on(4) >= 2, c:describe())
    c:kill(1)
    c:wait(function() return #c:regions_on(1) == 0 and c:is_healthy() end, 200, 'store 4 has all regions')
    assert_apart(3)
    c:kill(4)
    c:run(60)
    assert_apart(3)
  end)

  it('remove the second voter that a cancelled move leaves on a machine', function()
    start('aa', { balance = { moves_max = 0 } })
    local id = c:regions()[2].id
    c:ask('region.move', { id = id, from = 1, to = 2 })
    local function voters()
      local count = 0
      for _, peer in ipairs(c:ask('region.show', { id = id }).peers) do count = count + (peer.role == 'voter' and 1 or 0) end
      return count
    end
    for _ = 1, 5000 do
      if voters() == 2 then break end
      c:run(0.002)
    end
    c:ask('region.cancel', { id = id })
    assert.equal(2, voters())
    c:settle()
    assert_apart(1)
  end)

  -- Advances time until `is_done`, and fails as soon as the loss of one machine would cost a region its majority.
  local function watch_majorities(is_done)
    for _ = 1, 4000 do
      local machine_of = {}
      for _, store in ipairs(c:stores()) do machine_of[store.id] = store.labels['machine id'] end
      for _, region in ipairs(c:regions()) do
        local votes = {}
        for _, peer in ipairs(region.peers) do
          local machine = machine_of[peer.store]
          if peer.role == 'voter' and votes[machine] then error('two voters on a machine\n' .. c:describe()) end
          votes[machine] = votes[machine] or peer.role == 'voter'
        end
      end
      if is_done() then return end
      c:run(0.05)
    end
    error('it does not end\n' .. c:describe())
  end

  it('keep a majority off each machine while all of them drain a store', function()
    start 'abca'
    for _, store in ipairs { 2, 3 } do c:ask('store.drain', { id = store }) end
    c:run(20) -- now only machine a can lead
    c:ask('region.move', { id = c:regions_on(1)[1].id, from = 1, to = 4 })
    c:ask('store.drain', { id = 1 })
    local ends = c:now() + 10
    watch_majorities(function() return c:now() > ends end)
    c:add { machine = 'b' }
    c:add { machine = 'c' }
    watch_majorities(function() return #c:regions_on(1) + #c:regions_on(2) + #c:regions_on(3) == 0 end)
    c:settle()
    assert_apart(3)
  end)

  it('stay apart under random moves, drains and power cuts', function()
    start 'abcabcdd'
    local state, is_down = tonumber(os.getenv 'SEED') or 1, {}
    local function random(n)
      state = state * 48271 % 2147483647
      return state % n + 1
    end
    for _ = 1, 30 do
      local store, regions, kind = random(8), c:regions(), random(5)
      local region = regions[random(#regions)]
      if kind == 1 and (is_down[store] or not next(is_down)) then
        c[is_down[store] and 'start' or 'kill'](c, store)
        is_down[store] = not is_down[store] or nil
      elseif kind <= 3 then
        pcall(c.ask, c, kind == 2 and 'store.drain' or 'store.serve', { id = store })
      else -- most of these are refused
        pcall(c.ask, c, 'region.move', { id = region.id, from = region.peers[random(#region.peers)].store, to = store, force = true })
      end
      local ends = c:now() + random(20) / 10
      watch_majorities(function() return c:now() > ends end)
    end
    for store in pairs(is_down) do c:start(store) end
    for store = 1, 8 do pcall(c.ask, c, 'store.serve', { id = store }) end
    c:settle()
    assert_apart(3)
  end)

  it("give each further machine one learner for learners = 'all'", function()
    start 'abcabcdd'
    c:script('rules/copies.lua', "return { scope = { prefix = 'user0001' }, learners = 'all' }")
    c:settle()
    c:assert_rules_hold()
    assert.equal(4, #c:regions('user0001')[1].peers)
  end)

  it('are too few for a rule that needs more machines', function()
    start 'abcabc'
    for rule, problem in pairs {
      ['voters = 5'] = '5 voters are needed, but only 3 usable stores on different machines',
      ['learners = 1'] = '1 learners are needed, but only 0 further',
    } do
      c:script('rules/more.lua', ("return { scope = { prefix = 'user0001' }, %s }"):format(rule))
      c:run(20)
      assert.error_matches(function() c:assert_rules_hold() end, problem, 1, true)
    end
  end)
end)
