-- flotilla: passes/measure.lua
--
-- A store can have as many replicas as the others, and still serve most requests, or have a failing disk. This pass
-- finds the load of each store, and the stores that are slow or have just started, so that all later passes allow for
-- them. It proposes nothing, and comes first.
--
-- Parameters: those of load.lua and slow.lua, and `leaders_per_min` of placement.lua.

local limits_of = require 'lib.limits'
local load = require 'load'
local scatter = require 'lib.scatter'
local slow = require 'slow'
local values_of = require 'lib.values'
local warm_up = require 'lib.warm_up'

local pass = { name = 'measure' }

---@class kv.MeasureState
---@field load? kv.LoadState
---@field slow? table<string, kv.Slowness>  by store
---@field warm_up? table<string, kv.WarmUp>  likewise

---@param round kv.Round
---@param state kv.MeasureState
function pass.run(round, _, state)
  state.load, state.slow = state.load or { over = {}, leads = {} }, state.slow or {}
  slow.measure(round.view, round.stores, values_of(slow.params), state.slow)
  state.warm_up = warm_up.measure(round, state.warm_up or {})
  load.measure(round.view, round.stores, limits_of(load.params, round.stores), state.load)
  scatter.count_heirs(round)
  round.slowness = state.slow
end

return pass
