-- Adds a job to a queue. Unique ids ascend, so the oldest job has the lowest key.
return function(tx, queue, body)
  local job = { queue = queue, id = tx:unique(), body = body, attempt = 0 }
  tx:put(queue .. '/ready/' .. job.id, json.encode(job))
end
