-- Ends a job. Of all workers that have had it, this succeeds for one.
return function(tx, receipt)
  if not tx:get(receipt) then return nil, 'the receipt has expired' end
  tx:delete(receipt)
  tx:cancel(receipt)
  return true
end
