-- Returns a simulated cluster that runs the policies in lua/. Regions have some kilobytes and cooldowns last some
-- seconds, so that a few minutes with little data show the same as a day with much data. To run the specs with other
-- random numbers: SEED=17 busted --run=sim
--
--   local c = small { stores = 5, params = { balance = { tolerance = 0.2 } } }
--
-- The options are those of sim.cluster(). Parameters that `params` does not set have the values below.

local sim = require 'flotilla.sim'

local default_params = {
  pd = { rest_ms = 10000 }, -- the former name of cooldown_ms
  placement = { max_down_ms = 30000, weigh_bytes = 20000 },
  split = { max_bytes = 20000, min_bytes = 2000, max_ops = 200, settle_ms = 10000 },
}

return function(options)
  local config, merged = {}, {}
  for name, value in pairs(options or {}) do config[name] = value end
  for _, given in ipairs { default_params, config.params or {} } do
    for script, values in pairs(given) do
      merged[script] = merged[script] or {}
      for name, value in pairs(values) do merged[script][name] = value end
    end
  end
  config.params = merged
  config.policies = config.policies or 'lua'
  return sim.cluster(config)
end
