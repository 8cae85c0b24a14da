--- The built-in procedure `.delete`: as the `each` of a job, it deletes a range of any size.
---@param tx flotilla.Tx
---@param key string
return function(tx, key) tx:delete(key) end
