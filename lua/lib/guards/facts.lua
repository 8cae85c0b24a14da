-- flotilla: lib/guards/facts.lua
--
-- Sums up a view for the guards. It looks only at the few hot regions, so its cost does not grow with the others.

local facts = {}

local FREE_MIN = 0.1
local HOT_PART, HOT_OPS_MIN = 0.025, 50
local STORES_KEPT = 100 -- `before` is saved in one row

---@param store kv.Store
---@return kv.StoreFacts  its `share` is still its weight
local function of_store(store)
  local flags, expected = store.flags, store.expected
  local usable = store.state == 'up' and not flags.maintenance and flags.leaders ~= false
    and store.available_bytes >= FREE_MIN * store.capacity_bytes
  return { usable = usable, share = usable and (flags.weight or 1) or 0, zone = store.labels.zone, regions = expected.regions,
    leaders = expected.leaders, ops_per_s = expected.ops_per_s, cpu = store.cpu, p99_ms = store.p99_ms, bytes = expected.bytes,
    free = store.capacity_bytes > 0 and store.available_bytes / store.capacity_bytes or 1 }
end

---@param sum number
---@param count number
---@return number
local function mean(sum, count) return count > 0 and sum / count or 0 end

---@param view kv.View
---@return kv.Facts
function facts.of(view)
  local all = { at_ms = view.now, regions = view.region_count, leaders = 0, ops_per_s = 0, sync_ms = 0, usable = 0, stores = {} }
  local replicas, bytes, weights, timed_ops, timed_ms = 0, 0, 0, 0, 0
  for store in view:stores() do
    local one = of_store(store)
    if store.state ~= 'removed' then all.stores[tostring(store.id)] = one end
    all.leaders, all.ops_per_s = all.leaders + one.leaders, all.ops_per_s + one.ops_per_s
    replicas, bytes, weights = replicas + one.regions, bytes + store.expected.bytes, weights + one.share
    if one.usable then all.usable, all.sync_ms = all.usable + 1, math.max(all.sync_ms, store.sync_ms) end
    if one.usable and one.p99_ms > 0 then timed_ops, timed_ms = timed_ops + one.ops_per_s, timed_ms + one.ops_per_s * one.p99_ms end
  end
  for _, one in pairs(all.stores) do one.share = mean(one.share, weights) end
  all.bytes, all.p99_ms = mean(bytes, replicas) * all.regions, mean(timed_ms, timed_ops)
  all.hot, all.hot_ops_per_s = {}, math.max(HOT_PART * all.ops_per_s, HOT_OPS_MIN)
  for region in view:regions { hot = all.hot_ops_per_s, limit = 1 / HOT_PART } do
    all.hot[tostring(region.id)] = region.reads_per_s + region.writes_per_s
  end
  return all
end

---@generic T
---@param value T
---@return T
function facts.copy(value)
  if type(value) ~= 'table' then return value end
  local copy = {}
  for key, item in pairs(value) do copy[key] = facts.copy(item) end
  return copy
end

---@param a any
---@param b any
---@return boolean
function facts.is_equal(a, b)
  if type(a) ~= 'table' or type(b) ~= 'table' then return a == b end
  for key, item in pairs(a) do
    if not facts.is_equal(item, b[key]) then return false end
  end
  for key in pairs(b) do
    if a[key] == nil then return false end
  end
  return true
end

--- Returns a copy with the stores that have the most leaders or load.
---@param all kv.Facts
---@return kv.Facts
function facts.to_keep(all)
  local kept, ids, parts = facts.copy(all), {}, {}
  for id, store in pairs(all.stores) do
    ids[#ids + 1], parts[id] = id, math.max(mean(store.leaders, all.leaders), mean(store.ops_per_s, all.ops_per_s))
  end
  table.sort(ids, function(a, b) return parts[a] > parts[b] end)
  for i = STORES_KEPT + 1, #ids do kept.stores[ids[i]] = nil end
  return kept
end

return facts
