-- What lua/README.md promises to a policy of one's own: passes, state, and wrappers.
local cluster = require 'spec.cluster'
local pd = require 'pd'
local placement = require 'placement'
local ranks = require 'lib.ranks'
local rounds = require 'lib.round'
local values_of = require 'lib.values'

local function policy(plan) return { params = rounds.params(), init = pd.init, plan = plan } end

local function running(pass)
  return policy(function(view, params, state)
    local round = rounds.begin(view, params, state)
    round:steps()
    round:run(pass)
    return round:answer()
  end)
end

describe("a pass of one's own", function()
  it('works as the README shows it', function()
    local readme = assert(io.open 'lua/README.md')
    local pass = assert(loadstring(readme:read '*a':match '```lua\n(%-%- passes/.-)```'))()
    readme:close()
    pass.name = 'many_keys' -- a node takes it from the file
    local c = cluster.new({ 'a', 'b', 'c' }, 3, nil, running(pass))
    pass.params.max_keys.value, c.regions[2].bytes = c:view():region(c.regions[2].id).keys, 1.5e7
    c:run(12)
    assert.equal(0, c.splits)
    c.state = pd.init(c.params, pd.save(c.state))
    c:run(1)
    assert.equal(1, c.splits)
  end)

  it('shares no state with a shipped pass of the same name', function()
    local seen
    local c = cluster.new({ 'a', 'b', 'c' }, 3, nil, running { name = 'steps', run = function(_, _, state)
      state.runs, seen = (state.runs or 0) + 1, state
    end })
    c:run(2)
    assert.same({ runs = 2 }, seen)
  end)

  it('is refused with an example if it is no pass', function()
    local c = cluster.new({ 'a', 'b', 'c' }, 3, nil, running(function() end))
    assert.error_matches(function() c:round() end, 'round:run%(%) needs a pass, such as')
  end)
end)

describe("a policy's state", function()
  it('gets no other fields from the shipped passes than those that the manual names', function()
    local c = cluster.new({ 'a', 'b', 'c', 'a' }, 30)
    c.state.load, c.state.slow, c.state.last_move = 'mine', 'mine', 'mine'
    c:run(30)
    assert.is_true(c.moves > 0)
    local own = {}
    for name, value in pairs(c.state) do own[name] = value end
    for name in ('_passes plans planned moved merged divided waits silent unreachable given'):gmatch '%S+' do
      assert.is_not_nil(own[name], name)
      own[name] = nil
    end
    assert.same({ load = 'mine', slow = 'mine', last_move = 'mine' }, own)
  end)
end)

describe('wrappers that know neither rules nor ranks', function()
  local best, leader = placement.best, placement.leader
  after_each(function() placement.best, placement.leader = best, leader end)

  it('keep replicas and leaders off stores, while repairs and balance go on', function()
    local function without(zone, stores)
      local fewer = { by_id = {}, params = stores.params, levels = stores.levels }
      for _, store in ipairs(stores) do
        if store.labels.zone ~= zone then fewer[#fewer + 1], fewer.by_id[store.id] = store, store end
      end
      return fewer
    end
    function placement.best(stores, region, leaving, keep_reserve)
      local store, why, crowd = best(without('far', stores), region, leaving, keep_reserve)
      return store, why, crowd
    end
    function placement.leader(stores, ...) return (leader(without('b', stores), ...)) end
    local c = cluster.new({ 'a', 'b', 'c', 'far', 'c', 'a' }, 12)
    c:drain(3)
    c:settle(1000)
    local replicas, leaders = {}, {}
    for index = 1, 6 do replicas[index], leaders[index] = c:count(index) end
    assert.same({ 6, 12, 0, 0, 12, 6 }, replicas)
    assert.equal(0, leaders[2])
    assert.is_true(leaders[5] > 0)
  end)
end)

describe('ranks', function()
  it('have one number for each criterion, as in the worked example of the README', function()
    local view = cluster.new({ 'a', 'b', 'c', 'c', 'a' }, 1):view()
    local stores, region = placement.stores(view, values_of(placement.params)), view:region(u64(1))
    local rank = placement.replica_rank(stores, region, stores[5], u64(3))
    assert.equal(#ranks.REPLICA, #rank)
    assert.equal(16, rank[ranks.at.crowd])
    assert.equal(stores[4], (placement.best(stores, region, u64(3))))
    assert.equal(#ranks.LEADER, #placement.leader_rank(stores, region, stores[1]))
  end)
end)
