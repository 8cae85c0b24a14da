-- Scopes with `together` are balanced as groups.
local sim = require 'flotilla.sim'

--- Returns a rule file with a group of two prefixes for each tenant.
local function tenants(count)
  return ([[local rules = {}
    for t = 1, %d do rules[t] = { name = 't' .. t, scope = { prefixes = { 'row/' .. t, 'index/' .. t } }, together = true } end
    return rules]]):format(count)
end

--- Asserts that each tenant is together. Returns the most tenants that a store holds, and that one leads.
local function fullest(c, count)
  local held, led, most_held, most_led = {}, {}, 0, 0
  for t = 1, count do
    local holders, leaders = c:holders('row/' .. t), c:leaders('row/' .. t)
    assert.same({ holders, leaders, 3, 1 }, { c:holders('index/' .. t), c:leaders('index/' .. t), #holders, #leaders })
    for _, id in ipairs(holders) do held[id] = (held[id] or 0) + 1 end
    led[leaders[1]] = (led[leaders[1]] or 0) + 1
  end
  for id, n in pairs(held) do most_held, most_led = math.max(most_held, n), math.max(most_led, led[id] or 0) end
  return most_held, most_led
end

local function moves_of_groups(c, kind)
  local count = 0
  for _, p in ipairs(c:proposals { kind = kind, accepted = true }) do count = count + (p.reason:find 'its regions together' and 1 or 0) end
  return count
end

describe('groups', function()
  it('share the leaders, and then new stores, with no needless move', function()
    local c = sim.cluster { stores = 3, rules = { tenants = tenants(6) } }
    c:settle()
    assert.same({ 6, 2 }, { fullest(c, 6) })
    for zone in ('abc'):gmatch '.' do c:add { zone = zone } end
    c:settle()
    local held, led = fullest(c, 6)
    assert.same({ 3, 3 * 3 * 2 }, { held, moves_of_groups(c, 'move') })
    assert.is_true(led <= 2)
    for _, rule in ipairs(c:admin 'policy.rules') do assert.equal('holds', rule.status) end
    c:assert_at_rest(300)
    c:close()
  end)

  it('that take many plans to move are not pulled back, and end in one piece if the PD leader fails meanwhile', function()
    local c = sim.cluster { stores = 3, params = { balance = { moves_max = 1 }, prefer = { lasting_ms = 0 } }, rules = { t = tenants(2) } }
    for t = 1, 2 do
      for key in ('abcde'):gmatch '.' do c:split(('row/%d%s'):format(t, key)) end
    end
    c:settle()
    c:add { zone = 'a' }
    c:settle()
    assert.equal(7, moves_of_groups(c, 'move'))
    c:add { zone = 'b' }
    c:wait(function() return moves_of_groups(c, 'move') >= 9 end, 200)
    local pd_leader = c:regions()[1].leader
    c:kill(pd_leader)
    c:run(5)
    c:start(pd_leader)
    c:settle()
    fullest(c, 2)
    for zone in ('ab'):gmatch '.' do
      local function holder(t)
        for _, peer in ipairs(c:regions('row/' .. t)[1].peers) do
          if peer.zone == zone then return peer.store end
        end
      end
      assert.are_not.equal(holder(1), holder(2))
    end
    c:close()
  end)

  it('that are busy get a leader each', function()
    local c = sim.cluster { stores = 3, params = { placement = { weigh_ops = 2 } }, rules = { tenants = tenants(6) } }
    c:settle()
    local busy = {}
    for t = 1, 6 do busy[#busy + 1] = c:leaders('row/' .. t)[1] == c:leaders('row/1')[1] and t or nil end
    for _, t in ipairs(busy) do
      c:load { prefix = 'row/' .. t, keys = 1, rate = 20, reads = 1, seconds = math.huge, background = true }
    end
    c:wait(function() return c:leaders('row/' .. busy[1])[1] ~= c:leaders('row/' .. busy[2])[1] end, 120)
    c:settle()
    fullest(c, 6)
    c:close()
  end)

  it('stay with `balance = false`, and go only where the rules allow all their regions', function()
    local c = sim.cluster { stores = 3, rules = { tenants = tenants(4),
      fixed = "return { scope = { prefixes = { 'row/1', 'row/2' } }, balance = false }",
      old = "return { scope = { prefix = 'index/3' }, may_hold = function(store) return store.id <= 3 end }" } }
    c:settle()
    local new = c:add { zone = 'a' }
    c:settle()
    fullest(c, 4)
    for t = 1, 4 do assert.equal(t == 4 and new or 3, c:holders('row/' .. t)[3]) end
    assert.equal(2, moves_of_groups(c, 'move'))
    c:close()
  end)

  it('leave a store as a whole if its cap is too low for them', function()
    local c = sim.cluster { stores = 3, rules = { tenant = tenants(1) } }
    for key in ('abcd'):gmatch '.' do c:split('row/1' .. key) end
    c:settle()
    local new = c:add { zone = 'c' }
    c:script('rules/cap.lua', "return { scope = { prefix = 'row/' }, max_replicas = function(store) return store.id == 3 and 4 end }")
    c:settle()
    assert.same({ { 1, 2, new }, { 1, 2, new } }, { c:holders 'row/1', c:holders 'index/1' })
    c:close()
  end)
end)
