local db = require 'tables'

return function(tx, ids)
  for _, id in ipairs(ids) do db.outbox:delete(tx, id) end
end
