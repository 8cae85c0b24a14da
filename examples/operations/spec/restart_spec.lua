local sim = require 'flotilla.sim'

it('restarts one zone after the other, each without leaders', function()
  local zones = { 'fra', 'ams', 'par' }
  local c = sim.cluster { stores = { { zone = 'fra' }, { zone = 'ams' }, { zone = 'par' } } }
  c:script('verbs/restart.lua', io.open('verbs/restart.lua'):read '*a')
  for i = 1, 5 do c:split('k' .. i) end
  c:settle()
  assert.error_matches(function() c:admin('restart.next', { zone = 'rome' }) end, 'no store is up in the zone rome')
  for id, zone in ipairs(zones) do
    c:admin('restart.next', { zone = zone })
    for _, store in ipairs(c:admin 'store.list') do
      assert.equal(store.id == id, store.flags.maintenance or false)
      assert.is_true(store.id ~= id or store.leaders == 0)
    end
    if id == 1 then
      assert.error_matches(function() c:admin('restart.next', { zone = 'ams' }) end, 'cannot wait until the zone before has restarted')
    end
    c:stop(id)
    c:run(5)
    c:start(id)
  end
  assert.equal('done', c:admin 'restart.next')
  assert.same({}, c:admin('store.show', { id = 3 }).flags)
  c:close()
end)
