-- Returns a simulated cluster with two zones on each of three continents, with these further options.
local sim = require 'flotilla.sim'

local ZONES = { { 'nyc', 'us' }, { 'fra', 'eu' }, { 'sin', 'ap' }, { 'iad', 'us' }, { 'ams', 'eu' }, { 'hkg', 'ap' } }

return function(options)
  options = options or {}
  options.stores = {}
  for i, zone in ipairs(ZONES) do options.stores[i] = { zone = zone[1], labels = { area = zone[2] } } end
  options.distances = options.distances or [[
    area=eu area=us 100ms
    area=us area=ap 150ms
    area=ap area=eu 200ms
    fra ams 10ms
    nyc iad 10ms
    sin hkg 30ms
  ]]
  return sim.cluster(options)
end
