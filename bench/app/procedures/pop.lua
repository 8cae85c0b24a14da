-- Takes the oldest job from the queue.
return function(tx)
  local job = tx:scan { prefix = 'queue/', limit = 1 }[1]
  if not job then return nil, 'the queue is empty' end
  tx:delete(job.key)
  return job.value
end
