-- The filters of view:regions{}, and the field `expected` of stores, in plain Lua. The simulated cluster of the specs
-- uses them (spec/cluster.lua). runtime/script/policy/filter_test.c compares the C code of real nodes with them.
local view = {}

-- Returns true if a list of store ids contains `id`. The ids in the list may be plain numbers.
local function has(list, id)
  for _, each in ipairs(list or {}) do
    if each == id or u64(each) == id then return true end
  end
  return false
end

local function peer_on(region, store)
  for _, peer in ipairs(region.peers) do
    if peer.store == store then return peer end
  end
end

-- A store is lost if its replicas must be replaced. A voter is good if its store is not lost.
-- The two least urgent results of urgency():
--   SURPLUS   the region has enough good voters, but also replicas that should be removed
--   HOPELESS  it has too few good voters, but cannot get more: every store that is not lost has one already
local SURPLUS, HOPELESS = 10, 11

-- Returns how urgently a region needs repair: 1 is the most urgent. Returns nil if the region is healthy or has not
-- been reported yet. `wanted`: how many voters it should have. `lost`: ids of the lost stores. `usable`: number of
-- stores that are not lost.
local function urgency(region, by_id, wanted, lost, usable)
  local good, learners = 0, 0
  for _, peer in ipairs(region.peers) do
    local is_lost = not by_id[peer.store] or has(lost, peer.store)
    if not is_lost and peer.learner then learners = learners + 1 elseif not is_lost then good = good + 1 end
  end
  if #region.peers == 0 or good == wanted and learners == (region.learners or 0) and good + learners == #region.peers then return nil end
  -- in all other cases: the fewer good voters, the more urgent
  return good >= wanted and SURPLUS or good >= usable and HOPELESS or good + 1
end

-- Returns true if a replica is unreachable although its store is up.
local function is_silent(region, by_id)
  for _, peer in ipairs(region.peers) do
    if not peer.alive and by_id[peer.store] and by_id[peer.store].state == 'up' then return true end
  end
  return false
end

-- Returns true if the region can carry out a change: the leader's store sends heartbeats, and most voters are alive.
local function has_quorum(region, by_id)
  local leader, voters, alive = by_id[region.leader], 0, 0
  for _, peer in ipairs(region.peers) do
    if not peer.learner then voters = voters + 1 end
    if not peer.learner and (peer.alive or peer.leader) then alive = alive + 1 end
  end
  local leader_is_up = leader ~= nil and leader.last_heartbeat_ms < 10000 -- the age of the heartbeat
  return leader_is_up and (voters == 0 or alive * 2 > voters)
end

-- Returns true if two voters are on stores with the same value of this label. Stores in `lost` do not count.
local function is_crowded(region, by_id, label, lost)
  local seen = {}
  for _, peer in ipairs(region.peers) do
    local store = by_id[peer.store]
    local value = store and not peer.learner and not has(lost, peer.store) and store.labels[label]
    if value and seen[value] then return true end
    if value then seen[value] = true end
  end
  return false
end

-- Returns true if the region fulfils all conditions of the filter, except `unhealthy` and the limits.
local function matches(region, by_id, filter)
  return (not filter.store or region.leader == u64(filter.store))
    and (not filter.on or peer_on(region, u64(filter.on)) ~= nil)
    and (not filter.hot or region.reads_per_s + region.writes_per_s >= filter.hot)
    and (not filter.larger or region.bytes > filter.larger)
    and (not filter.more_keys or region.keys > filter.more_keys)
    and (not filter.smaller or region.measured and region.bytes <= filter.smaller)
    and (filter.moving == nil or filter.moving == (region.from ~= nil or region.to ~= nil))
    and (filter.quorum == nil or filter.quorum == has_quorum(region, by_id))
    and (not filter.mixed or region.split_key ~= nil)
    and (not filter.shared or (region.contention or 0) > 0)
    and (not filter.silent or is_silent(region, by_id))
    and (not filter.crowded or is_crowded(region, by_id, filter.crowded, filter.lost))
end

-- Returns a list of the regions that view:regions(filter) visits. `regions`: all regions, in the order of the visit.
-- With `filter.unhealthy`, the list has only regions that need repair, the most urgent first.
function view.regions(regions, stores, filter)
  local by_id, found, usable = {}, {}, 0
  for _, store in ipairs(stores) do
    by_id[store.id] = store
    if not has(filter.lost, store.id) then usable = usable + 1 end
  end
  local unhealthy, levels = filter.unhealthy, {}
  for i, region in ipairs(regions) do
    -- `unhealthy` is the wanted number of voters, or true for the number that each region requires
    local wanted = unhealthy == true and region.replicas or unhealthy
    levels[i] = not unhealthy and 1 or urgency(region, by_id, wanted, filter.lost, usable) or false
  end
  for level = 1, unhealthy and HOPELESS or 1 do -- the most urgent regions first
    local limit = math.min(filter.limit or math.huge, #found + (filter.per_urgency or math.huge))
    for i, region in ipairs(regions) do
      local is_next = levels[i] == level
      if is_next and #found < limit and matches(region, by_id, filter) then found[#found + 1] = region end
    end
  end
  return found
end

-- Returns the field `expected` of the store with the id `store`: the regions and bytes that it will have when every
-- directive is done, and the leaders and operations that it has now.
function view.expected(regions, store)
  local sum = { regions = 0, leaders = 0, bytes = 0, ops_per_s = 0, reads_per_s = 0, read_bytes_per_s = 0, writes_per_s = 0,
    write_bytes_per_s = 0 }
  for _, region in ipairs(regions) do
    if region.from ~= store and (region.to == store or peer_on(region, store)) then
      sum.regions, sum.bytes = sum.regions + 1, sum.bytes + region.bytes
      for _, rate in ipairs { 'writes_per_s', 'write_bytes_per_s' } do sum[rate] = sum[rate] + (region[rate] or 0) end
    end
    if region.leader == store then
      sum.leaders, sum.ops_per_s = sum.leaders + 1, sum.ops_per_s + region.reads_per_s + region.writes_per_s
      for _, rate in ipairs { 'reads_per_s', 'read_bytes_per_s' } do sum[rate] = sum[rate] + (region[rate] or 0) end
    end
  end
  return sum
end

return view
