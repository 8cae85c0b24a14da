-- A small cluster for specs of policies: stores, regions and a clock. It carries out each proposal at once, and then
-- checks the invariants (cluster:check). A proposal that the placement driver would refuse fails the spec.
--
--   local c = cluster.new({ 'a', 'b', 'c' }, 30)      -- stores 1, 2 and 3 in zones a, b and c; 30 regions on them
--   c:add('a')                                        -- store 4, in zone a
--   c:kill(1); c:drain(2); c:run(100)                 -- 100 plans, one every 5 s

local pd = require 'pd'
local placement = require 'placement'
local values_of = require 'lib.values'
local reference = require 'spec.view'

local cluster = {}
cluster.__index = cluster

-- the time between two plans, and the time without a heartbeat after which a store is 'down'
local PLAN_INTERVAL_MS, DOWN_MS = 5000, 10000

-- ---- Stores and regions ----

function cluster:add(zone, capacity)
  local number = #self.stores + 1
  local store = { id = u64(number), zone = zone, host = zone .. number, capacity = capacity or 1e12, state = 'up', alive = true }
  self.stores[#self.stores + 1] = store
  self.by_id[store.id] = store
  return store
end

-- Returns a new replica on a store. A learner lacks 5000 log entries at first (`behind`).
local function new_peer(self, store, learner)
  self.last_peer = self.last_peer + 1
  return { id = u64(self.last_peer), store = store, learner = learner, behind = learner and 5000 or 0 }
end

-- Adds a region with the range [first, last) and a replica on each of `stores`, which are ids. Keys are numbers here.
-- The fields region.from and region.to are not keys. They are set while the region has a directive (an accepted move of
-- a replica), and are the ids of its source store and its target store.
local function new_region(self, first, last, stores)
  self.last_region = self.last_region + 1
  local region = { id = u64(self.last_region), first = first, last = last, bytes = 1e7, ops = 10, conf_ver = 1,
    version = 1, born = self.now, peers = {}, leader = stores[1], moves = 0 }
  for i, store in ipairs(stores) do region.peers[i] = new_peer(self, store) end
  self.regions[#self.regions + 1] = region
  return region
end

-- Returns a new cluster. `zones`: the zone of each store. `regions`: the number of regions; region i begins at the key
-- i * 1000. `on`: the indices of the stores that have a replica of each region, by default 1, 2 and 3; the first of
-- them leads. `policy`: by default lua/pd.lua.
function cluster.new(zones, regions, on, policy)
  local self = setmetatable({ stores = {}, by_id = {}, regions = {}, last_peer = 0, now = 1e12, plans = 0, moves = 0, last_region = 0,
    namespaces = {}, splits = 0, merges = 0, session_began = 1e12, last_plan = 1e12 }, cluster)
  for _, zone in ipairs(zones) do self:add(zone) end
  for i = 1, regions do
    local stores = {}
    for k, index in ipairs(on or { 1, 2, 3 }) do stores[k] = self.stores[index].id end
    new_region(self, i * 1000, (i + 1) * 1000, stores)
  end
  self.policy = policy or pd
  self.params, self.state = values_of(self.policy.params), self.policy.init()
  return self
end

function cluster:kill(index) self.stores[index].alive, self.stores[index].died = false, self.now end
function cluster:start(index) self.stores[index].alive = true end
function cluster:drain(index) self.stores[index].state = 'draining' end

-- ---- Views ----

-- Returns the region's replica on the store with this id, and its index in region.peers; nil if there is none.
local function peer_on(region, store)
  for i, peer in ipairs(region.peers) do
    if peer.store == store then return peer, i end
  end
end

-- A replica can be `silent`: it is unreachable although its store is up.
local function is_alive(self, peer) return self.by_id[peer.store].alive and not peer.silent end

-- Returns how many voters of the region are alive, and how many it has.
function cluster:voters(region)
  local alive, all = 0, 0
  for _, peer in ipairs(region.peers) do
    if not peer.learner then all = all + 1 end
    if not peer.learner and is_alive(self, peer) then alive = alive + 1 end
  end
  return alive, all
end

local function key_of(number) return ('%09d'):format(number) end

local function heartbeat_age_ms(self, store) return store.alive and 500 or self.now - store.died end

-- Sets the number of replicas for the namespace whose first key is `first`.
function cluster:set_replicas(first, replicas)
  self.namespaces[#self.namespaces + 1] = { first = first, replicas = replicas }
  table.sort(self.namespaces, function(a, b) return a.first < b.first end)
end

-- Returns how many voters the region should have: the greatest number of replicas that a namespace in it has. Also
-- returns the first key inside the region at which the number of replicas changes, or nil.
function cluster:wanted(region)
  -- numbers of replicas: at the region's first key (3 by default), and the greatest of the namespaces that begin inside
  local at_start, most_inside, change = 3, 0, nil
  for _, namespace in ipairs(self.namespaces) do
    if namespace.first <= region.first then
      at_start = namespace.replicas
    elseif namespace.first < region.last then
      most_inside = math.max(most_inside, namespace.replicas)
      change = change or namespace.replicas ~= at_start and namespace.first or nil
    end
  end
  return math.max(at_start, most_inside), change
end

-- Returns the region as policies see it.
local function show_region(self, region)
  local replicas, change = self:wanted(region)
  local shown = { id = region.id, bytes = region.bytes, keys = region.bytes / 100,
    reads_per_s = region.ops, writes_per_s = 0, conf_ver = region.conf_ver,
    version = region.version, leader = not region.unreported and region.leader or nil,
    from = region.from, to = region.to, busy = false, samples = {}, peers = {},
    replicas = replicas, split_key = change and key_of(change), measured = region.measured or false, age_ms = self.now - region.born,
    reported_ms = heartbeat_age_ms(self, self.by_id[region.leader]), cooldown_ms = region.cooldown_ms or 0,
    start_key = key_of(region.first), end_key = key_of(region.last),
    middle_key = key_of(math.floor((region.first + region.last) / 2)) }
  for i, peer in ipairs(region.peers) do
    shown.peers[i] = { id = peer.id, store = peer.store, learner = peer.learner or false, behind = peer.behind,
      leader = peer.store == region.leader, alive = is_alive(self, peer) }
  end
  return shown
end

-- Returns the store as policies see it.
local function show_store(self, store, regions)
  local heartbeat_age = heartbeat_age_ms(self, store)
  local expected = reference.expected(regions, store.id)
  local state = store.state == 'up' and heartbeat_age >= DOWN_MS and 'down' or store.state
  return { id = store.id, labels = { zone = store.zone, host = store.host }, capacity_bytes = store.capacity, state = state,
    available_bytes = store.capacity - expected.bytes, last_heartbeat_ms = heartbeat_age, incoming = 0, outgoing = 0,
    expected = expected }
end

-- Returns an iterator over a list.
local function each(list)
  local i = 0
  return function()
    i = i + 1
    return list[i]
  end
end

-- Returns the view of the cluster that a policy receives.
function cluster:view()
  local regions, stores, offset = {}, {}, self.plans % math.max(1, #self.regions)
  for i, region in ipairs(self.regions) do regions[i] = show_region(self, region) end
  table.sort(regions, function(a, b) return a.start_key < b.start_key end)
  for i, region in ipairs(regions) do region.next = regions[i + 1] and regions[i + 1].id end
  for i, store in ipairs(self.stores) do stores[i] = show_store(self, store, regions) end
  -- counts for each store the replicas that are moving to it and from it; a new replica is incoming until it is a voter
  for _, region in ipairs(regions) do
    local to = region.to and self.by_id[region.to] and peer_on(region, region.to)
    for _, store in ipairs(stores) do
      if store.id == region.to and (not to or to.learner) then store.incoming = store.incoming + 1 end
      if store.id == region.from then store.outgoing = store.outgoing + 1 end
    end
  end
  return {
    now = self.now, session_ms = self.now - self.session_began, decision_id = u64(self.plans),
    store_count = #stores, region_count = #regions,
    stores = function() return each(stores) end,
    regions = function(_, filter)
      filter = filter or {}
      -- All regions. With `sampled` (formerly `drawn`) the list is rotated: it begins at another region in each plan.
      local ordered = {}
      for i = 1, #regions do
        ordered[i] = regions[(filter.sampled or filter.drawn) and (i + offset - 1) % #regions + 1 or i]
      end
      return each(reference.regions(ordered, stores, filter))
    end,
    region = function(_, id)
      for _, region in ipairs(regions) do
        if region.id == id then return region end
      end
    end,
  }
end

-- ---- Carrying out proposals ----

-- Each function carries out one kind of proposal. It raises an error if the placement driver would refuse the proposal.
local carry_out = {}

-- The part from proposal.key on becomes a new region on the same stores.
function carry_out.split(self, region, proposal)
  local cut, stores = tonumber(proposal.key), {}
  assert(cut > region.first and cut < region.last, 'the key is outside of the region')
  assert(not region.from and not region.to, 'it is being moved')
  for i, peer in ipairs(region.peers) do stores[i] = peer.store end
  local right = new_region(self, cut, region.last, stores)
  right.bytes, right.ops, right.leader = region.bytes / 2, region.ops / 2, region.leader
  region.bytes, region.ops, region.last, region.born, region.version = region.bytes / 2, region.ops / 2, cut, self.now, region.version + 1
  region.measured, self.splits = false, self.splits + 1
end

-- The region takes over the range and the data of its right neighbour.
function carry_out.merge(self, region)
  for i, right in ipairs(self.regions) do
    if right.first == region.last then
      assert(not region.from and not region.to and not right.from and not right.to, 'one of them is being moved')
      assert(region.leader == right.leader and #region.peers == #right.peers, 'they are led by two, or have other replicas')
      for _, peer in ipairs(region.peers) do
        assert(peer_on(right, peer.store) and is_alive(self, peer) and not peer.learner, 'not on the same stores, or one is away')
      end
      table.remove(self.regions, i)
      region.last, region.bytes, region.ops = right.last, region.bytes + right.bytes, region.ops + right.ops
      region.version, region.measured, self.merges = math.max(region.version, right.version) + 1, false, self.merges + 1
      return
    end
  end
  error('nothing is after it')
end

-- Only records the move as the region's directive. Later proposals carry out its steps: add, swap, remove.
function carry_out.move(self, region, proposal)
  assert(not region.from and not region.to, 'it has a directive already')
  assert(not proposal.from or peer_on(region, proposal.from), 'there is no replica to move')
  local there = proposal.to and peer_on(region, proposal.to)
  assert(not there or there.learner, 'there is one already')
  region.from, region.to = proposal.from, proposal.to
  self.moves, region.moves = self.moves + 1, region.moves + 1
end

function carry_out.cancel(_, region) region.from, region.to = nil, nil end

function carry_out.transfer_leader(self, region, proposal)
  local peer = assert(peer_on(region, proposal.to), 'nobody there')
  assert(not peer.learner and is_alive(self, peer) and region.leader ~= peer.store, 'that one cannot take over')
  region.leader = peer.store
end

-- Adds a learner on the target store of the directive.
function carry_out.add(self, region, proposal)
  assert(region.to == proposal.to and not peer_on(region, proposal.to), 'not what the directive says')
  local store = self.by_id[proposal.to]
  assert(store.alive or self.now - store.died < DOWN_MS, 'that store is known to be dead')
  region.peers[#region.peers + 1] = new_peer(self, proposal.to, --[[ learner ]] true)
end

-- Makes the old replica a learner, and the new one a voter.
function carry_out.swap(_, region, proposal)
  local from, to = proposal.from and peer_on(region, proposal.from), proposal.to and peer_on(region, proposal.to)
  assert(from or to, 'nobody to swap')
  assert(not from or not from.learner and region.leader ~= from.store, 'it leads, or has no vote')
  assert(not to or to.learner and to.behind < 1000, 'it votes already, or is too far behind')
  if from then from.learner = true end
  if to then to.learner = false end
end

-- Removes the old replica, which is a learner by now.
function carry_out.remove(_, region, proposal)
  local peer, at = peer_on(region, proposal.from)
  assert(peer.learner, 'it still votes')
  table.remove(region.peers, at)
end

-- Checks the invariants after a proposal was carried out. `alive_before`: how many live voters the region had before.
-- If `distinct_zones` is set, no two voters of a region may share a zone.
function cluster:check(region, alive_before)
  local alive, all = self:voters(region)
  assert(alive >= math.min(alive_before, (self:wanted(region))), 'fewer live voters than before')
  assert(alive * 2 > all, 'the region has lost its majority')
  local stores, zones = {}, {}
  for _, peer in ipairs(region.peers) do
    local zone = self.by_id[peer.store].zone
    assert(not stores[peer.store], 'two replicas on one store')
    assert(not self.distinct_zones or peer.learner or not zones[zone], 'two replicas in one zone')
    stores[peer.store], zones[zone] = true, zones[zone] or not peer.learner
  end
end

-- Returns true if the directive of the region is done: the new replica votes, and the old one is gone.
local function is_done(region)
  local to = region.to and peer_on(region, region.to)
  return (not region.to or to and not to.learner) and not (region.from and peer_on(region, region.from))
end

function cluster:region(id)
  for _, region in ipairs(self.regions) do
    if region.id == id then return region end
  end
end

-- Carries out a proposal and checks the invariants.
function cluster:apply(proposal)
  local region = self:region(proposal.region.id)
  local alive_before = self:voters(region)
  assert(#proposal.reason > 0 and #proposal.reason < 240, 'a reason')
  local ok, why = pcall(carry_out[proposal.kind], self, region, proposal)
  if ok and proposal.kind ~= 'move' then ok, why = pcall(self.check, self, region, alive_before) end
  if not ok then
    error(('%s of region %s, %s -> %s (%s): %s'):format(proposal.kind, tostring(region.id), tostring(proposal.from),
      tostring(proposal.to), proposal.reason, why), 0)
  end
  if proposal.kind == 'add' or proposal.kind == 'swap' or proposal.kind == 'remove' then region.conf_ver = region.conf_ver + 1 end
  if (region.from or region.to) and is_done(region) then region.from, region.to = nil, nil end
end

-- Does for a region what happens between two plans: its size is measured, its replicas catch up, and if its leader is
-- dead, a live majority elects another one.
local function advance(self, region)
  region.measured = true
  local alive, all = self:voters(region)
  for _, peer in ipairs(region.peers) do
    local reachable = is_alive(self, peer)
    if reachable then peer.behind = math.floor(peer.behind / 10) end
    if reachable and not peer.learner and alive * 2 > all and not self.by_id[region.leader].alive then
      region.leader = peer.store
    end
  end
end

-- Makes one plan and carries out its proposals. Returns the proposals and the notes.
function cluster:round()
  self.now, self.plans = self.now + PLAN_INTERVAL_MS, self.plans + 1
  -- If a spec has advanced `now` itself, the gap stands for a time in which another store was the PD leader. So this
  -- store's session as the PD leader begins anew.
  if self.now - self.last_plan > PLAN_INTERVAL_MS then self.session_began = self.now end
  self.last_plan = self.now
  for _, region in ipairs(self.regions) do advance(self, region) end
  local proposals, notes = self.policy.plan(self:view(), self.params, self.state)
  for _, proposal in ipairs(proposals) do self:apply(proposal) end
  return proposals, notes
end

function cluster:run(rounds)
  for _ = 1, rounds do self:round() end
end

-- Makes plans until `quiet` plans in a row propose nothing. By default these are 70, which outlast the cooldown of a
-- moved region. Returns the number of plans before them. Fails after `max` plans.
function cluster:settle(max, quiet)
  local quiet_rounds, rounds = 0, 0
  while quiet_rounds < (quiet or 70) do
    quiet_rounds, rounds = #self:round() == 0 and quiet_rounds + 1 or 0, rounds + 1
    assert(rounds < max, 'the policy does not stop making proposals')
  end
  return rounds - quiet_rounds
end

-- Returns how many replicas a store has, and how many regions it leads.
function cluster:count(index)
  local replicas, leaders = 0, 0
  for _, region in ipairs(self.regions) do
    if peer_on(region, self.stores[index].id) then replicas = replicas + 1 end
    if region.leader == self.stores[index].id then leaders = leaders + 1 end
  end
  return replicas, leaders
end

-- Creates a cluster with one region; `zones` and `on` are as for cluster.new(). Returns the region as policies see it,
-- and the stores as placement.stores() returns them.
function cluster.one(zones, on)
  local view = cluster.new(zones, 1, on):view()
  return view:regions()(), placement.stores(view, values_of(placement.params))
end

return cluster
