-- Appends 250 jobs to the queue.
return function(tx)
  for _ = 1, 250 do tx:put('queue/' .. tx:unique(), 'job') end
end
