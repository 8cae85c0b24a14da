-- flotilla: guards/repairs.lua
--
-- A region that waits for a new replica is one failure nearer to losing its data. This guard objects if the policy of the
-- baseline would have replaced a lost replica by now, and the new one does not, although a store has room for it.

---@type kv.Guard
return {
  doc = 'lost replicas that are no longer replaced',
  lasting_ms = 60000,
  harm = function(_, now)
    local waiting = now.unrepaired
    if not waiting then return end
    return ('region %s is not repaired, although store %s has been down for %.0f min'):format(waiting.region, waiting.store,
      waiting.down_ms / 60000), waiting.cause
  end,
}
