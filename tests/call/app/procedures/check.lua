return function(tx) tx:check('absent', { exists = true }) end
