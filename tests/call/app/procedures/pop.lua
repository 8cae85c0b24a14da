return function(tx)
  local job = tx:get 'job'
  if not job then return tx:wait() end
  tx:delete 'job'
  return job
end
