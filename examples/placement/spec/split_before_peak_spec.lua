local world = require 'spec.world'

it('splits the sale before it begins, and merges it only after it', function()
  local c = world('fra ams par', 'split_before_peak', { time_of_day = '16:55', params = { merge = { cooldown_ms = 60000 } } })
  c:settle()
  assert.equal(1, #c:regions 'sale/')
  c:run(360 - c:now())
  assert.equal(8, #c:regions 'sale/')
  c:run(3300)
  assert.equal(8, #c:regions 'sale/')
  c:wait(function() return #c:regions 'sale/' == 1 end, 1800, 'the regions are merged')
  c:close()
end)
