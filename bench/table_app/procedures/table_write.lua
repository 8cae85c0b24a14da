local db = require 'tables'

-- Gives an order another customer. bench/tables.sh sets the number of orders.
return function(tx) assert(db.orders:update(tx, math.random(1000000), { customer = math.random(100000) })) end
