local db = require 'tables'
return function(tx, id, may_owe) db.accounts:insert(tx, { id = id, balance = 0, last_entry = 0, may_owe = may_owe }) end
