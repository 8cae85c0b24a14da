-- flotilla: guards/redundancy.lua
--
-- Nobody notices lost redundancy until something fails. This guard objects if regions no longer survive the loss of a store,
-- or of a zone. It accepts that a rule leaves them only two zones, as when a zone is drained, but not a single one.

---@param weakened kv.Weakened
---@return string?
local function loss_of(weakened)
  local was, is = weakened.was, weakened.is
  if was.voters >= 3 and is.voters < 3 then
    return ('would not survive the loss of a store: it has %d of its %d voters left'):format(is.voters, was.voters)
  end
  if was.survives_zone and not is.survives_zone and (is.zones == 1 or weakened.allowed_zones > 2) then
    return ('would not survive the loss of a zone: its voters are in %d instead of %d'):format(is.zones, was.zones)
  end
end

---@type kv.Guard
return {
  doc = 'regions that survive fewer failures',
  lasting_ms = 60000,
  harm = function(_, now)
    for _, weakened in ipairs(now.weakened or {}) do
      local loss = loss_of(weakened)
      if loss then return ('region %s %s'):format(weakened.region, loss), weakened.cause end
    end
  end,
}
