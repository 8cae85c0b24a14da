-- A read-modify-write of one key.
return function(tx)
  local n = (tonumber(tx:get 'counter') or 0) + 1
  tx:put('counter', tostring(n))
  return n
end
