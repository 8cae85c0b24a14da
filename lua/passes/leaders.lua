-- flotilla: passes/leaders.lua
--
-- A leader works more than its followers, and a store that restarts comes back without any leaders. This pass transfers
-- the leadership from stores that lead many regions to those that lead few. A transfer copies no data, so it does not
-- wait for moves. In a plan without round:measure(), a busy region counts as several. Regions that are `together` change
-- their leader as groups (lib/groups.lua).
--
-- Parameters: `lead_tolerance` and `regions_per_pass` of balance.lua. No state.

local balance = require 'balance'
local groups = require 'lib.groups'

local pass = { name = 'leaders', params = balance.params }

---@param round kv.Round
---@param params table
function pass.run(round, params)
  groups.balance(round, 'leaders', params)
  local function must_wait(region) return round:must_wait(region) end
  while not round:is_full() do
    local region, transfer = balance.next_leader(round.view, round.stores, params, must_wait)
    if not region then return end
    round:take(region, transfer)
  end
end

return pass
