local db = require 'tables'

-- Adds the orders with the ids in `new`, and deletes those in `old`.
return function(tx, new, old)
  for _, id in ipairs(new) do db.orders:insert(tx, { id = id, customer = 1, total = 1 }) end
  for _, id in ipairs(old) do db.orders:delete(tx, id) end
end
