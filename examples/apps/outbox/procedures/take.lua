local db = require 'tables'

-- Waits for events. If their relay dies, another gets them after 30 seconds: receivers must ignore an id that they know.
return function(tx, relay)
  local events, holder = db.outbox:range(tx, { all = true, limit = 100 }), tx:get 'relay'
  if not events[1] or holder and holder ~= relay then return tx:wait() end
  tx:put('relay', relay, { ttl_ms = 30000 })
  return events
end
