local cluster = require 'spec.cluster'
local placement = require 'placement'
local values_of = require 'lib.values'

local function id_of(store) return store and tostring(store.id) end

describe('placement.stores', function()
  local params = values_of(placement.params)

  -- Returns what placement.stores() returns for a single store. `fields` replace those of a healthy store.
  local function evaluate(fields)
    local store = { id = u64(1), state = 'up', last_heartbeat_ms = 0, labels = {}, capacity_bytes = 100, available_bytes = 100,
      incoming = 0, outgoing = 0, expected = { regions = 0, leaders = 0, bytes = 0, ops_per_s = 0 } }
    for name, value in pairs(fields) do store[name] = value end
    local not_yet_returned = { store }
    local function stores()
      return function() return table.remove(not_yet_returned) end
    end
    return placement.stores({ region_count = 0, stores = stores }, params)[1]
  end

  it('does not wait for a store that is down if a newer one runs at its address', function()
    local function why_lost(state, successor_id, address)
      local all = {}
      for i, fields in ipairs { { u64(2), state, 'db1:7700' }, { u64(successor_id), 'up', address } } do
        all[i] = { id = fields[1], state = fields[2], address = fields[3], last_heartbeat_ms = 0, labels = {},
          capacity_bytes = 100, available_bytes = 100, incoming = 0, outgoing = 0,
          expected = { regions = 0, leaders = 0, bytes = 0, ops_per_s = 0 } }
      end
      local function stores()
        local i = 0
        return function() i = i + 1; return all[i] end
      end
      return placement.stores({ region_count = 0, stores = stores }, params)[1].lost
    end
    assert.equal('replaced by store 4', why_lost('down', 4, 'db1:7700'))
    assert.is_nil(why_lost('up', 4, 'db1:7700'))
    assert.is_nil(why_lost('down', 1, 'db1:7700'))
    assert.is_nil(why_lost('down', 4, 'db2:7700'))
  end)

  it('keeps `heard` as an alias of `online`', function()
    assert.is_true(evaluate({}).heard)
    assert.is_false(evaluate({ last_heartbeat_ms = params.silent_ms }).heard)
  end)

  it('marks a store as lost if it drains, was removed, or is down for max_down_ms', function()
    assert.is_nil(evaluate({}).lost)
    assert.equal('draining', evaluate({ state = 'draining' }).lost)
    assert.equal('removed', evaluate({ state = 'removed' }).lost)
    assert.is_nil(evaluate({ state = 'down', last_heartbeat_ms = 299999 }).lost)
    assert.equal('down for 300 s', evaluate({ state = 'down', last_heartbeat_ms = 300000 }).lost)
  end)

  it('closes a store that is not up, has no recent heartbeat, or has an unknown size', function()
    -- `closed`: why the store gets no new replicas; nil if it may get some
    assert.is_nil(evaluate({}).closed)
    assert.equal('down', evaluate({ state = 'down' }).closed)
    assert.is_nil(evaluate({ last_heartbeat_ms = 9999 }).closed)
    assert.equal('silent', evaluate({ last_heartbeat_ms = 10000 }).closed)
    assert.equal('of unknown size', evaluate({ capacity_bytes = 0, available_bytes = 0 }).closed)
  end)

  it('expects the first heartbeat of a store only from a new PD leader, and for silent_ms', function()
    local function is_unheard(session_ms, capacity)
      local c = cluster.new({ 'a', 'b', 'c' }, 1)
      c.stores[1].capacity, c.session_began = capacity, c.now - session_ms
      return placement.stores(c:view(), params)[1].unheard
    end
    assert.is_true(is_unheard(params.silent_ms - 1, 0))
    assert.is_false(is_unheard(params.silent_ms, 0))
    assert.is_false(is_unheard(0, 1e12))
  end)

  it('weighs regions and bytes relative to the size of the disk', function()
    local c = cluster.new({ 'a', 'b', 'c' }, 4)
    c.stores[1].capacity = 2e12
    for _, region in ipairs(c.regions) do region.bytes = 64 * 1024 * 1024 end
    local stores = placement.stores(c:view(), params)
    -- Each store has 4 replicas of weight 2: 1 for the replica, 1 for its 64 MiB. Their sum, 8, is divided by the size
    -- of the store's disk (2 TB or 1 TB) relative to the mean size (4/3 TB).
    assert.near(8 / (2 / (4 / 3)), stores[1].weight, 1e-9)
    assert.near(8 / (1 / (4 / 3)), stores[2].weight, 1e-9)
  end)
end)

