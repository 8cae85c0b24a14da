return function(tx, item)
  local key = 'stock/' .. item
  local left = tonumber(tx:get(key)) or 0
  if left < 1 then return nil, 'sold out' end
  tx:put(key, tostring(left - 1))
  return left - 1
end
