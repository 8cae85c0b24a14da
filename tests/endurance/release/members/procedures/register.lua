local db = require 'tables'

-- Sets a member's address. Does nothing if more than `earlier` calls have already succeeded.
return function(tx, earlier, id, email)
  local calls = tonumber(tx:get('calls')) or 0
  assert(calls >= earlier, 'an acknowledged call is lost')
  if calls > earlier then return 'repeated' end
  db.members:put(tx, { id = id, email = email })
  tx:add('calls', 1)
  return 'done'
end
