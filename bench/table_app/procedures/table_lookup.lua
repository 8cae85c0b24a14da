local db = require 'tables'

return { read_only = true, run = function(tx) assert(#db.users.by_city:range(tx, { 'city' .. math.random(100) }) == 100) end }
