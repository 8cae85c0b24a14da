local world = require 'spec.world'

it('gives the shoppers of each continent local reads and writes in turn', function()
  local c = world('fra ams nyc sfo syd mel', 'follow_the_sun', { distances = [[
    area=eu area=us 100ms
    area=us area=au 160ms
    area=au area=eu 250ms
    fra ams 8ms
    nyc sfo 60ms
    syd mel 12ms
  ]] })
  for _, day in ipairs { { 'syd', 12 }, { 'fra', 8 }, { 'nyc', 60 } } do
    local zone, neighbour_ms = unpack(day)
    c:load { prefix = 'cart/', keys = 10, zone = zone, rate = 4, seconds = 420, reads = 0.5 }
    assert.same({ zone }, c:leaders('cart/', 'zone'))
    local takes = c:latency(zone, 'cart/1')
    assert.near(neighbour_ms, takes.read_ms, 3)
    assert.near(neighbour_ms, takes.write_ms, 3)
    c:run(600) -- a quicker return to a store would count as thrashing
  end
  c:close()
end)
