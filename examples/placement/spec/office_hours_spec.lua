local world = require 'spec.world'

it('hands the tickets from Sydney to Frankfurt at 07:00', function()
  local c = world('fra nyc syd', 'office_hours', { time_of_day = '06:50' })
  c:settle()
  assert.same({ 'syd' }, c:leaders('ticket/', 'zone'))
  c:run(660 - c:now())
  assert.same({ 'fra' }, c:leaders('ticket/', 'zone'))
  c:assert_at_rest()
  c:close()
end)
