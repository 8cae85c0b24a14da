-- Finds stores whose disks are slow. Their leaders leave, because every write waits for its leader. Their replicas stay:
-- a majority does without them. Balance brings leaders back when the store is well again.
--
--   well --its syncs take `factor` times as long as those of the others--> slow, gets no leaders
--     ^                                                                      | for lasting_ms
--     '---------- below half of that limit for well_ms -------------------- its leaders leave
--
-- Stores are compared with the median of the others, so a cluster whose disks are all slow has no slow store.

local choose = require 'lib.choose'
local placement = require 'placement'

local slow = {
  api = 1,
  name = 'slow',
  version = '1.0.0',
  kind = 'load',
  params = {
    sync_ms = { type = 'number', default = 20, min = 0, doc = 'a store whose syncs take less than this is never slow' },
    factor = { type = 'number', default = 5, min = 1,
      doc = 'a store is slow if its syncs take this many times as long as those of most others' },
    lasting_ms = { type = 'number', default = 10000, min = 0, doc = 'leaders leave a store that has been slow for this long' },
    well_ms = { type = 'number', default = 60000, min = 0, doc = 'a slow store gets leaders again when it has been well for this long' },
  },
}

---@class kv.Slowness what plans remember of a slow store
---@field since number time at which it became slow
---@field seen number time at which it was last not well
---@field why string

--- Sets `slow` of the stores, and updates `known`.
---@param view kv.View
---@param stores kv.Stores
---@param params table
---@param known table<string, kv.Slowness>  by the id of the store
function slow.measure(view, stores, params, known)
  local times = {}
  for store in view:stores() do
    if store.state == 'up' and (store.sync_ms or 0) > 0 then times[#times + 1] = store.sync_ms end
  end
  table.sort(times)
  local usual = times[math.ceil(#times / 2)] -- the lower median, so that it is not the time of a slow store
  local limit = usual and math.max(params.sync_ms, params.factor * usual) or math.huge
  for store in view:stores() do
    local id, sync_ms = tostring(store.id), store.sync_ms or 0
    if sync_ms > limit then
      known[id] = known[id] or { since = view.now }
      known[id].why = ('store %s is slow: a sync takes %.0f ms, on others %.1f ms'):format(id, sync_ms, usual)
    end
    if known[id] and sync_ms > limit / 2 then known[id].seen = view.now end
  end
  for id, slowness in pairs(known) do
    local store = stores.by_id[u64(id)]
    if not store or view.now - slowness.seen > params.well_ms then known[id] = nil else store.slow = true end
  end
end

--- Proposes another leader for a region that a slow store leads.
---@param region kv.Region
---@param stores kv.Stores
---@param why string  the reason of the proposal
---@return table? proposal
---@return string? why_not
function slow.leader(region, stores, why)
  local obstacle = placement.leaderless(stores, region)
  if obstacle then return nil, obstacle end
  if region.forced or (region.cooldown_ms or 0) > 0 then return nil, why .. ', but the region must stay where it is for now' end
  local from = stores.by_id[region.leader]
  local to, rank = choose.leader(stores, region, from.id, function(store)
    return not store.slow and not store.late and placement.has_room_to_lead(store)
  end)
  if not to or not rank or placement.compare(rank, placement.leader_rank(stores, region, from)) >= 0 then
    return nil, why .. ', but no other replica may lead it'
  end
  return { kind = 'transfer_leader', to = to.id, reason = why }
end

return slow
