-- Pops 250 jobs, and appends as many: it ages the queue quickly.
return function(tx)
  local jobs = tx:scan { prefix = 'queue/', limit = 250 }
  if #jobs < 250 then return nil, 'the queue is too short' end
  for _, job in ipairs(jobs) do
    tx:delete(job.key)
    tx:put('queue/' .. tx:unique(), job.value)
  end
end
