-- flotilla: passes/repairs.lua
--
-- A region that has lost a replica is one failure nearer to losing its data. This pass adds missing replicas, replaces
-- lost ones, and removes surplus ones, as repair.lua decides; the regions with the fewest voters come first. Then it
-- replaces the replicas that hard rules forbid. Repairs wait for no cooldown, and for no move that only balances.
-- Rules may put a scope first, or let it wait longer for a store (lib/rules/repairs.lua).
--
-- Parameters: those of repair.lua.

local machines = require 'lib.machines'
local repair = require 'repair'
local repairs = require 'lib.rules.repairs'

local pass = { name = 'repairs', params = repair.params, version = 6 } -- as in lib/rules/hard.lua

local MISPLACED_PER_MOVE = 2 -- regions that are considered for each move that may begin: some may have no better store
local NAMED_MAX = 4          -- regions without a majority that the notes name
local ALONE_MAX = 8          -- regions_per_pass in a cluster of one store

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
---@param accepts? fun(region: kv.Region): boolean  a further condition
---@return integer    how many regions it has considered
local function repair_each(round, params, lost, filter, accepts)
  local count = 0
  filter.moving, filter.quorum = false, true
  for region in round.view:regions(filter) do
    if round.repairing >= params.moves_max or round:is_full() then break end
    count = count + 1
    local why_waits = repairs.why_waits(round.stores, region, lost)
    if why_waits then
      round.result:note(region, why_waits)
    elseif not round.result:has(region) and (not accepts or accepts(region)) then
      params.replicas, params.merging = region.replicas, round:is_joining(region)
      if round:take(region, repair.decide(region, round.stores, params, lost)) then round.repairing = round.repairing + 1 end
    end
  end
  return count
end

--- Only such a region goes first: a drain, or a missing learner, must not delay the repair of others.
---@param region kv.Region
---@return boolean
local function lacks_live_voter(region)
  local alive = 0
  for _, peer in ipairs(region.peers) do
    if peer.alive and not peer.learner then alive = alive + 1 end
  end
  return alive < region.replicas
end

--- Proposes repairs in the spans that rules put first, or in all. Each plan begins with another span.
---@param round kv.Round
---@param params table
---@param lost table
---@param only_first boolean
local function repair_spans(round, params, lost, only_first)
  local spans, left = repairs.spans(round.stores), params.regions_per_pass
  local start = spans[2] and math.random(#spans) or 0
  for i = start, start + #spans - 1 do
    if left <= 0 or round.repairing >= params.moves_max then return end
    local span = spans[i % #spans + 1]
    if span.is_first or not only_first then
      local filter = { unhealthy = true, lost = repairs.lost_in(round.stores, span), start_key = span.from, end_key = span.to,
        sampled = true, per_urgency = only_first and left or params.moves_max }
      left = left - repair_each(round, params, lost, filter, only_first and lacks_live_voter or nil)
    end
  end
end

--- Proposes repairs of the regions with missing, lost or surplus replicas.
---@param round kv.Round
---@param params table
---@param lost table
local function repair_unhealthy(round, params, lost)
  local stores, per_pass = round.stores, params.regions_per_pass
  if repairs.spans(stores)[2] and round.view:regions { unhealthy = true, lost = stores.lost } () then
    repair_each(round, params, lost, { unhealthy = true, lost = stores.lost, end_key = '\0' }) -- all keys depend on region 1
    repair_spans(round, params, lost, --[[ only_first ]] true)
  end
  if repair_each(round, params, lost, { unhealthy = true, lost = stores.lost, sampled = true, limit = per_pass }) == per_pass then
    -- The most urgent regions may all wait for a store that is full, in maintenance or down. They must not hide the others.
    repair_spans(round, params, lost, --[[ only_first ]] false)
  end
end

--- Proposes to replace the replicas that hard rules forbid. Empty regions come first: pushes wait for them, and so do the
--- writes to a new namespace.
---@param round kv.Round
---@param params table
---@param lost table
local function repair_misplaced(round, params, lost)
  local limit, has_rows = MISPLACED_PER_MOVE * params.moves_max, round.view:regions { misplaced = true, larger = 0 } () ~= nil
  if has_rows then repair_each(round, params, lost, { misplaced = true, smaller = 0, sampled = true, limit = limit }) end
  repair_each(round, params, lost, { misplaced = true, larger = has_rows and 0 or nil, sampled = true, limit = limit })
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
  -- With a single store, every region lacks replicas that it cannot get. A few regions are enough to say so.
  if #round.stores == 1 then params.regions_per_pass = math.min(params.regions_per_pass, ALONE_MAX) end
  local stores, per_pass = round.stores, params.regions_per_pass
  local lost, silent = repair.listen(round.view, stores, params, not round:was_away_since(state.ran) and state.silent or {})
  state.ran, state.silent = round.view.now, silent

  repair_unhealthy(round, params, lost)
  -- replicas that do not answer their leader, although their stores are up
  repair_each(round, params, lost, { silent = true, limit = next(lost) and per_pass or 0 })
  if stores.share_machines then
    repair_each(round, params, lost, { crowded = machines.LABEL, lost = stores.lost, sampled = true, limit = params.moves_max })
  end
  if stores.rules.hard then repair_misplaced(round, params, lost) end
  note_beyond_repair(round, params, lost)
end

return pass
