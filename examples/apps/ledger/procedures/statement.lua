local db = require 'tables'

-- Returns a page of an account's entries, the newest first, and the cursor for the next page.
return { read_only = true, run = function(tx, account, cursor)
  return db.entries:range(tx, { account, reverse = true, limit = 100, after = cursor })
end }
