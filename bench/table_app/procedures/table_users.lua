local db = require 'tables'

-- Adds a city with 100 users, whose ids are spread over the table.
return function(tx)
  local city = tx:add('cities', 1)
  for i = 1, 100 do db.users:insert(tx, { id = i * 1000 + city, email = i .. '@' .. city, city = 'city' .. city, age = i }) end
end
