-- A table of users with an index by city. Give its callers only the right `call`: then nobody can bypass the index.
--
--   user/ID        the row, as JSON
--   city/CITY/ID   empty
local users = {}

function users.get(tx, id)
  local text = tx:get('user/' .. id)
  return text and json.decode(text)
end

-- Replaces a row and its entry in the index; `user` nil deletes them.
function users.set(tx, id, user)
  local old = users.get(tx, id)
  if old then tx:delete('city/' .. old.city .. '/' .. id) end
  if not user then return tx:delete('user/' .. id) end
  tx:put('user/' .. id, json.encode(user))
  tx:put('city/' .. user.city .. '/' .. id, '')
end

return users
