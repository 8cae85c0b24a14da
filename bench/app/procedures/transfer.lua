-- Moves 1 from one account to another.
---@param from string
---@param to string
return function(tx, from, to)
  local a, b = tonumber(tx:get(from)), tonumber(tx:get(to))
  if a < 1 then return nil, 'the account is empty' end
  tx:put(from, tostring(a - 1))
  tx:put(to, tostring(b + 1))
end
