-- Waits for a job, and lends it to the caller for a time. Returns a receipt, the job's body, and the attempt, from 1.
return function(tx, queue, time)
  local row = tx:scan { prefix = queue .. '/ready/', limit = 1 }[1]
  if not row then return tx:wait() end -- runs again when that range changes
  local job, receipt = json.decode(row.value), queue .. '/taken/' .. tx:unique()
  job.attempt = job.attempt + 1
  tx:delete(row.key)
  tx:put(receipt, json.encode(job))
  tx:schedule(receipt, time or '30s', 'retry', receipt)
  return receipt, job.body, job.attempt
end
