-- Returns a simulated cluster with one store in each of these zones, and with these rules of the folder rules/.
local sim = require 'flotilla.sim'

local AREAS = { fra = 'eu', ams = 'eu', par = 'eu', nyc = 'us', sfo = 'us', syd = 'au', mel = 'au' }

return function(zones, rules, options)
  options = options or {}
  options.stores, options.rules = {}, {}
  for zone in zones:gmatch '%S+' do table.insert(options.stores, { zone = zone, labels = { area = AREAS[zone] } }) end
  for name in rules:gmatch '%S+' do table.insert(options.rules, 'rules/' .. name .. '.lua') end
  return sim.cluster(options)
end
