-- Caps, and what `policy rules` says of soft rules that are not met and of labels that no store has.
local sim = require 'flotilla.sim'

--- Returns a settled cluster with regions that begin at these keys, and then gets these rules.
local function cluster(stores, keys, rules)
  local c = sim.cluster { stores = stores }
  for key in keys:gmatch '%S+' do c:split(key) end
  for name, text in pairs(rules) do c:script(('rules/%s.lua'):format(name), text) end
  c:settle()
  return c
end

local function status_of(c, name)
  for _, rule in ipairs(c:admin 'policy.rules') do
    if rule.name == name then return rule.status end
  end
end

local function reasons_of(c, prefix)
  local texts = {}
  for _, region in ipairs(c:regions(prefix)) do
    for _, store in ipairs(c:why(region).stores) do texts[#texts + 1] = table.concat(store.reasons, '\n') end
  end
  return table.concat(texts, '\n')
end

describe('max_replicas', function()
  it('follows a flag, holds back no repair, and says why a store gets no more', function()
    local c = cluster(6, 'a b c d e f g h i j k', { cap = 'return { max_replicas = function(store) return store.flags.cap end }' })
    assert.equal(6, #c:regions_on(4))
    c:admin('store.set', { id = 4, flags = { cap = 2 } })
    c:settle()
    assert.same({ 2, 10, 'holds' }, { #c:regions_on(4), #c:regions_on(1), status_of(c, 'cap') })
    assert.matches('rule cap has max_replicas = 2: with this region, store 4 has 3', reasons_of(c, ''))
    c:kill(1)
    c:wait(function() return #c:regions_on(1) == 0 end, 200)
    c:settle()
    assert.matches('^not met: rules/cap.lua:1: max_replicas: store 4 holds 12 of its regions, and may hold 2', status_of(c, 'cap'))
    assert.equal('zone', c:survives())
    c:start(1)
    c:settle()
    assert.same({ 2, 'holds' }, { #c:regions_on(4), status_of(c, 'cap') })
    c:close()
  end)

  it('counts only its scope, and outweighs a preference', function()
    local c = cluster({ { zone = 'a' }, { zone = 'b' }, { zone = 'c' }, { zone = 'd' } }, 'a b k k1 k2 k3', { k = [[
      return { scope = { prefix = 'k' }, max_replicas = 3, prefer_replica = function(store) return store.id <= 3 end }]] })
    local held = { 0, 0, 0, 0 }
    for _, region in ipairs(c:regions 'k') do
      for _, peer in ipairs(region.peers) do held[peer.store] = held[peer.store] + 1 end
    end
    assert.same({ { 3, 3, 3, 3 }, 'holds' }, { held, status_of(c, 'k') })
    c:close()
  end)

  it('does not ask its hook about a store that was removed', function()
    local c = cluster({ { zone = 'a' }, { zone = 'b' }, { zone = 'c' }, { zone = 'd', labels = { old = 'yes' } } }, 'a', {})
    c:admin('store.drain', { id = 4 })
    c:settle()
    c:admin('store.remove', { id = 4 })
    c:script('rules/cap.lua', 'return { max_replicas = function(store) return store.labels.old and error "no size" end }')
    c:run(10)
    assert.matches('^holds', status_of(c, 'cap'))
    c:close()
  end)

  it('counts as absent while its hook fails', function()
    local c = cluster(4, 'a b c', { cap = 'return {\n max_replicas = function(store) return store.flags.cap end }' })
    c:admin('store.set', { id = 4, flags = { cap = 'few' } })
    c:run(10)
    assert.matches('rules/cap.lua:2: max_replicas must return a number of at least 0, or nil, not few', status_of(c, 'cap'))
    assert.is_truthy(c:decisions())
    c:close()
  end)
end)

it('max_leaders counts the stores of a host together', function()
  local stores = {}
  for i, host in ipairs { 'x', 'y', 'z', 'x' } do stores[i] = { zone = host, host = host } end
  local c = cluster(stores, 'k k1 k2 k3 k4 k5', { k = [[
    return { scope = { prefix = 'k' }, max_leaders = { host = 3 },
      prefer_leader = function(store) return store.labels.host == 'x' end }]] })
  local function led_by_x()
    local count = 0
    for _, region in ipairs(c:regions 'k') do count = count + (stores[region.leader].host == 'x' and 1 or 0) end
    return count
  end
  assert.same({ 3, 'holds' }, { led_by_x(), status_of(c, 'k') })
  assert.matches('rule k has max_leaders = 3: with this region, host=x leads 4', reasons_of(c, 'k'))
  c:script('rules/k.lua', "return { scope = { prefix = 'k' }, max_leaders = { host = 1 } }")
  c:settle()
  assert.equal(2, led_by_x())
  assert.matches('^not met: rules/k.lua:1: max_leaders: host=[xyz] leads 2 of its regions, and may lead 1', status_of(c, 'k'))
  c:close()
end)

it('region why names an earlier copy of placement.lua that miscounts max_leaders for a label', function()
  local stores = {}
  for i, zone in ipairs { 'a', 'b', 'c' } do stores[i] = { zone = zone, labels = { site = 'x' } } end
  local c = cluster(stores, '', { k = "return { scope = { prefix = 'k' }, max_leaders = { site = 1 } }" })
  local earlier, count = require('flotilla.sim.folder').read('lua/placement.lua'):gsub('own, region%.leader%)', 'own)')
  assert.equal(1, count)
  c:script('placement.lua', earlier)
  c:settle()
  assert.matches('rule k has max_leaders for a label, and your placement.lua counts this region twice', reasons_of(c, 'k'))
  c:close()
end)

describe('a soft rule is shown as not met', function()
  it('while there are too few stores for apart_from', function()
    local c = cluster(3, '', { a = "return { scope = { prefix = 'a' } }", b = "return { scope = { prefix = 'b' },\n apart_from = 'a' }" })
    assert.matches('^not met: rules/b.lua:2: apart_from: store 1 holds 1 of its regions, and 1 of rule a', status_of(c, 'b'))
    assert.matches('b %(.-%) is not met', tostring(c:why(c:regions('b')[1])))
    c:assert_rules_hold()
    for zone in ('abc'):gmatch '.' do c:add { zone = zone } end
    c:settle()
    assert.same({ 'holds', 'holds' }, { status_of(c, 'a'), status_of(c, 'b') })
    c:close()
  end)

  it('if scatter in a narrower scope outweighs together, or the other way round', function()
    local function rule(prefix, field) return ("return { scope = { prefix = '%s' }, %s = true }"):format(prefix, field) end
    local c = cluster(3, 'a1 a11 a12 b1 b11 b12 b13', { a = rule('a', 'together'), a1 = rule('a1', 'scatter'), b = rule('b', 'scatter'),
      b1 = rule('b1', 'together') })
    assert.matches('^not met: rules/a.lua:1: together: %d stores lead its regions', status_of(c, 'a'))
    assert.matches('^not met: rules/b.lua:1: scatter: store %d leads %d of its regions, store %d only %d', status_of(c, 'b'))
    assert.equal('holds', status_of(c, 'b1'))
    c:close()
  end)

  it('while the preferred store is down, but not because zones of different sizes get different shares', function()
    local c = cluster(4, 's s1 s2 s3 s4 s5 s6 s7', { s = "return { scope = { prefix = 's' }, scatter = true }",
      l = "return { scope = { prefix = 'l' }, prefer_leader = function(store) return store.id == 4 end }",
      r = "return { scope = { prefix = 'r' }, prefer_replica = function(store) return store.id == 4 end }" })
    assert.same({ 'holds', 'holds', 'holds' }, { status_of(c, 'l'), status_of(c, 'r'), status_of(c, 's') })
    c:kill(4)
    c:wait(function() return #c:regions_on(4) == 0 end, 200)
    c:run(40)
    assert.matches('^not met: rules/l.lua:1: prefer_leader: store 4 scores higher than the leader of region', status_of(c, 'l'))
    assert.matches('^not met: rules/r.lua:1: prefer_replica: store 4 scores higher than every replica of region', status_of(c, 'r'))
    c:close()
  end)
end)

it('a label that stores lack is named, with the remedy', function()
  local function rule(prefix, field) return ("return { scope = { prefix = '%s' },\n %s }"):format(prefix, field) end
  local c = sim.cluster { stores = { { zone = 'a', labels = { rack = '1' } }, { zone = 'b', labels = { rack = '2' } }, { zone = 'c' } },
    rules = { a = rule('a', 'max_per = { zoen = 2 }'), b = rule('b', "isolate = 'rack'"), c = rule('c', 'min_per = { zoen = { a = 1 } }'),
      d = rule('d', 'max_leaders = { hots = 9, store = 9 }'), e = rule('e', 'max_replicas = function(s) return s.labels.rakc and 9 end'),
      f = rule('f', "isolate = 'aisle'") } }
  c:run(15)
  assert.matches('rules/a.lua:2: .* max_per names the label "zoen", which no store has: did you mean zone%?$', status_of(c, 'a'))
  assert.matches('isolate names the label "aisle", which no store has %(store 1 has host, rack, zone%): correct it', status_of(c, 'f'))
  assert.matches('rules/b.lua:2: .* isolate forbids stores without the label "rack", such as store 3: give them one$', status_of(c, 'b'))
  assert.matches('rules/c.lua:2: min_per names the label "zoen", which no store has: did you mean zone%?$', status_of(c, 'c'))
  assert.equal('holds; warning: rules/d.lua:2: max_leaders names the label "hots", which no store has: did you mean host?',
    status_of(c, 'd'))
  assert.matches('max_replicas reads the label "rakc", which no store has: did you mean store.labels.rack%?$', status_of(c, 'e'))
  c:close()
end)
