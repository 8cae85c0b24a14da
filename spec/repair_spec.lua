local cluster = require 'spec.cluster'
local repair = require 'repair'
local placement = require 'placement'
local values_of = require 'lib.values'

-- Returns the proposal as text, such as "move 3 -> 4". If there is none, returns `why`.
local function text(proposal, why)
  return proposal and ('%s %s -> %s'):format(proposal.kind, tostring(proposal.from), tostring(proposal.to)) or why
end

describe('repair.decide', function()
  local params = values_of(repair.params)
  -- `silent` (optional): the replicas that are lost although their stores are up, as peer id -> reason
  local function decide(region, stores, silent) return text(repair.decide(region, stores, params, silent)) end

  it('does nothing if a region has the configured replicas', function()
    assert.equal('it is whole', decide(cluster.one({ 'a', 'b', 'c', 'd' })))
  end)

  it('adds a replica, and only one at a time', function()
    assert.equal('move nil -> 2', decide(cluster.one({ 'a', 'b', 'c' }, { 1 })))
    assert.equal('move nil -> 3', decide(cluster.one({ 'a', 'b', 'c' }, { 1, 2 })))
  end)

  it('replaces lost replicas, those on dead stores first', function()
    local region, stores = cluster.one({ 'a', 'b', 'c', 'd', 'e' })
    stores[2].lost = 'draining'
    assert.equal('move 2 -> 4', decide(region, stores))
    stores[3].lost, region.peers[3].alive = 'down for 999 s', false
    assert.equal('move 3 -> 4', decide(region, stores))
    local proposal = repair.decide(region, stores, params)
    assert.equal('1 of 3 replicas: store 3 is down for 999 s; store 4 is the lightest that spreads it', proposal.reason)
  end)

  it('limits the replicas that leave a draining store at a time', function()
    local region, stores = cluster.one({ 'a', 'b', 'c', 'd' })
    stores[2].lost, stores[2].traffic = 'draining', 4 -- 4 replicas are moving: traffic_max
    assert.equal('2 of 3 replicas: store 2 is draining, and has enough replicas moving', decide(region, stores))
    stores[2].online = false -- store 2 is down: other stores send the copies, so its limit does not count
    assert.equal('move 2 -> 4', decide(region, stores))
  end)

  it('does not replace replicas of a store that is down for a short time', function()
    local region, stores = cluster.one({ 'a', 'b', 'c', 'd' })
    region.peers[3].alive, stores[3].online, stores[3].closed = false, false, 'down'
    assert.equal('it is whole', decide(region, stores))
  end)

  it('replaces a lost replica although its store is up', function()
    local region, stores = cluster.one({ 'a', 'b', 'c', 'd' })
    region.peers[2].alive = false
    assert.equal('move 2 -> 4', decide(region, stores, { [tostring(region.peers[2].id)] = 'silent for 300 s' }))
  end)

  it('keeps lost replicas while no store can have new ones', function()
    local region, stores = cluster.one({ 'a', 'b', 'c' })
    stores[3].lost, stores[3].closed, region.peers[3].alive = 'down for 999 s', 'down', false
    assert.equal('2 of 3 replicas: store 3 is down for 999 s; no store for it: 3 have it', decide(region, stores))
  end)

  it('continues with an existing learner', function()
    local region, stores = cluster.one({ 'a', 'b', 'c', 'd' }, { 1, 2, 4 })
    region.peers[3].learner = true
    assert.equal('move nil -> 4', decide(region, stores))
    region.peers[3].alive = false
    assert.equal('move nil -> 3', decide(region, stores))
  end)

  it('removes surplus replicas: dead ones, then those that share a zone, then the heaviest; the leader last', function()
    local region, stores = cluster.one({ 'a', 'b', 'c', 'b' }, { 1, 2, 3, 4 })
    stores[4].weight = stores[2].weight + 1
    assert.equal('move 4 -> nil', decide(region, stores))
    region.peers[3].alive = false
    assert.equal('move 3 -> nil', decide(region, stores))
    region, stores = cluster.one({ 'a', 'b', 'c', 'd' }, { 1, 2, 3, 4 })
    stores[1].weight, stores[3].weight = 100, 50
    assert.equal('move 3 -> nil', decide(region, stores))
  end)

  it('removes a learner without a directive', function()
    local region, stores = cluster.one({ 'a', 'b', 'c', 'd' }, { 1, 2, 3, 4 })
    region.peers[4].learner = true
    assert.equal('move 4 -> nil', decide(region, stores))
  end)

  it('proposes nothing without a majority', function()
    local region, stores = cluster.one({ 'a', 'b', 'c', 'd' })
    region.peers[2].alive, region.peers[3].alive = false, false
    stores[2].lost, stores[3].lost = 'down for 999 s', 'down for 999 s'
    assert.equal('only 1 of 3 voters are alive: no change can be decided', decide(region, stores))
    region.leader = nil
    assert.equal('its leader does not report', decide(region, stores))
    region.peers = {}
    assert.equal('it has not been reported yet', decide(region, stores))
  end)

  it('waits while a step is under way', function()
    local region, stores = cluster.one({ 'a', 'b', 'c' }, { 1 })
    region.busy = true
    assert.equal('a step is under way', decide(region, stores))
  end)
end)

describe('repair.listen', function()
  it('marks a replica as lost if it is unreachable for max_down_ms', function()
    local c = cluster.new({ 'a', 'b', 'c' }, 1)
    local params, since, lost = { regions_per_pass = 10 }, {}, nil
    -- Runs repair.listen() at the time `now`. `silent`: true if the second replica is unreachable. Returns why this
    -- replica is lost; nil: it is not.
    local function listen(now, silent)
      local view = c:view()
      local region = view:regions()()
      region.peers[2].alive, view.now = not silent, now
      lost, since = repair.listen(view, placement.stores(view, values_of(placement.params)), params, since)
      return lost[tostring(region.peers[2].id)]
    end
    assert.is_nil(listen(0, true))
    assert.is_nil(listen(299999, true))
    assert.equal('silent for 300 s', listen(300000, true))
    assert.is_nil(listen(300001, false)) -- the replica has answered, so the 300 s begin anew
    assert.is_nil(listen(300002, true))
    assert.is_nil(listen(600001, true))
    assert.equal('silent for 300 s', listen(600002, true))
  end)
end)

describe('repair.hand_over', function()
  it('chooses another leader', function()
    local region, stores = cluster.one({ 'a', 'b', 'c' })
    stores[1].lost, stores[2].lead = 'draining', 5
    assert.equal('transfer_leader nil -> 3', text(repair.hand_over(region, stores)))
    stores[2].lost, stores[3].lost = 'draining', 'draining'
    assert.equal('no other replica can lead it', text(repair.hand_over(region, stores)))
  end)
end)
