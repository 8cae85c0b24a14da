local db = require 'tables'

-- Returns all members, as the table has them and as its index has them.
return {
  read_only = true,
  run = function(tx)
    local all = { all = true, limit = 1000 }
    return { (db.members:range(tx, all)), (db.members.by_email:range(tx, all)) }
  end,
}