describe('placement.best', function()
  it('spreads over zones first, then over hosts, then chooses the lightest store', function()
    local region, stores = cluster.one({ 'a', 'b', 'b', 'c', 'c' }, { 1, 2 })
    stores[4].weight, stores[5].weight = 2, 1
    assert.equal('5', id_of(placement.best(stores, region)))
    stores[4].weight = 0
    assert.equal('4', id_of(placement.best(stores, region)))
    stores[4].room, stores[5].room = region.bytes - 1, 0 -- zone c has no room
    local store, _, crowd = placement.best(stores, region)
    assert.equal('3', id_of(store))
    -- `crowd` is 16 for each other replica in the same zone (here one), plus 1 for each on the same host (here none)
    assert.equal(16, crowd)
  end)

  it('tells hosts apart within a zone', function()
    local region, stores = cluster.one({ 'a', 'a', 'a' }, { 1 })
    -- store 2 is the lightest, but on the host of store 1
    stores[2].labels.host, stores[2].weight = stores[1].labels.host, -5
    assert.equal('3', id_of(placement.best(stores, region)))
  end)

  it('does not count the replica that leaves, nor lost ones', function()
    local region, stores = cluster.one({ 'a', 'b', 'c', 'a', 'b' }, { 1, 2, 3 })
    assert.equal('4', id_of(placement.best(stores, region, --[[ leaving ]] u64(1))))
    assert.equal('5', id_of(placement.best(stores, region, --[[ leaving ]] u64(2))))
    stores[1].lost = 'draining'
    assert.equal('4', id_of(placement.best(stores, region, u64(3))))
  end)

  it('waits for a busy store rather than choose a worse one', function()
    local region, stores = cluster.one({ 'a', 'b', 'c', 'c', 'a' }, { 1, 2 })
    stores[3].traffic = 4 -- busy: traffic_max replicas are moving to or from it
    assert.equal('4', id_of(placement.best(stores, region))) -- store 3 would be as good, but it is busy
    stores[4].traffic = 4
    local store, why = placement.best(stores, region)
    assert.is_nil(store)
    assert.equal('store 3 has enough to do', why)
  end)

  it('waits for an unheard store only if that is better than all others', function()
    local region, stores = cluster.one({ 'a', 'b', 'c', 'a', 'c' }, { 1, 2 })
    stores[3].closed, stores[3].unheard = 'of unknown size', true
    assert.equal('5', id_of(placement.best(stores, region)))
    stores[5].closed = 'down'
    local store, why = placement.best(stores, region)
    assert.is_nil(store)
    assert.equal('the new PD leader waits for the first heartbeat of store 3', why)
    stores[3].unheard = false
    assert.equal('4', id_of(placement.best(stores, region)))
  end)

  it('says why no store is suitable', function()
    local region, stores = cluster.one({ 'a', 'b', 'c', 'd', 'e' }, { 1, 2, 3 })
    stores[4].room, stores[5].closed = 0, 'down'
    local store, why = placement.best(stores, region)
    assert.is_nil(store)
    assert.equal('no store for it: 3 have it, 1 full, 1 down', why)
  end)

  it('counts the moves of this plan', function()
    local region, stores = cluster.one({ 'a', 'b', 'c', 'd', 'd' }, { 1, 2, 3 })
    assert.equal('4', id_of(placement.best(stores, region, u64(1))))
    placement.count(stores, region, --[[ from ]] u64(1), --[[ to ]] u64(4))
    assert.equal('5', id_of(placement.best(stores, region, u64(1))))
    assert.equal(1, stores[4].traffic)
    assert.equal(1, stores[1].traffic)
    assert.near(0, stores[1].weight, 1e-9)
  end)
end)

describe('placement.leader', function()
  it('is a live voter that has caught up, on the store that leads least', function()
    local region, stores = cluster.one({ 'a', 'b', 'c' })
    stores[2].lead = 1
    assert.equal('3', id_of(placement.leader(stores, region, --[[ without ]] u64(1))))
    region.peers[3].behind = 1001
    assert.equal('2', id_of(placement.leader(stores, region, u64(1))))
    region.peers[2].learner = true
    assert.is_nil(placement.leader(stores, region, u64(1)))
    region.peers[3].behind = 1000
    assert.equal('3', id_of(placement.leader(stores, region, u64(1))))
    region.peers[3].alive = false
    assert.is_nil(placement.leader(stores, region, u64(1)))
  end)

  it('is found also if a peer is on a store that the cluster has removed', function()
    local region, stores = cluster.one({ 'a', 'b', 'c' })
    stores.by_id[region.peers[3].store] = nil
    assert.equal('2', id_of(placement.leader(stores, region, u64(1))))
  end)

  it('is not chosen while a better store is unheard', function()
    local region, stores = cluster.one({ 'a', 'b', 'c' })
    local function is_on_time(store) return not store.late end
    stores[2].late, stores[2].unheard = true, true
    assert.equal('3', id_of(placement.leader(stores, region, u64(1), is_on_time)))
    stores[3].no_leaders = true
    assert.is_nil(placement.leader(stores, region, u64(1), is_on_time))
    stores[2].unheard = false
    assert.equal('3', id_of(placement.leader(stores, region, u64(1), is_on_time)))
  end)

  it('is not on a draining store', function()
    local region, stores = cluster.one({ 'a', 'b', 'c' })
    stores[2].lost, stores[3].online = 'draining', false
    assert.is_nil(placement.leader(stores, region, u64(1)))
  end)
end)
