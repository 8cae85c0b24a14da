-- Takes one item from the stock for ten minutes, and returns the name of that hold.
return function(tx, item)
  if tx:add('stock/' .. item, -1) < 0 then return nil, 'sold out' end -- a refusal undoes the call's writes
  local hold = 'stock/' .. item .. '/' .. tx:unique()                 -- beside its stock, so most likely in one region
  tx:put(hold, item)
  tx:schedule(hold, '10m', 'release', hold)
  return hold
end
