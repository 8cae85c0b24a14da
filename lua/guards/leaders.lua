-- flotilla: guards/leaders.lua
--
-- A store that leads nearly everything limits the whole cluster, and its failure stops all requests for a moment. Failures
-- pile leaders up too, so the policy must have brought them there. In a new cluster it is enough that it leaves them there.

local REGIONS_MIN = 6
local LEFT_THERE_MS = 300000

---@type kv.Guard
return {
  doc = 'leaders that pile up on one store',
  lasting_ms = 30000,
  harm = function(before, now)
    if now.leaders < REGIONS_MIN then return end
    local was_new = before.regions < REGIONS_MIN
    for id, store in pairs(now.stores) do
      local part, brought = store.leaders / now.leaders, store.brought.leaders
      local is_pile = store.usable and part > 2 * store.share and part >= math.min(0.8, 8 * store.share) and store.leaders >= REGIONS_MIN
      local text = is_pile and ('store %s leads %d of %d regions'):format(id, store.leaders, now.leaders)
      if text and brought.amount >= store.leaders / 3 then return text, brought.cause end
      if text and was_new and now.calm_ms >= LEFT_THERE_MS then return text end
    end
  end,
}
