-- Reads `count` keys, and writes each with its number plus one. Returns their sum.
return function(tx, prefix, count, other)
  local keys, sum = {}, 0
  for i = 1, tonumber(count) do keys[i] = prefix .. i end
  if other then tx:get(other) end
  local values = tx:get_many(keys)
  for _, key in ipairs(keys) do
    local number = (values[key] or 0) + 1
    tx:put(key, number)
    sum = sum + number
  end
  return sum
end
