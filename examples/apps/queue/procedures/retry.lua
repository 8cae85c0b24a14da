-- Puts a job back in its old place, or aside after five attempts. The receipt's timer calls this, and so may a worker.
return function(tx, receipt)
  local text = tx:get(receipt)
  if not text then return nil, 'the receipt has expired' end
  local job = json.decode(text)
  tx:delete(receipt)
  tx:cancel(receipt)
  tx:put(job.queue .. (job.attempt < 5 and '/ready/' or '/failed/') .. job.id, text)
end
