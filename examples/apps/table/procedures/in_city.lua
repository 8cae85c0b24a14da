local users = require 'lib.users'

-- Returns the first hundred users of a city. A procedure that is read-only adds nothing to the log.
return { read_only = true, run = function(tx, city)
  local prefix, found = 'city/' .. city .. '/', {}
  for i, row in ipairs(tx:scan { prefix = prefix, limit = 100 }) do found[i] = users.get(tx, row.key:sub(#prefix + 1)) end
  return found
end }
