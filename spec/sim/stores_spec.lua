-- Stores that are lost, join or drain, in a simulated cluster with the policies in lua/.
local small = require 'spec.sim.small'

-- Returns the zones of a region's replicas, such as 'a b c'.
local function zones(region)
  local list = {}
  for i, peer in ipairs(region.peers) do list[i] = peer.zone end
  table.sort(list)
  return table.concat(list, ' ')
end

-- Returns a condition for c:wait(): the store has no replicas, and all regions are healthy.
local function holds_nothing(store)
  return function(c) return #c:regions_on(store) == 0 and c:is_healthy() end
end

describe('a cluster', function()
  local c

  -- Creates a cluster with at least ten regions, and waits until it is balanced.
  local function start_balanced(options)
    c = small(options)
    c:load { keys = 2000, seconds = 20 }
    c:settle()
    assert.is_true(#c:regions() >= 10, c:describe())
  end

  after_each(function() c:close() end)

  it('replaces the replicas of a lost store in distinct zones, and says why', function()
    start_balanced { stores = 5 }
    local held = #c:regions_on(2)
    assert.is_true(held > 0)
    c:kill(2)
    local died = c:now()
    c:run(25)
    assert.is_true(#c:regions_on(2) >= held) -- nothing was moved yet: the store may only be restarting
    c:wait(holds_nothing(2), 200, 'all regions are whole without store 2')
    for _, region in ipairs(c:regions()) do assert.equal('a b c', zones(region)) end
    local repairs = 0
    for _, p in ipairs(c:proposals { kind = 'move', from = 2, accepted = true }) do
      if p.at > died then
        repairs = repairs + 1
        assert.matches('^2 of 3 replicas: store 2 is down for %d+ s; store %d is ', p.reason)
      end
    end
    assert.is_true(repairs >= held)
    for _, p in ipairs(c:proposals { kind = 'transfer_leader', to = 2 }) do
      -- 3 s: until then the placement driver may not know that the store is dead
      assert.is_true(p.at < died + 3, 'a dead store was chosen as leader')
    end
    for i = 1, 2000, 100 do assert.is_truthy(c:get(('user%06d'):format(i))) end
  end)

  it('moves nothing when a store restarts', function()
    start_balanced { stores = 4 }
    c:kill(1)
    c:run(10)
    local before = c:now()
    c:start(1)
    c:run(60)
    assert.is_true(c:is_healthy())
    for _, p in ipairs(c:proposals { kind = 'move' }) do assert.is_true(p.at < before, p.reason) end
  end)

  it('moves region 1 and the PD leader with it, which continues the directives', function()
    c = small { stores = 4, zones = 4 }
    local leader, free = c:regions()[1].leader, { true, true, true, true } -- `free`: stores without a replica
    for _, peer in ipairs(c:regions()[1].peers) do free[peer.store] = nil end
    local to = next(free)
    c:admin('region.move', { id = 1, from = leader, to = to })
    c:wait(function() return #c:regions_on(leader) == 0 and c:is_healthy() end, 60, 'it has moved')
    assert.equal(1, #c:regions_on(to))
    assert.same({}, c:proposals { kind = 'cancel' })
  end)

  it('drains the store of the PD leader: the next PD leader continues', function()
    start_balanced { stores = 4 }
    local pd_leader = c:regions()[1].leader
    c:admin('store.drain', { id = pd_leader })
    c:wait(holds_nothing(pd_leader), 120, 'it is empty')
  end)

  it('fills a new store, and then does nothing more', function()
    start_balanced { stores = 3 }
    local before = #c:proposals { kind = 'move' }
    local new = c:add { zone = 'a' }
    c:wait(function() return #c:regions_on(new) > 0 end, 60, 'it gets something')
    c:settle()
    local regions, moves = #c:regions(), #c:proposals { kind = 'move' } - before
    -- Zone a now has two stores, which share its replicas. Each replica moves at most once. But if the PD leader
    -- changes, the next one may repeat the moves that were under way: at most four (moves_max of balance.lua).
    assert.is_true(math.abs(#c:regions_on(new) - regions / 2) <= 2, c:describe())
    assert.is_true(moves <= #c:regions_on(new) + 4, ('%d moves'):format(moves))
    c:run(300)
    assert.equal(before + moves, #c:proposals { kind = 'move' })
    assert.is_true(c:is_healthy())
  end)

  it('empties a draining store, which can then be removed', function()
    start_balanced { stores = 4 }
    assert.has_error(function() c:admin('store.remove', { id = 4 }) end)
    c:admin('store.drain', { id = 4 })
    c:wait(holds_nothing(4), 300, 'store 4 is empty')
    assert.equal('draining', c:admin('store.show', { id = 4 }).state)
    c:admin('store.remove', { id = 4 }) -- waits until store 4 has deleted its replicas
    c:wait(function() return not c:stores()[4].up end, 60, 'store 4 has learnt that it is removed, and has stopped')
    assert.equal('v', c:get('user000001'):sub(1, 1))
  end)
end)
