local db = require 'tables'
return function(tx, _, row) db.outbox:insert(tx, { id = tx:unique(), order = msgpack.decode(row) }) end
