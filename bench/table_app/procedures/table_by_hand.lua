-- What table_insert does, without flotilla.tables: the same checks, keys and values.
local keys = require 'flotilla.keys'

local function is_integer(x) return type(x) == 'number' and x % 1 == 0 and x >= -2 ^ 53 and x <= 2 ^ 53 end

return function(tx)
  local id = math.random(2 ^ 30) * 2 ^ 15 + math.random(2 ^ 15)
  local row = { id = id, email = id .. '@example.com', city = 'city' .. id % 1000, age = id % 90 }
  for name in pairs(row) do assert(name == 'id' or name == 'email' or name == 'city' or name == 'age') end
  assert(is_integer(row.id) and type(row.email) == 'string' and (row.city == nil or type(row.city) == 'string') and is_integer(row.age))
  local part = keys.encode(id)
  local key, by_email = keys.encode 'users' .. part, keys.encode('users.by_email', row.email)
  assert(not tx:get(key) and not tx:get(by_email))
  tx:put(key, msgpack.encode(row))
  tx:put(by_email, part)
  tx:put(keys.encode('users.by_city', row.city or false) .. part, part)
end
