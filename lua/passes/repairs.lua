-- flotilla: passes/repairs.lua
--
-- A region that has lost a replica is one failure nearer to losing its data. This pass adds missing replicas, replaces
-- lost ones, and removes surplus ones, as repair.lua decides; the regions with the fewest voters come first. Then it
-- replaces the replicas that hard rules forbid. Repairs wait for no cooldown, and for no move that only balances.
--
-- Parameters: those of repair.lua.

local machines = require 'lib.machines'
local repair = require 'repair'

local pass = { name = 'repairs', params = repair.params }

local MISPLACED_PER_MOVE = 2 -- regions that are considered for each move that may begin: some may have no better store
local NAMED_MAX = 4          -- regions without a majority that the notes name

---@class kv.RepairsState
---@field ran? number                    time of the last run
---@field silent? table<string, number>  replica -> time at which a plan first found that the leader receives nothing from it

--- Splits regions that span namespaces with different replica counts. Until then they have the greatest of the counts.
---@param round kv.Round
local function split_mixed(round)
  for region in round.view:regions { mixed = true, moving = false, quorum = true, limit = round.result.max } do
    if not region.busy then round:split_once(region, region.split_key, 'a namespace with another number of replicas begins there') end
  end
end

--- Proposes repairs of the regions that match the filter, while fewer than `moves_max` repairs are under way.
---@param round kv.Round
---@param params table
---@param lost table  the replicas that have been silent for so long that they are lost
---@param filter table
---@return integer    how many regions it has considered
local function repair_each(round, params, lost, filter)
  local count = 0
  filter.moving, filter.quorum = false, true
  for region in round.view:regions(filter) do
    if round.repairing >= params.moves_max or round:is_full() then break end
    count = count + 1
    if not round.result:has(region) then
      params.replicas, params.merging = region.replicas, round:is_joining(region)
      if round:take(region, repair.decide(region, round.stores, params, lost)) then round.repairing = round.repairing + 1 end
    end
  end
  return count
end

--- Names some of the regions that cannot be repaired, because they have lost their majority.
---@param round kv.Round
---@param params table
---@param lost table
local function note_beyond_repair(round, params, lost)
  local filter = { unhealthy = true, lost = round.stores.lost, moving = false, quorum = false, sampled = true, limit = NAMED_MAX }
  for region in round.view:regions(filter) do
    params.replicas = region.replicas
    local _, why = repair.decide(region, round.stores, params, lost)
    round.result:note(region, why or 'it has lost its majority')
  end
end

---@param round kv.Round
---@param params table
---@param state kv.RepairsState
function pass.run(round, params, state)
  split_mixed(round)
  local stores, per_pass = round.stores, params.regions_per_pass
  local lost, silent = repair.listen(round.view, stores, params, not round:was_away_since(state.ran) and state.silent or {})
  state.ran, state.silent = round.view.now, silent

  if repair_each(round, params, lost, { unhealthy = true, lost = stores.lost, sampled = true, limit = per_pass }) == per_pass then
    -- The most urgent regions may all wait for a store that is full or in maintenance. They must not hide the others.
    repair_each(round, params, lost, { unhealthy = true, lost = stores.lost, sampled = true, per_urgency = params.moves_max })
  end
  -- replicas that do not answer their leader, although their stores are up
  repair_each(round, params, lost, { silent = true, limit = next(lost) and per_pass or 0 })
  if stores.share_machines then
    repair_each(round, params, lost, { crowded = machines.LABEL, lost = stores.lost, sampled = true, limit = params.moves_max })
  end
  if stores.rules.hard then
    repair_each(round, params, lost, { misplaced = true, sampled = true, limit = MISPLACED_PER_MOVE * params.moves_max })
  end
  note_beyond_repair(round, params, lost)
end

return pass
