local db = require 'tables'

return function(tx, order)
  db.orders:insert(tx, order)
  db.outbox:insert(tx, { id = tx:unique(), order = order })
end
