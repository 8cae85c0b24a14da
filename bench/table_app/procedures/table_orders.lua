local db = require 'tables'

-- Adds the next 1,000 orders.
return function(tx)
  local last = tx:add('orders', 1000)
  for id = last - 999, last do db.orders:insert(tx, { id = id, customer = math.random(100000), total = id % 500 }) end
end
