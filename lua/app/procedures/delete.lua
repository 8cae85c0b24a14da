-- flotilla: app/procedures/delete.lua
--- The built-in procedure `.delete`: the `each` of the job that jobs.delete_range() starts.
---@param tx flotilla.Tx
---@param key string
return function(tx, key) tx:delete(key) end
