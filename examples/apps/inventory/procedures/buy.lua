-- Turns a hold into a sale. Either this or the hold's timer comes first, so an item is never sold and put back.
return function(tx, hold)
  local item = tx:get(hold)
  if not item then return nil, 'the hold has ended' end
  tx:delete(hold)
  tx:cancel(hold)
  tx:add('sold/' .. item, 1)
  return item
end
