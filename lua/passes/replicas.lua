-- flotilla: passes/replicas.lua
--
-- A new store is empty, and the halves of a split stay where the region was. This pass moves replicas from heavy stores
-- to light ones, until their weights (placement.lua) differ by less than `tolerance`. round:take() updates the weights,
-- so each turn of the loop sees the moves before it. Regions that are `together` move first, as groups (lib/groups.lua).
--
-- Parameters: `tolerance`, `moves_max` and `regions_per_pass` of balance.lua. No state.

local balance = require 'balance'
local effort = require 'lib.effort'
local groups = require 'lib.groups'
local parting = require 'lib.parting'

local pass = { name = 'replicas', params = balance.params }

---@param round kv.Round
---@param params table
function pass.run(round, params)
  if parting.why_balance_waits(round) then return end
  groups.balance(round, 'regions', params)
  local must_wait, is_spent = effort(round)
  while round.directives < params.moves_max and not round:is_full() and not is_spent() do
    local region, move = balance.next_replica(round.view, round.stores, params, must_wait)
    if not region then return end
    round:take(region, move)
  end
end

return pass
