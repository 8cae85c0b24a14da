local cluster = require 'spec.cluster'
local move = require 'move'
local values_of = require 'lib.values'

describe('move.step', function()
  local params = values_of(move.params)

  -- Returns the next step as text, such as "swap 1 -> 4", or the reason to wait. Also returns the proposal itself.
  -- `waited_ms`: time since the last step. `silent_ms`: for how long the new replica has not answered the leader;
  -- nil: not known.
  local function step(region, stores, waited_ms, silent_ms)
    local proposal, why = move.step(region, stores, params, waited_ms or 0, silent_ms)
    return proposal and ('%s %s -> %s'):format(proposal.kind, tostring(proposal.from), tostring(proposal.to)) or why, proposal
  end

  -- Returns a region whose replica is moving from store `from` to store `to`, and all stores. `on`: the stores with its
  -- replicas, the leader first. `learners`: which of these replicas are learners, as indices of `on`.
  local function moving(from, to, on, learners)
    local region, stores = cluster.one({ 'a', 'b', 'c', 'd' }, on)
    region.from, region.to = from and u64(from), to and u64(to)
    for _, index in ipairs(learners or {}) do region.peers[index].learner = true end
    return region, stores
  end

  it('moves a replica from store 2 to 4 in steps: add, swap, remove', function()
    assert.equal('add nil -> 4', step(moving(2, 4, { 1, 2, 3 })))
    assert.equal('swap 2 -> 4', step(moving(2, 4, { 1, 2, 3, 4 }, { 4 })))
    assert.equal('remove 2 -> nil', step(moving(2, 4, { 1, 2, 3, 4 }, { 2 })))
    assert.equal('cancel nil -> nil', step(moving(2, 4, { 1, 3, 4 })))
  end)

  it('waits until the new replica has caught up', function()
    local region, stores = moving(2, 4, { 1, 2, 3, 4 }, { 4 })
    region.peers[4].behind = 1001
    assert.equal('store 4 lacks 1001 entries', step(region, stores))
    region.peers[4].behind = 1000
    assert.equal('swap 2 -> 4', step(region, stores))
    region.peers[4].alive = false
    assert.equal('the leader receives nothing from store 4', step(region, stores))
  end)

  it('transfers leadership before the leader\'s replica is removed', function()
    local region, stores = moving(1, 4, { 1, 2, 3, 4 }, { 4 })
    stores[2].lead = 9 -- store 2 leads many regions, so store 3 is chosen
    assert.equal('transfer_leader nil -> 3', step(region, stores))
  end)

  it('moves the only replica: both are voters until the new one leads', function()
    assert.equal('add nil -> 2', step(moving(1, 2, { 1 })))
    assert.equal('swap nil -> 2', step(moving(1, 2, { 1, 2 }, { 2 })))
    assert.equal('transfer_leader nil -> 2', step(moving(1, 2, { 1, 2 })))
    local region, stores = moving(1, 2, { 1, 2 })
    region.leader, region.peers[1].leader, region.peers[2].leader = u64(2), false, true
    assert.equal('swap 1 -> nil', step(region, stores))
    region.peers[1].learner = true
    assert.equal('remove 1 -> nil', step(region, stores))
  end)

  it('adds a replica, or removes one', function()
    assert.equal('add nil -> 4', step(moving(nil, 4, { 1, 2, 3 })))
    assert.equal('swap nil -> 4', step(moving(nil, 4, { 1, 2, 3, 4 }, { 4 })))
    assert.equal('swap 2 -> nil', step(moving(2, nil, { 1, 2, 3 })))
    assert.equal('remove 2 -> nil', step(moving(2, nil, { 1, 2, 3 }, { 2 })))
  end)

  it('removes no voter while too few of the others are alive', function()
    local region, stores = moving(2, nil, { 1, 2, 3 })
    region.peers[3].alive = false
    assert.equal('too few of the others are alive', step(region, stores))
    region, stores = moving(2, 4, { 1, 2, 3, 4 }, { 4 })
    region.peers[3].alive = false
    assert.equal('swap 2 -> 4', step(region, stores)) -- two of three voters are alive, before the swap and after it
  end)

  it('gives up if the target store drains', function()
    local region, stores = moving(2, 4, { 1, 2, 3, 4 }, { 4 })
    stores[4].closed, stores[4].reopens = 'draining', false
    local text, proposal = step(region, stores)
    assert.equal('cancel nil -> nil', text)
    assert.equal('store 4 is draining', proposal.reason)
    -- A lack of space does not cancel the move: the learner is on store 4 already, and needs little more.
    stores[4].closed, stores[4].room = nil, 0
    assert.equal('swap 2 -> 4', step(region, stores))
  end)

  it('gives up if the target store has no room any more', function()
    local region, stores = moving(2, 4, { 1, 2, 3 })
    stores[4].room = region.bytes
    assert.equal('add nil -> 4', step(region, stores))
    stores[4].room = region.bytes - 1
    local text, proposal = step(region, stores)
    assert.equal('cancel nil -> nil', text)
    assert.equal('store 4 has no room for it any more', proposal.reason)
  end)

  it('gives up a step that is proposed without effect for patience_ms', function()
    local region, stores = moving(2, 4, { 1, 2, 3 })
    assert.equal('add nil -> 4', step(region, stores, params.patience_ms))
    local text, proposal = step(region, stores, params.patience_ms + 1)
    assert.equal('cancel nil -> nil', text)
    assert.equal('no step for 1800 s: store 4 gets a learner first', proposal.reason)
  end)

  it('waits for a store without a recent heartbeat', function()
    local region, stores = moving(2, 4, { 1, 2, 3, 4 }, { 4 })
    -- `closed`: why the store gets no replicas. Its size is unknown until a heartbeat reports it.
    stores[4].closed = 'of unknown size'
    assert.equal('store 4 is of unknown size', step(region, stores))
    assert.equal('cancel nil -> nil', step(region, stores, params.patience_ms + 1))
  end)

  it('gives up if the new replica does not answer the leader for unreachable_ms', function()
    local region, stores = moving(2, 4, { 1, 2, 3, 4 }, { 4 })
    region.peers[4].alive = false
    assert.equal('the leader receives nothing from store 4', step(region, stores, 60000, params.unreachable_ms - 1))
    local text, proposal = step(region, stores, 60000, params.unreachable_ms)
    assert.equal('cancel nil -> nil', text)
    assert.equal('store 4 has not answered the leader for 60 s', proposal.reason)
  end)

  it('needs only patience_ms if the caller does not know for how long the new replica is silent', function()
    local region, stores = moving(2, 4, { 1, 2, 3, 4 }, { 4 })
    region.peers[4].alive = false
    local proposal, why = move.step(region, stores, { patience_ms = 1000 }, 0)
    assert.is_nil(proposal)
    assert.equal('the leader receives nothing from store 4', why)
  end)

  it('gives up after patience_ms without a step, but not while one is under way', function()
    local region, stores = moving(2, 4, { 1, 2, 3, 4 }, { 4 })
    region.peers[4].alive = false
    assert.equal('the leader receives nothing from store 4', step(region, stores, params.patience_ms))
    local text, proposal = step(region, stores, params.patience_ms + 1)
    assert.equal('cancel nil -> nil', text)
    assert.equal('no step for 1800 s: the leader receives nothing from store 4', proposal.reason)
    region.busy = true
    assert.equal('a step is under way', step(region, stores, params.patience_ms + 1))
  end)
end)
