-- A token bucket that holds `burst` tokens, and gains one every `interval_ms`. Takes a token and returns how many are
-- left; or refuses with the milliseconds until there is one.
--
-- The bucket is a single number: the time at which it is full again. Then its key expires, so idle users take no room.
return function(tx, name, burst, interval_ms)
  local key = 'bucket/' .. name
  local refill_ms = math.max((tonumber(tx:get(key)) or 0) - tx.now, 0) + interval_ms
  local spare_ms = burst * interval_ms - refill_ms
  if spare_ms < 0 then return nil, -spare_ms end
  tx:put(key, tx.now + refill_ms, { ttl_ms = refill_ms })
  return math.floor(spare_ms / interval_ms)
end
