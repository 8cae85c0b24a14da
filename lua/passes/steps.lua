-- flotilla: passes/steps.lua
--
-- A move is only a directive: "this replica goes from store 1 to store 4". It takes several steps, each after the one
-- before has ended: add a learner, give it the vote, remove the old replica. This pass proposes the next step of every
-- directive, as move.lua decides. It also counts the directives, so it comes before all passes that begin moves.
--
-- Parameters: those of move.lua.

local move = require 'move'
local placement = require 'placement'

local pass = { name = 'steps', params = move.params }

-- If a new replica does not answer its leader, its store gets no further replicas for this long. The store sends
-- heartbeats, but others cannot reach it, perhaps because of a firewall or a wrong advertise_address.
local UNREACHABLE_MS = 300000

---@class kv.Wait how long a directive has waited for its next step
---@field epoch string      the region's `conf_ver`, which changes with each step
---@field at number         time of the first plan that saw this `conf_ver`
---@field answered? number  time of the last plan that did not find the new replica silent

---@class kv.StepsState
---@field ran? number                         time of the last run
---@field waits? table<string, kv.Wait>       by region
---@field unreachable? table<string, number>  store -> time at which a directive was given up because it did not answer

--- Returns true if the region's directive only adds a replica, only removes one, or moves one away from a store that is
--- lost, drains or is forbidden.
---@param region kv.Region
---@param stores kv.Stores
---@return boolean
local function is_repair(region, stores)
  local from = region.from and stores.by_id[region.from]
  return not from or not region.to or from.lost ~= nil or region.misplaced == true
end

--- Returns for how many milliseconds the learner that the directive has added has not answered the region's leader. The
--- time restarts at 0 while there is no learner, or no reachable leader.
---@param region kv.Region
---@param stores kv.Stores
---@param wait kv.Wait
---@param now number
---@return number
local function learner_silent_ms(region, stores, wait, now)
  local silent = false
  for _, peer in ipairs(region.to and region.peers or {}) do
    if peer.store == region.to then silent = peer.learner and not peer.alive end
  end
  if not silent or placement.is_stuck(stores, region) then wait.answered = now end
  return now - (wait.answered or wait.at)
end

--- Keeps later passes from moving replicas to the unreachable stores, and forgets those whose time is over.
---@param round kv.Round
---@param unreachable table<string, number>
local function close_unreachable(round, unreachable)
  for id, at in pairs(unreachable) do
    local store = round.stores.by_id[u64(id)]
    if round.view.now - at >= UNREACHABLE_MS or not store then
      unreachable[id] = nil
    else
      store.closed = store.closed or 'unreachable'
    end
  end
end

---@param round kv.Round
---@param params table
---@param state kv.StepsState
function pass.run(round, params, state)
  local stores, now = round.stores, round.view.now
  local earlier = not round:was_away_since(state.ran) and state.waits or {}
  local waits, unreachable = {}, state.unreachable or {}
  -- Each plan starts from another directive, so that steps that fail do not block the others.
  for region in round.view:regions { moving = true, sampled = true } do
    local id, epoch = tostring(region.id), tostring(region.conf_ver)
    local wait = earlier[id]
    if not wait or wait.epoch ~= epoch then wait = { epoch = epoch, at = now } end
    waits[id] = wait
    local silent_ms = learner_silent_ms(region, stores, wait, now)
    if silent_ms >= params.unreachable_ms then unreachable[tostring(region.to)] = now end
    local step, why_not = move.step(region, stores, params, now - wait.at, silent_ms)
    -- not round:take(): the weights of the stores include the directive already, and a step starts no cooldown
    if round.result:add(region, step, why_not) and step and step.kind == 'transfer_leader' then
      placement.count_lead(stores, region, region.leader, step.to)
    end
    -- A directive without a reachable leader does not count towards `moves_max`: it would block other moves.
    if not placement.is_stuck(stores, region) then
      round.directives = round.directives + 1
      if is_repair(region, stores) then round.repairing = round.repairing + 1 end
    end
  end
  close_unreachable(round, unreachable)
  state.ran, state.waits, state.unreachable = now, waits, unreachable
end

return pass
