-- flotilla: lib/rules/totals.lua
-- The totals of the cluster, which hooks get as `context.cluster`. They are sums over the stores, so that their cost
-- does not grow with the regions.

---@param view kv.View
---@return kv.Totals
local function add_up(view)
  local totals = { regions = view.region_count, stores = 0, cpu = 0, capacity_bytes = 0, available_bytes = 0,
    replica_bytes = 0, reads_per_s = 0, writes_per_s = 0 }
  for store in view:stores() do
    local expected = store.expected
    totals.replica_bytes = totals.replica_bytes + expected.bytes
    totals.reads_per_s = totals.reads_per_s + expected.reads_per_s
    totals.writes_per_s = totals.writes_per_s + math.max(0, expected.ops_per_s - expected.reads_per_s) -- at the leaders only
    if store.state == 'up' then
      totals.stores, totals.cpu = totals.stores + 1, totals.cpu + store.cpu
      totals.capacity_bytes = totals.capacity_bytes + store.capacity_bytes
      totals.available_bytes = totals.available_bytes + store.available_bytes
    end
  end
  return totals
end

--- Returns a table that adds them up when a hook first reads one.
---@param view kv.View
---@return kv.Totals
return function(view)
  return setmetatable({}, { __index = function(totals, name)
    for key, sum in pairs(add_up(view)) do totals[key] = sum end
    return setmetatable(totals, nil)[name]
  end })
end
