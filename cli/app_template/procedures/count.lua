-- Adds one to a counter, and returns the new count. `flotilla call -n NAMESPACE count visits` runs it.
---@param tx flotilla.Tx
---@param name string
return function(tx, name)
  if type(name) ~= 'string' then return nil, 'name a counter' end
  local key = 'count/' .. name
  local count = (tonumber(tx:get(key)) or 0) + 1
  tx:put(key, tostring(count))
  return count
end
