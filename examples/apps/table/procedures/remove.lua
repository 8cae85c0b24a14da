local users = require 'lib.users'

return function(tx, id) users.set(tx, id, nil) end
