-- flotilla: passes/slow.lua
--
-- Every write waits for its leader's disk, so one slow disk delays all regions that its store leads. This pass takes the
-- leadership from stores that have been slow for `lasting_ms`. Their replicas stay: a majority does without them.
--
-- Parameters: those of slow.lua. No state: passes/measure.lua remembers which stores are slow.

local slow = require 'slow'

local pass = { name = 'slow', params = slow.params }

local PD_REGION = u64(1) -- its leader is the PD leader

---@param round kv.Round
---@param store kv.Standing
---@param why string
local function take_leaders_from(round, store, why)
  for region in round.view:regions { store = store.id, moving = false, quorum = true, sampled = true, limit = round.result.max } do
    if region.id ~= PD_REGION and not round.result:has(region) then round:take(region, slow.leader(region, round.stores, why)) end
  end
  -- This region goes last, because the next PD leader must wait for lasting_ms again.
  local last = #round.result.proposals == 0 and round.view:region(PD_REGION)
  if last and last.leader == store.id and not last.from and not last.to then round:take(last, slow.leader(last, round.stores, why)) end
end

---@param round kv.Round
---@param params table
function pass.run(round, params)
  if not round.has_run.measure then round:measure() end
  local now = round.view.now
  for _, store in ipairs(round.stores) do
    local slowness = round.slowness[tostring(store.id)]
    if slowness then
      round.result:note(nil, slowness.why .. '; it gets no leaders until it has been well for a while')
      if slowness.seen == now and now - slowness.since >= params.lasting_ms then take_leaders_from(round, store, slowness.why) end
    end
  end
end

return pass
