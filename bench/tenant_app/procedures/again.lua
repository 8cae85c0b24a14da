-- Restarts the job when it is done.
---@param tx flotilla.Tx
return function(tx) tx:schedule('again', 1, 'job') end
