-- flotilla: passes/preferences.lua
--
-- Rules can prefer some stores to others (`prefer_leader`, `prefer_replica`), or ask that a scope be spread evenly
-- (`scatter`). This pass moves leaders and replicas there, as prefer.lua decides. A score may change from one second to
-- the next, so a preference must last for `lasting_ms` before anything moves. Moves for `apart_from` take turns
-- (lib/parting.lua).
--
-- Parameters: those of prefer.lua, and `moves_max` of balance.lua.

local balance = require 'balance'
local groups = require 'lib.groups'
local limits_of = require 'lib.limits'
local load = require 'load'
local parting = require 'lib.parting'
local prefer = require 'prefer'
local scatter = require 'lib.scatter'

local pass = { name = 'preferences', params = prefer.params }

---@class kv.PreferencesState
---@field ran? number  time of the last run
---@field since? table<string, number>  region -> time since which another store is preferred for its leader or a replica
---@field chained? table<string, number>  rule -> time since which only a chain of transfers, or a vote, can even out its shares

--- Returns how much longer the region's preference must last. A hot spot of a scattered scope waits for a cooldown, so that
--- idle regions even out the shares if they can.
---@param round kv.Round
---@param region kv.Region
---@return number ms
local function extra_wait(round, region)
  local stores = round.stores
  if not stores.load or not stores.rules:at(region).prefs.scatter then return 0 end
  local reads, writes = load.of(stores, region)
  return reads + writes > stores.load.hot and round.cooldown_ms or 0
end

--- Returns true for a region with `lowest_latency` that has changed lately. A new leader counts its callers anew, so their
--- shares mean little at first.
---@param round kv.Round
---@param region kv.Region
---@return boolean
local function is_counting_callers(round, region)
  for _, rule in ipairs(round.stores.rules:at(region).prefs.prefer_leader) do
    if rule.given.lowest_latency then return round:is_cooling_down(region) end
  end
  return false
end

--- Evens out the leaders of one scattered scope, where no single transfer can.
---@param round kv.Round
---@param params table
---@param state kv.PreferencesState
local function pass_leaders_on(round, params, state)
  local now, rules, chained = round.view.now, {}, {}
  for _, rule in ipairs(round.stores.rules:list()) do
    if rule.given.scatter then rules[#rules + 1], chained[rule.name] = rule, state.chained and state.chained[rule.name] end
  end
  state.chained = chained
  if not rules[1] or round.stores.unsure > 0 then return end
  local rule = rules[math.random(#rules)]
  local link, reason = scatter.chain(round, rule)
  local region, vote
  if not link and round.directives < limits_of(balance.params, round.stores).moves_max then region, vote = scatter.vote(round, rule) end
  chained[rule.name] = (vote or link and link.before) and (chained[rule.name] or now)
  if now - (chained[rule.name] or math.huge) < params.lasting_ms then return end
  if region and round:take(region, vote) then chained[rule.name] = nil end
  while link and round:take(link.region, { kind = 'transfer_leader', to = link.to.id, reason = reason }) do link = link.before end
end

---@param round kv.Round
---@param params table
---@param state kv.PreferencesState
function pass.run(round, params, state)
  if round:was_away_since(state.ran) then state.since, state.chained = nil, nil end -- meanwhile the heartbeats of all stores arrive
  local now, since, moves_max = round.view.now, state.since or {}, limits_of(balance.params, round.stores).moves_max
  state.ran, state.since = now, since
  groups.follow(round)
  local regions = {}
  for region in prefer.regions(round.view, round.stores, params, since) do regions[#regions + 1] = region end
  for _, region in ipairs(scatter.idlest_first(regions)) do
    if round:is_full() then break end
    if is_counting_callers(round, region) then
      since[tostring(region.id)] = nil
    elseif not round.result:has(region) and not round:is_joining(region) then
      local id, may_move = tostring(region.id), round.directives < moves_max
      local proposal = prefer.leader(region, round.stores) or may_move and prefer.replica(region, round.stores)
      if proposal then
        since[id] = since[id] or now
        if parting.parts(round.stores, region, proposal) then
          if parting.take(round, region, proposal, params.lasting_ms) then since[id] = nil end
        elseif now - since[id] < params.lasting_ms + extra_wait(round, region) then
          round.result:note(region, 'waits whether this lasts: ' .. proposal.reason)
        elseif round:take(region, proposal) then
          since[id] = nil
        end
      elseif may_move then -- else its replicas were not looked at
        since[id] = nil
      end
    end
  end
  parting.advance(round, round.directives < moves_max and not round:is_full())
  if not round:is_full() then pass_leaders_on(round, params, state) end
end

return pass
