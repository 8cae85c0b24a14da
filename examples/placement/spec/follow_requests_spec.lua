local world = require 'spec.world'

it('leads the sessions where their requests come from', function()
  local c = world('fra ams par nyc', 'follow_requests')
  for _, zone in ipairs { 'nyc', 'ams' } do
    c:load { prefix = 'session/', keys = 10, zone = zone, rate = 5, seconds = 180, reads = 0.5 }
    assert.same({ zone }, c:leaders('session/', 'zone'))
  end
  c:close()
end)
