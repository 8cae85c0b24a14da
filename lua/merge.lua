-- Merges two neighbouring regions that are small and have little load. Such regions arise when
-- their rows are deleted, or when the load for which they were split has ended.
--
--   stores 1 2 3 [ 7 ....... )[ 12 ....... ) stores 2 3 4
--   stores 1 2 3 [ 7 ..................... )
--
--   1. The voters of the smaller region move to the stores of the other one, one at a time.
--   2. One store gets the leadership of both regions.
--   3. Learners are removed. Repair adds them to the merged region again.
--   4. The left region merges with the right one, and keeps its id.
--
-- Two rules keep regions from being split and merged forever. The merged region has at most a fraction of the size and
-- load at which it would be split. And neither of the two regions was split within the last cooldown_ms.
--
-- After a change of its range, a region has only an estimated size until it is measured. Until then it is not merged.

local placement = require 'placement'
local relations = require 'lib.rules.relations'
local scopes = require 'lib.rules.scopes'

local merge = {
  api = 1,
  name = 'merge',
  version = '1.0.0',
  kind = 'merge',
  params = {
    bytes = { type = 'number', default = 0.25, min = 0, max = 0.5,
      doc = 'maximum combined size of the two regions, as a fraction of split.max_bytes' },
    ops = { type = 'number', default = 0.1, min = 0, max = 0.5,
      doc = 'maximum combined load of the two regions, as a fraction of split.max_ops' },
    cooldown_ms = { type = 'number', default = 3600000, min = 0, alias = 'rest_ms',
      doc = 'a region that was split is not merged for this long' },
    dropped = { type = 'boolean', default = false,
      doc = 'merges the regions of dropped namespaces; a quota, or a rule for a family, does so too' },
    merges_max = { type = 'integer', default = 4, min = 0, max = 1000, per_stores = 64,
      doc = 'maximum region pairs that one plan works on; 0: no merges' },
    moves_max = { type = 'integer', default = 2, min = 0, max = 1000, per_stores = 16,
      doc = 'no replica is moved for a merge while this many moves are in progress' },
    regions_per_pass = { type = 'integer', default = 64, min = 1, max = 10000, alias = 'looks',
      doc = 'small regions that one plan considers' },
  },
}

local NAMESPACE_BYTES = 4 -- each encoded key begins with the number of its namespace

local function has_voter_on(region, store)
  for _, peer in ipairs(region.peers) do
    if peer.store == store then return not peer.learner end
  end
  return false
end

-- Returns the number of the region's voters, and the store of one of its learners.
local function count_voters(region)
  local voters, learner = 0, nil
  for _, peer in ipairs(region.peers) do
    if peer.learner then learner = peer.store else voters = voters + 1 end
  end
  return voters, learner
end

-- Returns why a region must not be merged now; nil if it may.
local function why_not(region, stores, params)
  if region.id == u64(1) then return 'region 1 stays as it is' end
  if region.from or region.to then return 'one of its replicas is moving' end
  local obstacle = placement.leaderless(stores, region)
  if obstacle then return obstacle end
  if not region.measured then return 'its size is not known yet' end
  if region.age_ms < params.cooldown_ms then return 'it was split lately' end
  if (region.cooldown_ms or 0) > 0 then return 'an administrator moved it lately' end
  if region.forced then return 'an administrator has forced its place' end
  if region.misplaced or region.misled or region.straddles then return 'it does not obey its rules yet' end
  for _, peer in ipairs(region.peers) do
    local store = stores.by_id[peer.store]
    if not store or store.lost or not placement.is_whole(region) then return 'it is not whole' end
  end
end

-- Two regions can merge only if their replicas are on the same stores. Returns the next move of a replica of `region`
-- to a store of its neighbour `other`. Prefers the move after which the replica shares its zone and host with the
-- fewest other replicas. Returns nil if no replica has to move; nil and the reason if none can move now.
local function next_move(region, other, stores)
  local best, why
  for _, peer in ipairs(region.peers) do
    -- The stores of the region's other replicas; false if this replica need not move, which skips the loop below.
    local remaining_stores = not peer.learner and not has_voter_on(other, peer.store) and placement.others(stores, region, peer.store)
    for _, target in ipairs(remaining_stores and other.peers or {}) do
      local store = stores.by_id[target.store]
      local crowd = placement.crowd(stores, store, remaining_stores)
      if not target.learner and not has_voter_on(region, store.id) and (not best or crowd < best.crowd) then
        if store.closed or region.bytes > store.room or placement.is_busy(stores, store)
          or select(2, placement.replica_rank(stores, region, store, peer.store)) then
          why = ('store %s gets no replicas now'):format(tostring(store.id))
        else
          best = { crowd = crowd, from = peer.store, to = store.id }
        end
      end
    end
  end
  return best, why
