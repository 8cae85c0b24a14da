-- `policy pause`, with the shipped policy and with one that knows nothing of pauses.
local small = require 'spec.sim.small'

local RESTLESS = [[return { api = 1, name = 'own', version = '1', kind = 'placement',
params = require('lib.round').params(), plan = function(view)
  local region = view:region(1)
  return { { kind = 'split', region = region, key = ('\0\0\0\1%.0f'):format(9e12 - view.now), reason = 'a repair, honestly' } }
end }]]

describe('a pause', function()
  local c
  after_each(function() c:close() end)

  local function kill_a_follower()
    local region = c:regions()[1]
    local id = region.peers[region.peers[1].store == region.leader and 2 or 1].store
    c:kill(id)
    return id
  end

  it('holds splits back, outlasts a restart of all stores, and ends by itself', function()
    c = small { stores = 3 }
    c:admin('policy.pause', { duration = '2m', reason = 'load test' })
    for id = 1, 3 do c:kill(id) end
    for id = 1, 3 do c:start(id) end
    c:run(15)
    c:load { keys = 1000, seconds = 10 }
    c:run(60)
    assert.equal(1, #c:regions())
    assert.matches('^until .*Z, except repairs, by spec: load test$', c:admin('policy.list').paused)
    assert.matches('the policies are paused', c:admin('plan.last').notes)
    c:wait(function() return #c:regions() > 1 end, 90)
    assert.is_nil(c:admin('policy.list').paused)
  end)

  it('lets repairs go on, unless they are paused too', function()
    c = small { stores = 4 }
    c:settle(20)
    c:admin('policy.pause', { repairs = true })
    local lost = kill_a_follower()
    c:run(90)
    assert.equal(1, #c:regions_on(lost))
    assert.matches('repairs are paused', c:admin('store.drain', { id = lost, dry_run = true }).note)
    c:admin('policy.pause')
    c:wait(function() return #c:regions_on(lost) == 0 end)
  end)

  it("lets an administrator's move finish, also that of a leader", function()
    c = small { stores = 3 }
    c:admin('policy.pause', { repairs = true })
    local to, from = c:add {}, c:regions()[1].leader
    c:wait(function() return c:has_heartbeat(to) end)
    c:admin('region.move', { id = 1, from = from, to = to })
    c:wait(function() return #c:regions_on(from) == 0 end, 25)
  end)

  it('binds a policy that ignores it, and repairs in its place', function()
    c = small { stores = 4 }
    c:settle(20)
    c:admin('policy.pause')
    c:script('pd.lua', RESTLESS)
    local lost = kill_a_follower()
    c:wait(function() return #c:regions_on(lost) == 0 end, 120)
    assert.equal(1, #c:regions())
    c:admin('policy.resume')
    c:wait(function() return #c:regions() > 1 end)
  end)

  it('is refused with a wrong duration or reason, and the earlier one stays', function()
    c = small { stores = 3 }
    c:admin('policy.pause', { reason = 'first' })
    for _, duration in ipairs { '', '2', '0s', '-1h', '31d', 'soon' } do
      assert.error_matches(function() c:admin('policy.pause', { duration = duration }) end, '30d')
    end
    for _, reason in ipairs { '\27[2J', 'a\nb', '\255', ('x'):rep(201) } do
      assert.error_matches(function() c:admin('policy.pause', { reason = reason }) end, 'printable')
    end
    assert.matches('first$', c:admin('policy.list').paused)
  end)
end)
