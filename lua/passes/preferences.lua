-- flotilla: passes/preferences.lua
--
-- Rules can prefer some stores to others (`prefer_leader`, `prefer_replica`), or ask that a scope be spread evenly
-- (`scatter`). This pass moves leaders and replicas there, as prefer.lua decides. A score may change from one second to
-- the next, so a preference must last for `lasting_ms` before anything moves.
--
-- Parameters: those of prefer.lua, and `moves_max` of balance.lua.

local balance = require 'balance'
local prefer = require 'prefer'
local values_of = require 'lib.values'

local pass = { name = 'preferences', params = prefer.params }

---@class kv.PreferencesState
---@field since? table<string, number>  region -> time since which another store is preferred for its leader or a replica

---@param round kv.Round
---@param params table
---@param state kv.PreferencesState
function pass.run(round, params, state)
  local now, since, moves_max = round.view.now, state.since or {}, values_of(balance.params).moves_max
  state.since = since
  for region in prefer.regions(round.view, round.stores, params, since) do
    if round:is_full() then return end
    if not round.result:has(region) and not round:is_joining(region) then
      local id, may_move = tostring(region.id), round.directives < moves_max
      local proposal = prefer.leader(region, round.stores) or may_move and prefer.replica(region, round.stores)
      if proposal then
        since[id] = since[id] or now
        if now - since[id] < params.lasting_ms then
          round.result:note(region, 'waits whether this lasts: ' .. proposal.reason)
        elseif round:take(region, proposal) then
          since[id] = nil
        end
      elseif may_move then -- else its replicas were not looked at
        since[id] = nil
      end
    end
  end
end

return pass
