local db = require 'tables'

return function(tx, user)
  local owner = db.users.by_email:get(tx, user.email)
  if owner and owner.id ~= user.id then return nil, 'the email is taken' end
  db.users:put(tx, user)
end
