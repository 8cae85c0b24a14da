-- Puts a held item back. The hold's timer calls this, and so may a customer who gives up.
return function(tx, hold)
  local item = tx:get(hold)
  if not item then return nil, 'the hold has ended' end
  tx:delete(hold)
  tx:cancel(hold)
  tx:add('stock/' .. item, 1)
end
