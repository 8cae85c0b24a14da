---@param tx flotilla.Tx
---@param key string
---@param value string
return function(tx, key, value) tx:put(key, value) end