end

--- Returns true if the regions of dropped namespaces are merged. Families and quotas split off each tenant, which would
--- else leave an empty region forever.
---@param rules kv.Rules
---@param params table
---@return boolean
local function merges_dropped(rules, params)
  return params.dropped or rules.has_families or next((rules.view.trace or {}).quota_boundaries or {}) ~= nil
end

--- Returns true if all namespaces of two neighbours were dropped.
---@param left kv.Region
---@param right kv.Region
---@param stores kv.Stores
---@return boolean
local function are_dropped(left, right, stores)
  if not stores.namespace_starts then
    local starts = {}
    for _, namespace in pairs(stores.rules.view.namespaces or {}) do starts[#starts + 1] = { from = scopes.encode(namespace.id) } end
    table.sort(starts, function(a, b) return a.from < b.from end)
    stores.namespace_starts = starts
  end
  local starts, first = stores.namespace_starts, left.start_key:sub(1, NAMESPACE_BYTES)
  local at = scopes.find(starts, first)
  return starts[1] ~= nil and starts[at].from < first and right.end_key ~= keys.INF
    and (not starts[at + 1] or right.end_key <= starts[at + 1].from)
end

--- Proposes the next step towards the merge of two neighbours, if they are small enough.
---@param left kv.Region
---@param right kv.Region       begins where the left one ends
---@param stores kv.Standing[]  placement.stores(view, ...)
---@param params table
---@param limits table          those of split.lua: max_bytes, max_ops
---@return table? proposal      a merge, or the move or leader transfer before it; its `region` is one of the two
---@return string? why          the reason, if there is no proposal; nil if the two have too much data or load
function merge.decide(left, right, stores, params, limits)
  local bytes, ops = left.bytes + right.bytes, 0
  for _, region in ipairs { left, right } do ops = ops + region.reads_per_s + region.writes_per_s end
  if bytes > params.bytes * limits.max_bytes or ops > params.ops * limits.max_ops then return nil end
  -- A start key that is only a namespace number is the start of that namespace. Regions with keys are not merged across it.
  if #right.start_key <= NAMESPACE_BYTES and not (merges_dropped(stores.rules, params) and are_dropped(left, right, stores)) then
    return nil, 'a namespace ends with it'
  end
  local obstacle = why_not(left, stores, params) or why_not(right, stores, params)
  if obstacle then return nil, ('with region %s it would be small, but %s'):format(tostring(right.id), obstacle) end
  obstacle = stores.rules:why_apart(left, right)
  if obstacle then return nil, obstacle end
  if count_voters(left) ~= count_voters(right) or left.replicas ~= right.replicas then
    return nil, 'its neighbour has another number of replicas'
  end
  local small, other = right, left
  if left.bytes < right.bytes then small, other = left, right end
  local move, why = next_move(small, other, stores)
  if why and not move then return nil, why end
  obstacle = move and relations.why_no_move(stores, small)
  if obstacle then return nil, obstacle end
  local reason = ('with region %s it has %.0f bytes and %.0f operations per second'):format(tostring(other.id), bytes, ops)
  if move then return { kind = 'move', region = small, from = move.from, to = move.to, reason = reason } end
  local leader = stores.by_id[other.leader]
  if small.leader ~= other.leader and (leader.maintenance or placement.why_not_lead(stores, small, leader)) then
    return nil, ('store %s may not lead both'):format(tostring(leader.id))
  end
  if small.leader ~= other.leader then return { kind = 'transfer_leader', region = small, to = other.leader, reason = reason } end
  for _, region in ipairs { left, right } do
    local _, learner = count_voters(region)
    reason = ('regions %s and %s are small, and can merge only without learners'):format(tostring(left.id), tostring(right.id))
    if learner then return { kind = 'move', region = region, from = learner, reason = reason } end
  end
  return { kind = 'merge', region = left, reason = ('with region %s it has %.0f bytes and %.0f operations per second'):format(
    tostring(right.id), bytes, ops) }
end

return merge
