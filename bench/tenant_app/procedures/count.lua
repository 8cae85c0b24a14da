---@param tx flotilla.Tx
---@param key string
return function(tx, key) return tx:add(key, 1) end
