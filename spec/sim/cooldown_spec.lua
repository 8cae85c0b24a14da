-- What cooldowns, pauses and regions without a leader must not hold back.
local sim = require 'flotilla.sim'

local c
after_each(function() c:close() end)

it('the steps of successive merges do not count as going back and forth', function()
  c = sim.cluster { seed = 2, stores = 5, zones = 5, params = { merge = { cooldown_ms = 150000 } } }
  for i = 11, 40 do c:split('k' .. i) end
  for _ = 1, 30 do
    c:run(20)
    assert.same({}, c:ask('cluster.overview').paused or {})
  end
  assert.is_true(#c:regions() < 10)
end)

it("a full disk does not wait for the cooldown after an administrator's transfer", function()
  c = sim.cluster { stores = { { zone = 'a' }, { zone = 'b' }, { zone = 'c', capacity = 3e6 } } }
  c:split 'u'
  c:run(5)
  local written = 0
  while c:stores()[3].available_bytes > 0.09 * 3e6 do
    c:load { first = written + 1, keys = 20, bytes = 1000, seconds = 2 }
    written = written + 20
  end
  c:run(70)
  local region = c:regions('user')[1]
  c:admin('region.transfer_leader', { id = region.id, store = region.leader % 2 + 1 })
  c:run(3)
  c:add { zone = 'c' }
  c:wait(function() return c:holders('user')[3] ~= 3 end, 30, 'relief')
end)

it('a preferred leader does not wait for a region that has no leader', function()
  c = sim.cluster { stores = 6, zones = 6, rules = { all = [[return {
    { name = 'far', scope = { prefix = 'z/' }, may_hold = function(s) return s.id >= 4 end },
    { name = 'near', scope = { prefix = 'a/' }, may_hold = function(s) return s.id <= 3 end,
      prefer_leader = function(s) return s.flags.best and 1 or 0 end } }]] } }
  c:settle(20)
  local function holds_region_1(store)
    for _, peer in ipairs(c:regions()[1].peers) do
      if peer.store == store then return true end
    end
  end
  for from = 4, 6 do
    for to = 1, 3 do
      if holds_region_1(from) and not holds_region_1(to) then
        c:admin('region.move', { id = 1, from = from, to = to })
        c:run(15)
      end
    end
  end
  for store = 4, 6 do c:kill(store) end
  c:run(5)
  c:admin('region.transfer_leader', { id = 1, store = c:regions()[1].leader % 3 + 1 })
  c:run(20)
  local best = c:leaders('a/')[1] % 3 + 1
  c:admin('store.set', { id = best, flags = { best = true } })
  c:wait(function() return c:leaders('a/')[1] == best end, 300)
end)

-- Returns a rule that prefers store 2 as the leader of the keys k... while the condition holds, and else store 3.
local function leads_on_2(condition)
  return ([[return { scope = { prefix = 'k' },
    prefer_leader = function(store, _, context) return store.id == (%s and 2 or 3) end }]]):format(condition)
end

local function is_paused() return next(c:ask('cluster.overview').paused or {}) ~= nil end

it('a reload of the scripts ends a pause', function()
  c = sim.cluster { params = { pd = { cooldown_ms = 1000 } }, rules = { r = leads_on_2 'context.region.leader == 3' } }
  c:wait(is_paused, 120)
  local other = c:leaders('k')[1] == 2 and 3 or 2
  c:script('rules/r.lua', leads_on_2(other == 2))
  c:wait(function() return c:leaders('k')[1] == other end, 30)
end)

it('leaders that return after restarts do not count as going back and forth', function()
  c = sim.cluster { params = { pd = { cooldown_ms = 1000 } }, rules = { r = leads_on_2 'context.now % 60000 < 30000' } }
  for _ = 1, 8 do
    c:run(20)
    local pd_leader, leader = c:regions()[1].leader, c:leaders('k')[1]
    local id = pd_leader ~= 1 and 1 or leader == 2 and 3 or 2
    c:stop(id)
    c:start(id)
    assert.is_false(is_paused())
  end
end)

it('a leader leaves a slow disk during the pause for slow rounds', function()
  local path = os.tmpname()
  local file = assert(io.open(path, 'wb'))
  file:write(require 'spec.sim.made_up_capture' { stores = 3, regions = 2 })
  file:close()
  c = sim.cluster { capture = path, rules = { r = leads_on_2 'context.now % 1260000 < 630000' } }
  os.remove(path)
  c:run(8 * 630)
  assert.matches('moved by hand, or too often', tostring(c:why(c:regions('k')[1])))
  local leader = c:leaders('k')[1]
  for id = 1, 3 do c:slow(id, id == leader and 200 or 1) end
  c:wait(function() return c:leaders('k')[1] ~= leader end, 60)
end)
