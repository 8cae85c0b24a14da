local db = require 'tables'

return function(tx)
  local id = math.random(2 ^ 30) * 2 ^ 15 + math.random(2 ^ 15)
  db.users:insert(tx, { id = id, email = id .. '@example.com', city = 'city' .. id % 1000, age = id % 90 })
end
