-- flotilla: passes/load.lua
--
-- A few busy regions can overload one store while the others are idle, although all have equally many replicas and
-- leaders. This pass relieves the stores that load.lua finds overloaded. lib/shed.lua searches for the cheapest way:
-- transfers of leaders, then moves of replicas, then a split.
--
-- Parameters: those of load.lua. Its state is `stores.load.state`, which passes/measure.lua keeps.

local load = require 'load'
local shed = require 'lib.shed'

local pass = { name = 'load' }

local RELIEVED_MAX = 3    -- overloaded stores that one plan works on
local UNSURE_ONE_IN = 10  -- a new PD leader does nothing while it does not know the leader of one in so many regions

---@param round kv.Round
function pass.run(round)
  if not round.has_run.measure then round:measure() end
  local stores, now = round.stores, round.view.now
  if not stores.load or stores.unsure > round.view.region_count / UNSURE_ONE_IN then return end
  local search, state = shed.begin(round), stores.load.state
  search:finish_moves()
  for i, store in ipairs(load.overloaded(stores, state, now)) do
    if i > RELIEVED_MAX or round:is_full() then break end
    state.over[tostring(store.id)].tried = not search:relieve(store) and now or nil
  end
  if state.acted ~= now then return end
  -- The steps of this plan lower the load. load.overloaded() must not take that for the end of a burst.
  for id, overload in pairs(state.over) do overload.peak = stores.by_id[u64(id)].load end
end

return pass
