-- flotilla: passes/merges.lua
--
-- Every region costs memory and heartbeats, even an empty one. This pass merges neighbours that are small and have
-- little load. Both must first have the same stores and the same leader, so a merge may take several plans: merge.lua
-- decides on the next step, and round:join() keeps other passes from undoing it.
--
-- Parameters: those of merge.lua, and `max_bytes` of split.lua. No state of its own.

local load = require 'load'
local merge = require 'merge'
local split = require 'split'
local values_of = require 'lib.values'

local pass = { name = 'merges', params = merge.params }

local UNDONE_COOLDOWN_MS = 15000

--- Returns regions that might merge with their right neighbours. Merges that are being prepared come first, or a sample
--- could miss them for long.
---@param round kv.Round
---@param params table
---@return kv.Region[]
local function candidates(round, params)
  local lefts, small_bytes = {}, params.bytes * values_of(split.params).max_bytes
  for id, step in pairs(round.shared.joining) do lefts[#lefts + 1] = step.left and round.view:region(u64(id)) or nil end
  for left in round.view:regions { smaller = small_bytes, moving = false, sampled = true, limit = params.regions_per_pass } do
    lefts[#lefts + 1] = left
  end
  return lefts
end

--- Returns true if one of two neighbours is being prepared for a merge with its other neighbour. Steps for both merges
--- would undo each other.
---@param round kv.Round
---@param left kv.Region
---@param right kv.Region
---@return boolean
local function joins_another(round, left, right)
  local joining = round.shared.joining
  return round:is_joining(left) and not joining[tostring(left.id)].left or round:is_joining(right) and joining[tostring(right.id)].left
end

--- Rates are means over about a minute, and a new PD leader lacks what earlier leaders of a region have counted. So a busy
--- region looks quiet to it at first. Returns the parameters with a limit of load that is as much lower.
---@param view kv.View
---@param params table
---@return table
local function for_young_rates(view, params)
  local counted = 1 - math.exp(-(view.session_ms or math.huge) / 60000)
  return setmetatable({ ops = params.ops * counted }, { __index = params })
end

--- A boundary that an undone trial has made need not wait for the cooldown. lib/guards.lua knows the ids of these regions.
---@param view kv.View
---@param right kv.Region
---@param params table
---@return table
local function for_boundary(view, right, params)
  local undone = view.trace and view.trace.undone
  if not undone or right.id < undone.first_id or right.id >= undone.end_id then return params end
  for _, ids in ipairs(view.trace.by_hand) do
    if right.id >= ids.first_id and right.id <= ids.last_id then return params end
  end
  return setmetatable({ cooldown_ms = math.min(params.cooldown_ms, UNDONE_COOLDOWN_MS) }, { __index = params })
end

---@param round kv.Round
---@param params table
function pass.run(round, params)
  params = for_young_rates(round.view, params)
  local steps, is_preparing = 0, next(round.shared.joining) ~= nil
  for _, left in ipairs(candidates(round, params)) do
    if steps >= params.merges_max or round:is_full() then return end
    local right = left.next and round.view:region(left.next)
    if right and not round.result:has(left) and not round.result:has(right) and not (is_preparing and joins_another(round, left, right))
      and not load.keeps_apart(round.stores, left, right) then
      local proposal, why = merge.decide(left, right, round.stores, for_boundary(round.view, right, params), round:limits(left))
      local must_wait = proposal and proposal.kind == 'move' and round.directives >= params.moves_max
      if proposal and not must_wait and round:join(left, right, proposal) then steps = steps + 1 end
      if why then round.result:note(left, why) end
    end
  end
end

return pass
