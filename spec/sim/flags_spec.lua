-- Flags of stores, in a simulated cluster with the policies in lua/.
local small = require 'spec.sim.small'

describe('the flag', function()
  local c

  -- Creates a balanced cluster with at least ten regions.
  local function start(stores, options)
    options = options or {}
    options.stores, options.zones = stores, 1
    c = small(options)
    c:load { keys = 3000, seconds = 20 }
    c:settle()
    assert.is_true(#c:regions() >= 10)
  end

  local function set(id, flags) return c:admin('store.set', { id = id, flags = flags }) end
  local function store(id) return c:stores()[id] end
  local function pd_leader() return c:regions()[1].leader end

  local function restart_all()
    local count = #c:stores()
    for id = 1, count do c:kill(id) end
    for id = 1, count do c:start(id) end
    c:run(15)
  end

  after_each(function() c:close() end)

  it('leaders=false takes all leaders away, also that of region 1, until it is unset', function()
    start(3)
    local id = pd_leader()
    set(id, { leaders = false })
    c:settle()
    assert.same({ 0, #c:regions() }, { store(id).leaders, store(id).regions })
    restart_all()
    c:settle()
    assert.same({ 0, { leaders = false } }, { store(id).leaders, store(id).flags })
    set(id, { leaders = '' })
    c:settle()
    assert.is_true(store(id).leaders >= math.floor(#c:regions() / 3) - 1)
  end)

  it('leaders=false on all stores leaves every region a leader, and moves none in circles', function()
    start(3)
    local first = pd_leader() -- it gives region 1 away while the next flag is being saved
    for i = 0, 2 do set((first + i - 1) % 3 + 1, { leaders = false }) end
    c:settle()
    c:assert_at_rest(60)
    assert.is_truthy(c:get 'user000001')
  end)

  it('weight=2 doubles the share of replicas and leaders, and outlasts a restart', function()
    start(7)
    set(4, { weight = 2 })
    restart_all()
    c:settle()
    local regions = #c:regions()
    assert.near(3 * regions * 2 / 8, store(4).regions, 0.1 * regions)
    assert.near(regions * 2 / 8, store(4).leaders, 1.5)
    c:assert_at_rest(60)
  end)

  it('maintenance keeps the replicas of a store that is down, and ends under another PD leader', function()
    start(4)
    local id = pd_leader()
    local held, began = store(id).regions, c:now()
    set(id, { maintenance = '150s' })
    c:wait(function() return store(id).leaders == 0 and c:is_healthy() end, 30, 'its leaders have left')
    c:stop(id)
    c:run(30)
    local second = pd_leader()
    c:kill(second)
    c:start(second)
    c:run(began + 145 - c:now()) -- max_down_ms is 30 s
    assert.same({ 'down', true, held }, { store(id).state, store(id).flags.maintenance, #c:regions_on(id) })
    assert.equal(0, c:moves(began))
    c:wait(function() return #c:regions_on(id) == 0 and c:is_healthy() end, 120, 'its replicas are replaced')
    assert.is_nil(store(id).flags.maintenance)
  end)

  it('maintenance gives a store no new replicas', function()
    start(5)
    local began = c:now()
    set(4, { maintenance = '1h' })
    c:admin('store.drain', { id = 5 })
    c:wait(function() return #c:regions_on(5) == 0 end, 200, 'store 5 is empty')
    for _, p in ipairs(c:proposals { to = 4, accepted = true }) do assert.is_true(p.at <= began, p.reason) end
  end)

  it("of a user's verb is seen by a rule", function()
    start(5, { rules = { fast = "return { may_hold = function(store) return store.flags.tier ~= 'tape' end }" } })
    c:script('verbs/slow.lua', [[return {
      name = 'store.slow', role = 'operator', doc = 'Marks a store as slow.',
      args = { { name = 'id', type = 'u64', required = true, doc = 'the store' } },
      run = function(arguments, host) return host.call('store.set', { id = arguments.id, flags = { tier = 'tape' } }) end,
    }]])
    c:admin('store.slow', { id = 2 })
    c:settle()
    assert.equal(0, #c:regions_on(2))
  end)
end)
