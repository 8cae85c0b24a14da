-- Increments the key from a timer that is due at once.
---@param tx flotilla.Tx
---@param key string
return function(tx, key) tx:schedule(key, 1, 'count', key) end
