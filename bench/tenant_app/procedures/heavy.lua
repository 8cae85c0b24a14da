-- Increments the key, and keeps a worker busy for a millisecond or two.
---@param tx flotilla.Tx
---@param key string
return function(tx, key)
  tx:add(key, 1)
  local texts = {}
  for i = 1, 2000 do texts[i % 50] = ('%d %f'):format(i, i / 3) end
  return #texts
end
