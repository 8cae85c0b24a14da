local world = require 'spec.world'

it('repairs the trades at once, but balances them only after five', function()
  local c = world('fra ams par', 'quiet_hours', { time_of_day = '16:45' })
  for i = 1, 8 do c:split('trade/' .. i) end
  local fra = c:add { zone = 'fra' }
  c:add { zone = 'ams' }
  c:settle()
  assert.same({ 1, 2, 3 }, c:holders 'trade/')
  assert.matches('rule quiet_hours lets 0 of', tostring(c:why(c:regions('trade/')[1])):gsub('%s+', ' '), nil)

  c:kill(1)
  c:settle()
  assert.same({ 2, 3, fra }, c:holders 'trade/')

  c:run(900 - c:now())
  c:settle()
  assert.equal(4, #c:holders 'trade/')
  c:close()
end)
