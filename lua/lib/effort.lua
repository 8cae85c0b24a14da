-- flotilla: lib/effort.lua
-- To find a store for a region, a pass ranks all stores. The number of moves grows with the stores too, so a plan for a
-- large cluster would use up its instructions, and fail. A pass that is not urgent leaves the rest to the next plan.

local SMALL_CLUSTER = 64 -- stores
local RANKS_MAX = 32000

--- Returns round:must_wait() as a function that counts the other regions, and a function that is true when the pass
--- has tried enough of them.
---@param round kv.Round
---@return fun(region: kv.Region): boolean must_wait
---@return fun(): boolean is_spent
return function(round)
  local tried, stores = 0, #round.stores
  local function must_wait(region)
    if round:must_wait(region) then return true end
    tried = tried + 1
    return false
  end
  return must_wait, function() return stores > SMALL_CLUSTER and tried * stores >= RANKS_MAX end
end
