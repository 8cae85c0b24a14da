local world = require 'spec.world'

it('replaces the other replicas of a store that is down, and that of the archive only later', function()
  local c = world('fra ams par nyc', 'wait_longer')
  c:settle()
  local archive = c:regions('archive/')[1]
  c:kill(archive.leader)
  c:run(550)
  assert.equal(1, #c:regions_on(archive.leader))
  assert.matches('wait_longer', tostring(c:why(archive)))
  c:wait(function() return #c:regions_on(archive.leader) == 0 end, 100)
  c:close()
end)
