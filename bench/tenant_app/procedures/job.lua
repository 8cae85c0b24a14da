-- Rewrites all rows, over and over.
local jobs = require 'flotilla.jobs'

---@param tx flotilla.Tx
return function(tx) jobs.start(tx, 'all', { prefix = 'row/', each = 'touch', done = 'again', replace = true }) end
