-- Plans during failures: regions without a majority, a nearly full disk, a wrong clock, a change of the PD leader.
local cluster = require 'spec.cluster'
local repair = require 'repair'
local split = require 'split'

-- Returns a cluster of 100 regions, each on three of five stores. The first two stores are dead, so about a third of
-- the regions have lost their majority.
local function with_two_lost_stores()
  local c = cluster.new({ 'a', 'b', 'c', 'd', 'e' }, 100)
  for i, region in ipairs(c.regions) do
    -- three distinct stores, in many combinations
    for k, peer in ipairs(region.peers) do peer.store = c.stores[(i * 2 + (k - 1) * (1 + i % 2)) % 5 + 1].id end
    region.leader = region.peers[1].store
  end
  c:kill(1)
  c:kill(2)
  local apply = c.apply
  function c:apply(p) -- a region without a majority cannot carry out proposals; `cancel` needs only the PD leader
    local region = self:region(p.region.id)
    local alive, all = self:voters(region)
    if alive * 2 > all then apply(self, p) elseif p.kind == 'cancel' then region.from, region.to = nil, nil end
  end
  return c
end

-- Returns for how many regions test(region, quorum, alive) returns true. `alive`: number of the region's live voters;
-- `quorum`: they are a majority.
local function count(c, test)
  local n = 0
  for _, region in ipairs(c.regions) do
    local alive, all = c:voters(region)
    if test(region, alive * 2 > all, alive) then n = n + 1 end
  end
  return n
end

describe('a plan while some regions have lost their majority', function()
  local per_pass = repair.params.regions_per_pass
  before_each(function() per_pass.value = 10 end) -- 10: fewer than the regions that have lost their majority
  after_each(function() per_pass.value = nil end)

  it('repairs the others', function()
    local c = with_two_lost_stores()
    assert.is_true(count(c, function(_, quorum) return not quorum end) > per_pass.value)
    c:run(300)
    assert.equal(0, count(c, function(_, quorum, alive) return quorum and alive < 3 end))
  end)

  it('names them in the notes', function()
    local c = with_two_lost_stores()
    c:run(100)
    local _, notes = c:round()
    assert.matches('its leader does not report', table.concat(notes, '\n'))
  end)

  it('is made although the placement driver sees no majority where the policy would still repair', function()
    local c, decide = with_two_lost_stores(), repair.decide
    finally(function() repair.decide = decide end)
    c:run(100)
    -- Make the policy propose a repair for regions that have no majority. The plan must not fail, and must name them.
    -- A real policy does that if placement.silent_ms is longer than the placement driver's timeout for a dead store.
    repair.decide = function(region) return { kind = 'move', from = region.peers[1].store, reason = 'test' } end
    local _, notes = c:round()
    assert.matches('it has lost its majority', table.concat(notes, '\n'))
  end)

  it('splits the others', function()
    local c = with_two_lost_stores()
    split.params.max_bytes.value = 64 * 1024 * 1024 -- the default would grow with the number of regions
    finally(function() split.params.max_bytes.value = nil end)
    for _, region in ipairs(c.regions) do region.bytes = 7e7 end -- all are above split.max_bytes
    c:run(300)
    assert.equal(0, count(c, function(region, quorum) return quorum and region.bytes > 64 * 1024 * 1024 end))
  end)

  it('does not wait for directives of regions without a leader', function()
    local c = with_two_lost_stores()
    local stuck = 0
    for _, region in ipairs(c.regions) do
      local alive, all = c:voters(region)
      if alive * 2 <= all and stuck < 8 then -- 8: as many directives as repair.moves_max allows
        region.from, stuck = region.peers[1].store, stuck + 1
      end
    end
    c:run(400)
    assert.equal(0, count(c, function(_, quorum, alive) return quorum and alive < 3 end))
    assert.equal(0, count(c, function(region) return region.from ~= nil end)) -- these 8 directives were given up
  end)
end)

describe('a directive', function()
  it('is not delayed by steps of others that fail', function()
    local c = cluster.new({ 'a', 'b', 'c', 'd' }, 40)
    -- 17 regions move a replica, but a plan may make only 16 proposals. The steps of the first 16 regions always fail.
    -- They must not starve region 17.
    for i = 1, 17 do c.regions[i].from, c.regions[i].to = u64(1), u64(4) end
    local last, apply = c.regions[17], c.apply
    function c:apply(p) -- only region 17 can carry out proposals
      if p.region.id == last.id then apply(self, p) end
    end
    c:run(100)
    assert.is_nil(last.to)
    assert.equal(u64(4), last.peers[3].store)
  end)
end)

