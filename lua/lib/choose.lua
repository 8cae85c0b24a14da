-- flotilla: lib/choose.lua
--
-- Asks placement.lua for a store and its rank. A policy may wrap placement.best() or placement.leader(), and its wrapper
-- need not return a rank. So the shipped scripts call them through this file whenever they need one.

local placement = require 'placement'

local choose = {}

--- The same as placement.best(), but a store always comes with its rank.
---@param stores kv.Stores
---@param region kv.Region
---@param leaving? kv.U64
---@param keep_reserve? boolean
---@param how? 'learner'|'promote'
---@return kv.Standing? store
---@return string why
---@return number crowd
---@return kv.Rank? rank
function choose.replica(stores, region, leaving, keep_reserve, how)
  local store, why, crowd, rank = placement.best(stores, region, leaving, keep_reserve, how)
  if store and not rank then rank = placement.replica_ranks(stores, region, leaving, how == 'learner')(store) end
  return store, why, crowd, rank
end

--- The same as placement.leader(), but a store always comes with its rank.
---@param stores kv.Stores
---@param region kv.Region
---@param without kv.U64
---@param accepts? fun(store: kv.Standing): boolean
---@return kv.Standing? store
---@return kv.Rank? rank
function choose.leader(stores, region, without, accepts)
  local store, rank = placement.leader(stores, region, without, accepts)
  return store, rank or store and placement.leader_rank(stores, region, store)
end

return choose
