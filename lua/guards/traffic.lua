-- flotilla: guards/traffic.lua
--
-- A store can lead few regions, and still get nearly all requests. That is the policy's work only if the load was spread
-- before, and the regions were already busy when it brought them there.

local OPS_MIN = 1000 -- any store can serve fewer
local OPS_BY_CHANCE_MAX = 20000

---@param facts kv.Facts
---@return number  the part of the requests that the busiest store serves
local function busiest_part(facts)
  local most = 0
  for _, store in pairs(facts.stores) do most = math.max(most, store.ops_per_s) end
  return facts.ops_per_s > 0 and most / facts.ops_per_s or 1
end

--- If the policy favours another store too, as with a preferred zone, a few busy regions may have met by chance.
---@param store kv.StoreFacts
---@param now kv.FactsNow
---@return boolean
local function is_chance(store, now)
  for _, other in pairs(store.ops_per_s < OPS_BY_CHANCE_MAX and now.stores or {}) do
    if other ~= store and other.usable and other.leaders > 1.5 * other.share * now.leaders then return true end
  end
  return false
end

---@type kv.Guard
return {
  doc = 'load that piles up on one store',
  lasting_ms = 60000,
  harm = function(before, now)
    for id, store in pairs(now.stores) do
      local part, brought = store.ops_per_s / now.ops_per_s, store.brought.ops_per_s
      local is_pile = store.usable and store.ops_per_s >= OPS_MIN and part > 2 * store.share and part >= math.min(0.8, 8 * store.share)
      if is_pile and brought.amount >= store.ops_per_s / 2 and part >= 1.5 * busiest_part(before) and not is_chance(store, now) then
        return ('store %s serves %.0f %% of %.0f requests per second'):format(id, 100 * part, now.ops_per_s), brought.cause
      end
    end
  end,
}
