local db = require 'tables'

-- Adds a row to a table of tables.lua. `flotilla call -n NAMESPACE sign_up ada ada@example.com` runs it.
---@param tx flotilla.Tx
---@param name string
---@param email string
---@param city? string
return function(tx, name, email, city)
  if not email then return nil, 'give a name and an email' end
  if db.users:get(tx, name) then return nil, 'the name is taken' end
  if db.users.by_email:get(tx, email) then return nil, 'the email is taken' end
  db.users:insert(tx, { name = name, email = email, city = city })
end
