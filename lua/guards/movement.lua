-- flotilla: guards/movement.lua
--
-- Each move costs a copy, and each transfer delays requests. A region that keeps going back to a store that it has left, with
-- the same load and the same stores, gains nothing by that. Few regions must go back often, or many twice.

local OFTEN, MANY = 3, 8

---@type kv.Guard
return {
  doc = 'regions that go back and forth without end',
  harm = function(_, now)
    for _, cause in ipairs(now.causes) do
      local most, twice = 0, 0
      for _, returns in ipairs(cause.returns) do
        most = math.max(most, returns)
        if returns >= 2 then twice = twice + 1 end
      end
      if most >= OFTEN or twice >= MANY then
        return ('regions keep going back to stores that they have left (%d moves, %d leader transfers)'):format(
          cause.moves, cause.transfers), cause
      end
    end
  end,
}
