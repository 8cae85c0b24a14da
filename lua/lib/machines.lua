-- flotilla: lib/machines.lua
--
-- Stores that run on one machine fail together, so a region has at most one replica on them. Their label has the id of
-- the machine's first store, which may lack the label. The placement driver refuses what breaks this rule.

local machines = { LABEL = 'machine id' }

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

--- Returns true if the replica on `from` can move to `to` only after a voter on another machine has taken the lead. Else
--- both would vote for a moment, and the region would no longer survive the loss of their machine.
---@param region kv.Region
---@param from kv.Standing?
---@param to kv.Standing?
---@return boolean
function machines.must_hand_over(region, from, to)
  if not from or region.leader ~= from.id or not machines.are_shared(from, to) then return false end
  local voters = 0
  for _, peer in ipairs(region.peers) do voters = voters + (peer.learner and 0 or 1) end
  return voters >= 3
end

--- Returns for each store the index of the first one on its machine; nil if no two share one.
---@param stores kv.TableStore[]
---@return integer[]?
function machines.first_columns(stores)
  local first_of, columns, is_shared = {}, {}, false
  for i, store in ipairs(stores) do
    local machine = store.shown.labels[machines.LABEL] or tostring(store.id)
    first_of[machine] = first_of[machine] or i
    columns[i], is_shared = first_of[machine], is_shared or first_of[machine] ~= i
  end
  return is_shared and columns or nil
end

--- Returns the columns without those whose machine an earlier one has.
---@param first? integer[]  the result of machines.first_columns()
---@param columns integer[]
---@return integer[]
function machines.one_of_each(first, columns)
  if not first then return columns end
  local seen, some = {}, {}
  for _, column in ipairs(columns) do
    if not seen[first[column]] then seen[first[column]], some[#some + 1] = true, column end
  end
  return some
end

return machines