describe('a store whose disk is nearly full', function()
  it('loses replicas and leaders, although it is alone in its zone', function()
    local c = cluster.new({ 'a', 'a', 'b', 'b' }, 100, { 1, 2, 3 })
    for _, region in ipairs(c.regions) do region.bytes = 5e7 end
    c:add('c', 4e9) -- the others have 1 TB
    -- the regions grow, and every disk keeps more than 5 % free
    for _ = 1, 6 do
      c:run(240)
      for store in c:view():stores() do assert.is_true(store.available_bytes > 0.05 * store.capacity_bytes) end
      for _, region in ipairs(c.regions) do region.bytes = region.bytes * 1.04 end
    end
    local _, leads = c:count(5)
    assert.equal(0, leads)
  end)
end)

describe('leadership', function()
  -- Store 1 leads all regions at first. Returns how many regions each store leads after 70 plans. `full`: the stores
  -- that have only 14 % of their disk free. Balance normally gives leaderships only to stores with at least 15 % free.
  local function spread(full)
    local c = cluster.new({ 'a', 'b', 'c' }, 30)
    for _, region in ipairs(c.regions) do region.leader = c.stores[1].id end
    for _, index in ipairs(full) do c.stores[index].capacity = 30 * 1e7 / 0.86 end
    c:run(70)
    local leaders = {}
    for index = 1, 3 do leaders[index] = select(2, c:count(index)) end
    return leaders
  end

  it('is balanced also if all disks are nearly full', function() assert.same({ 10, 10, 10 }, spread { 1, 2, 3 }) end)

  it('is balanced among the other stores if one disk is nearly full', function() assert.same({ 15, 15, 0 }, spread { 3 }) end)
end)

describe('a new store that sends heartbeats, but that no other store can reach', function()
  it('delays the repair of regions only for minutes', function()
    local c = cluster.new({ 'a', 'b', 'c', 'a', 'b' }, 20)
    c:kill(3)
    local unreachable = c:add('c').id -- alone in its zone, so it is the best place for the lost replicas
    for _ = 1, 120 do -- 10 minutes; the repair begins after the first 5 (max_down_ms)
      for _, region in ipairs(c.regions) do
        for _, peer in ipairs(region.peers) do
          -- replicas there never answer, and never catch up
          if peer.store == unreachable then peer.silent, peer.behind = true, 5000 end
        end
      end
      c:round()
    end
    for _, region in ipairs(c.regions) do assert.equal(3, (c:voters(region))) end
  end)
end)

describe('a store whose clock is wrong', function()
  it('is never chosen as leader', function()
    local c = cluster.new({ 'a', 'b', 'c', 'd', 'e' }, 30)
    for i, region in ipairs(c.regions) do region.leader = c.stores[i % 2 + 1].id end
    c.stores[3].state = 'suspect' -- the state of a store whose clock is wrong
    local apply = c.apply
    function c:apply(p) -- pd_check() refuses to transfer leadership to a store that is not up
      assert.is_true(p.kind ~= 'transfer_leader' or self.by_id[p.to].state == 'up')
      apply(self, p)
    end
    c:run(60)
    c:drain(1)
    c:run(400)
    assert.equal(0, (c:count(1)))
  end)
end)

describe('a store that is the PD leader again', function()
  it('does not take two short outages of a replica for a long one', function()
    local c = cluster.new({ 'a', 'b', 'c', 'd' }, 10)
    c:run(70)
    local before = c.moves
    local function silence(silent)
      for _, region in ipairs(c.regions) do region.peers[2].silent = silent end
    end
    silence(true)
    c:round()
    silence(false)
    c.now = c.now + 2 * 3600 * 1000 -- another store was the PD leader for two hours
    silence(true)
    c:round()
    silence(false)
    assert.equal(before, c.moves)
  end)
end)

describe('a region that an administrator moved', function()
  it('is left alone by balance until its cooldown is over', function()
    local c = cluster.new({ 'a', 'b', 'c' }, 30)
    c:run(70)
    for _, region in ipairs(c.regions) do region.leader, region.cooldown_ms = c.stores[1].id, 600000 end
    c:run(30)
    assert.equal(30, select(2, c:count(1)))
    for _, region in ipairs(c.regions) do region.cooldown_ms = 0 end
    c:run(70)
    assert.is_true(select(2, c:count(1)) < 15)
  end)
end)

describe('round:rests', function()
  it('is the old name of round:is_cooling_down', function()
    local rounds = require 'lib.round'
    local round = rounds.begin(cluster.new({ 'a', 'b', 'c' }, 1):view(), { cooldown_ms = 1, proposals_max = 1 }, rounds.state())
    assert.is_true(round:rests { id = 1, cooldown_ms = 5 })
    assert.is_false(round:rests { id = 1, cooldown_ms = 0 })
  end)
end)
