local users = require 'lib.users'

return function(tx, id, user)
  if type(user.city) ~= 'string' or user.city:find '/' then return nil, 'a user needs a city, without a slash' end
  users.set(tx, id, user)
end
