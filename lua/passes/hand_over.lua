-- flotilla: passes/hand_over.lua
--
-- A leader whose store is about to stop, or whose disk is about to fill up, will soon fail its clients. This pass takes
-- the leadership from stores that drain, are lost, nearly full or in maintenance, and from those that their flags or
-- hard rules do not allow to lead. If none of a region's stores may lead it, a voter moves to one that may.
--
-- Parameters: `moves_max` of repair.lua. No state.

local limits_of = require 'lib.limits'
local repair = require 'repair'

local pass = { name = 'hand_over' }

--- Finds other leaders for the regions that match the filter.
---@param round kv.Round
---@param filter table
local function hand_over_each(round, filter)
  local moves_max = limits_of(repair.params, round.stores).moves_max
  filter.moving, filter.quorum, filter.sampled, filter.limit = false, true, true, round.result.max
  for region in round.view:regions(filter) do
    if round:is_full() then return end
    local is_done = round.result:has(region) or round:take(region, repair.hand_over(region, round.stores))
    if not is_done and round.repairing < moves_max and round:take(region, repair.find_leader(region, round.stores)) then
      round.repairing = round.repairing + 1
    end
  end
end

---@param round kv.Round
function pass.run(round)
  for _, store in ipairs(round.stores) do
    if store.lost or store.nearly_full or store.maintenance or store.no_leaders then hand_over_each(round, { store = store.id }) end
  end
  if round.stores.rules.hard then hand_over_each(round, { misled = true }) end
end

return pass
