-- Schedules 5,000 slow timers that are due at once.
---@param tx flotilla.Tx
return function(tx)
  for i = 1, 5000 do tx:schedule('t/' .. i, 1, 'heavy', 't/' .. i) end
end
