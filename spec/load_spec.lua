local load = require 'load'
local values_of = require 'lib.values'

-- Returns stores with a mean load of 10,000, and the state that they record steps in.
local function stores_with(is_active)
  local state = { over = {}, leads = {} }
  return { load = { params = values_of(load.params), state = state, now = 7, mean = 10000, least = 1000, cold = 50, small = 200,
    hot = 5000, gain = 0.04, heirs = {}, is_active = is_active } }, state
end

local function store(id, ops, lead) return { id = u64(id), load = ops, reads = ops, share = 1, lead = lead or 10, weight = 10 * id } end
local function idle_region(id, leader) return { id = u64(id), leader = u64(leader), reads_per_s = 0, writes_per_s = 0 } end

describe('balancing of load', function()
  local function begins(giver, taker)
    local stores, state = stores_with(false)
    load.record_step(stores, store(1, giver), store(2, taker))
    return state.began == 7
  end

  it('begins with a step for a store that is far above or below the mean', function()
    assert.is_true(begins(12500, 9000))
    assert.is_true(begins(10500, 6000))
  end)

  it('is not prolonged by steps within the tolerance, or between nearly idle stores', function()
    assert.is_false(begins(11500, 8000))
    assert.is_false(begins(900, 0))
  end)

  it('lasts until the piece of a split can move', function()
    local stores, state = stores_with(false)
    load.record_step(stores, store(1, 11500))
    assert.equal(7 + 30000 - 80000, state.began)
  end)

  it('takes no load from the leader for a replica that is only added', function()
    local stores, state = stores_with(false)
    local leader, taker, region = store(1, 13000), store(2, 7000), idle_region(5, 1)
    stores.by_id, region.writes_per_s = { [leader.id] = leader, [taker.id] = taker }, 3000
    load.count(stores, region, { kind = 'move', to = taker.id })
    assert.same({ 13000, 10000 }, { leader.load, taker.load })
    assert.is_nil(state.began)
  end)
end)

describe('the mean load', function()
  it('leaves out the writes of a store that is down', function()
    local stores, reported = { by_id = {}, params = { weigh_ops = 1000 } }, {}
    for id = 1, 3 do
      stores.by_id[u64(id)] = { share = 1, serves = id < 3 }
      reported[id] = { id = u64(id), expected = { reads_per_s = 0, writes_per_s = 6000, regions = 1, leaders = 0 } }
    end
    local view = { now = 7, region_count = 1, stores = function() return coroutine.wrap(function()
      for _, each in ipairs(reported) do coroutine.yield(each) end
    end) end }
    load.measure(view, stores, values_of(load.params), { over = {}, leads = {} })
    assert.equal(6000, stores.load.mean)
  end)
end)

describe('balancing of counts', function()
  it('leaves the PD leader its replica of region 1', function()
    local stores = stores_with(false)
    assert.equal('its leader is the PD leader', load.why_stays(stores, idle_region(1, 2), 'move', store(2, 0), store(1, 0)))
    assert.is_nil(load.why_stays(stores, idle_region(1, 3), 'move', store(2, 0), store(1, 0)))
  end)

  it('gives idle leaders to a store that has its reads only for a large difference', function()
    local function stays(is_active, giver_leads, taker_ops)
      local giver, taker = store(1, 10000, giver_leads), store(2, taker_ops, 2)
      return load.why_stays(stores_with(is_active), idle_region(5, 1), 'transfer_leader', giver, taker) ~= nil
    end
    assert.is_true(stays(false, 15, 10000))
    assert.is_true(stays(true, 15, 10000))
    assert.is_true(stays(false, 15, 6000)) -- although its load is far lower
    assert.is_false(stays(false, 50, 10000))
    assert.is_false(stays(false, 15, 1000))
  end)
end)
