local balance = require 'balance'
local cluster = require 'spec.cluster'
local placement = require 'placement'
local values_of = require 'lib.values'

-- Returns the proposal as text, such as "move 1 -> 4", or why there is none.
local function text(proposal, why)
  return proposal and ('%s %s -> %s'):format(proposal.kind, tostring(proposal.from), tostring(proposal.to)) or why
end

-- The giver is the store that gives a replica away, and the taker is the store that gets it. A replica weighs 1, plus 1
-- for every 64 MiB. The weight of a store is that of its replicas.
describe('balance.replica', function()
  -- Returns as text what balance.replica() proposes for the replica on the first store.
  local function from_first(region, stores) return text(balance.replica(region, stores[1], stores)) end

  it('moves a replica if the giver is still no lighter than the taker afterwards', function()
    local region, stores = cluster.one({ 'a', 'b', 'c', 'd' })
    region.bytes = 0 -- it weighs 1
    stores[1].weight, stores[4].weight = 7, 5
    assert.equal('move 1 -> 4', from_first(region, stores))
    stores[1].weight = 6.9
    assert.equal('it is too heavy for the difference', from_first(region, stores))
    region.bytes, stores[1].weight = 64 * 1024 * 1024, 7 -- it weighs 2
    assert.equal('it is too heavy for the difference', from_first(region, stores))
  end)

  it('does nothing for regions that were not reported', function()
    local region, stores = cluster.one({ 'a', 'b', 'c', 'd' })
    -- `unsure` is the number of regions whose leader is not known. It is a margin of error: after the move, the
    -- giver's weight (8) must exceed the taker's (6) by at least this number.
    region.bytes, stores[1].weight, stores[4].weight, stores.unsure = 0, 9, 5, 2
    assert.equal('move 1 -> 4', from_first(region, stores))
    stores.unsure = 3
    assert.equal('it is too heavy for the difference', from_first(region, stores))
  end)

  it('never moves a replica into a zone that has one already', function()
    local region, stores = cluster.one({ 'a', 'b', 'c', 'c' })
    stores[1].weight = 100
    assert.equal('it would share a zone or a host', from_first(region, stores))
    assert.equal('it is too heavy for the difference', text(balance.replica(region, stores[3], stores)))
    stores[3].weight = 100
    assert.equal('move 3 -> 4', text(balance.replica(region, stores[3], stores)))
  end)

  it('does not move regions that lack a replica or are moving', function()
    local region, stores = cluster.one({ 'a', 'b', 'c', 'd' })
    stores[1].weight = 100
    region.peers[2].alive = false
    assert.equal('it is not whole', from_first(region, stores))
    region.peers[2].alive, region.peers[2].learner = true, true
    assert.equal('it is not whole', from_first(region, stores))
    region.busy = true
    assert.equal('a step is under way', from_first(region, stores))
  end)
end)

describe('balance.spread', function()
  it('moves one of two replicas in a zone to a zone without one', function()
    local region, stores = cluster.one({ 'a', 'b', 'b', 'c' })
    assert.equal('move 2 -> 4', text(balance.spread(region, stores)))
  end)

  it('does nothing if no store is better', function()
    assert.equal('it would share as much on any other store', text(balance.spread(cluster.one({ 'a', 'b', 'b', 'b' }))))
    assert.equal('it would share as much on any other store', text(balance.spread(cluster.one({ 'a', 'b', 'c', 'd' }))))
  end)
end)

describe('balance.leader', function()
  it('transfers leadership if the giver still leads no less than the taker afterwards', function()
    local region, stores = cluster.one({ 'a', 'b', 'c' })
    region.id, region.reads_per_s = u64(2), 0 -- not region 1, whose leader is never moved
    -- `lead`: the weight of the regions that a store leads. A region without load weighs 1.
    stores[1].lead, stores[2].lead, stores[3].lead = 7, 5, 6
    assert.equal('transfer_leader nil -> 2', text(balance.leader(region, stores[1], stores)))
    region.reads_per_s = 1 -- now the region weighs more than 1
    assert.equal('it is too busy for the difference', text(balance.leader(region, stores[1], stores)))
  end)

  it('chooses no store that may have just failed', function()
    local region, stores = cluster.one({ 'a', 'b', 'c' })
    region.id, region.reads_per_s = u64(2), 0
    stores[1].lead, stores[2].lead, stores[3].lead, stores[2].late = 7, 0, 5, true
    assert.equal('the heartbeat of the store that leads least is overdue', text(balance.leader(region, stores[1], stores)))
  end)

  it('does not move the leader of region 1, which is the PD leader', function()
    local region, stores = cluster.one({ 'a', 'b', 'c' })
    stores[1].lead = 100
    assert.equal('the leader of region 1 is the PD leader, and stays', text(balance.leader(region, stores[1], stores)))
  end)
end)

describe('balance.next_replica', function()
  it('considers no more than regions_per_pass regions, however many stores have too much', function()
    local stores, tried, regions_requested = { unsure = 0, params = { traffic_max = 4 } }, {}, 0
    -- stores 1 to 300 are overloaded
    for i = 1, 400 do stores[i] = { id = u64(i), weight = i > 300 and 1 or 100, traffic = 0, online = true } end
    local view = {
      regions = function(_, filter)
        tried[tostring(filter.on)], regions_requested = true, regions_requested + filter.limit
        return function() end -- no region of this store can move
      end,
    }
    for _ = 1, 200 do
      regions_requested = 0
      balance.next_replica(view, stores, { tolerance = 0.05, regions_per_pass = 32 }, function() return false end)
      assert.equal(32, regions_requested)
    end
    -- over the 200 calls, every overloaded store was tried
    for i = 1, 300 do assert.is_true(tried[tostring(u64(i))], i) end
  end)

  it('continues in a plan where it has ended, unless the caller holds other regions back', function()
    local c = cluster.new({ 'a', 'b', 'c', 'a' }, 30)
    local view, taken, asked = c:view(), {}, 0
    local stores, params = placement.stores(view, values_of(placement.params)), values_of(balance.params)
    params.regions_per_pass = 90
    local function is_taken(region)
      asked = asked + 1
      return taken[region.id]
    end
    for _ = 1, 20 do taken[balance.next_replica(view, stores, params, is_taken).id] = true end
    assert.is_true(asked <= 3 * 30 + 40, asked) -- each replica once, and a region that was found once more
    assert.is_true(taken[balance.next_replica(view, stores, params, function(region) return not taken[region.id] end).id])
  end)
end)
