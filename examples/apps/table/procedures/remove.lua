local db = require 'tables'

return function(tx, id) return db.users:delete(tx, id) end
