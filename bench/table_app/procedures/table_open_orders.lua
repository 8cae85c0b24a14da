local db = require 'tables'

return { read_only = true, run = function(tx) return #db.orders:range(tx, { from = 0, limit = 100 }) end }
