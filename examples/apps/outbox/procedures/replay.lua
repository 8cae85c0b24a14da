local jobs, keys = require 'flotilla.jobs', require 'flotilla.keys'

-- Makes a new event for every order, in the background: for a receiver that has lost its data.
return function(tx) jobs.start(tx, 'replay', { prefix = keys.encode 'orders', each = 'announce' }) end
