-- flotilla: lib/machines.lua
--
-- Stores that run on one machine fail together, so a region has at most one replica on them. Their label has the id of
-- the machine's first store, which may lack the label. The placement driver refuses what breaks this rule.

local machines = { LABEL = '_machine' }

---@param a kv.Standing?
---@param b kv.Standing?
---@return boolean  true for two different stores of one machine
function machines.are_shared(a, b)
  if not a or not b or a.id == b.id then return false end
  local of_a, of_b = a.labels[machines.LABEL], b.labels[machines.LABEL]
  return (of_a or of_b) ~= nil and (of_a or tostring(a.id)) == (of_b or tostring(b.id))
end

--- Returns why the store may not have a replica of the region; nil if no other store of its machine has one.
---@param stores kv.Stores
---@param region kv.Region
---@param store kv.Standing
---@param leaving? kv.U64  the store whose replica does not count
---@return string?
function machines.why_taken(stores, region, store, leaving)
  if not stores.share_machines then return nil end
  for _, peer in ipairs(region.peers) do
    if peer.store ~= leaving and machines.are_shared(store, stores.by_id[peer.store]) then return 'on the machine of another replica' end
  end
end

return machines
