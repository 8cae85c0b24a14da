local world = require 'spec.world'

it('gives a restarted store two leaders a minute, until it has its share', function()
  local c = world('fra ams par', '', { params = { placement = { leaders_per_min = 2 } } })
  for i = 1, 16 do c:split('key' .. i) end
  c:settle()
  for id = 2, 1, -1 do -- store 1 is the PD leader
    c:stop(id)
    c:start(id)
    c:run(80)
    assert.equal(2, c:stores()[id].leaders)
    c:settle()
    assert.is_true(c:stores()[id].leaders >= 5)
  end
  c:close()
end)
