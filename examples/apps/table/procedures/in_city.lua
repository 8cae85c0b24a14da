local db = require 'tables'

-- Returns a page of the users of a city, and the cursor for the next one. A read-only procedure adds nothing to the log.
return { read_only = true, run = function(tx, city, cursor) return db.users.by_city:range(tx, { city, limit = 100, after = cursor }) end }
