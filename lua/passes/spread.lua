-- flotilla: passes/spread.lua
--
-- Two replicas in one zone, or on one host, fail together. A region gets there when a repair finds no better store.
-- This pass moves one of them away as soon as there is a store where it shares less.
--
-- Parameters: `moves_max` and `regions_per_pass` of balance.lua; `placement.labels` names the labels. No state.

local balance = require 'balance'
local effort = require 'lib.effort'

local pass = { name = 'spread', params = balance.params }

---@param round kv.Round
---@param params table
function pass.run(round, params)
  local must_wait, is_spent = effort(round)
  while round.directives < params.moves_max and not round:is_full() and not is_spent() do
    local region, move = balance.next_spread(round.view, round.stores, params, must_wait)
    if not region then return end
    round:take(region, move)
  end
end

return pass
