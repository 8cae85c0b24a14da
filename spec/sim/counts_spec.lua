-- Counts per label, reserved stores, scopes with gaps, and relations, on whole clusters. examples/placement/spec has the examples.
local sim = require 'flotilla.sim'

local ONE_IN_D = "return { scope = { prefix = 'k/' }, min_per = { zone = { d = 1 } } }"

local function cluster(zones, rules)
  local stores = {}
  for zone in zones:gmatch '%a' do stores[#stores + 1] = { zone = zone } end
  return sim.cluster { stores = stores, rules = rules }
end

local function statuses(c)
  local status = {}
  for _, rule in ipairs(c:admin 'policy.rules') do status[rule.name] = rule.status end
  return status
end

local function reserve(prefix, allows)
  return ("return { scope = { prefix = '%s' }, may_hold = function(s) return %s end,\n exclusive = true }"):format(prefix, allows)
end

describe('min_per', function()
  it('binds an operator and shows in `region why`, but holds back no drain', function()
    local c = cluster('abcd', { d = ONE_IN_D })
    c:settle(20)
    local region, why = c:regions('k/')[1], c:why(c:regions('k/')[1])
    local spare = why.stores[4]
    assert.equal('min_per', why.rules[1].says)
    assert.are_not.equal(4, spare.from)
    assert.error_matches(function() c:admin('region.move', { id = region.id, from = 4, to = spare.id }) end,
      'rule d keeps the voter of store 4 in zone=d')
    assert.equal(0, c:admin('store.drain', { id = 4, dry_run = true }).stuck)
    c:admin('store.drain', { id = 4 })
    c:settle(20)
    assert.same({ 1, 2, 3 }, c:holders 'k/')
    c:close()
  end)

  it('guides the fallback repair, and never stops it', function()
    local c = cluster('abcddef', { d = ONE_IN_D:gsub('d = 1', 'a = 1, d = 2') })
    c:settle(20)
    local spare = c:add { zone = 'd' }
    c:run(5)
    c:script('pd.lua', "return { api = 1, name = 'own', version = '1', kind = 'placement', plan = function(v) assert(not v.rules_id) end }")
    for _, lost in ipairs { c:holders('k/')[2], 1 } do
      c:kill(lost)
      c:wait(function() return not table.concat(c:holders 'k/'):find(lost) end, 400, 'the replica is replaced')
      if lost ~= 1 then assert.same({ 'a', 'd' }, c:holders('k/', 'zone')) end
    end
    assert.equal(spare, c:holders('k/')[3])
    assert.is_truthy(c:decisions())
    c:close()
  end)

  it('yields to a narrower scope with fewer voters, and is reported if its own has too few', function()
    local c = cluster('aabbc', { all = "return { scope = { prefix = 'k/' }, voters = 5, min_per = { zone = { a = 2, b = 2 } } }",
      cache = "return { scope = { prefix = 'k/cache/' }, voters = 1 }",
      short = "return { scope = { prefix = 's/' },\n min_per = { zone = { a = 2, b = 2 } } }" })
    c:settle(20)
    local status = statuses(c)
    assert.same({ 'holds', 'holds', 1, 3 }, { status.all, status.cache, #c:holders 'k/cache/', #c:holders 's/' })
    assert.matches('rules/short.lua:2: the counts of min_per add up to 4, but there are 3 voters', status.short)
    c:close()
  end)
end)

describe('exclusive', function()
  it('is reported if it leaves the rest no room, and costs no replica', function()
    local c = cluster('abcd', { vip = reserve('vip/', 's.id >= 2') })
    c:settle(20)
    assert.matches('rules/vip.lua:2: 3 voters are needed, but only 1 usable', statuses(c)['vip (exclusive)'])
    for _, region in ipairs(c:regions()) do assert.equal(3, #region.peers) end
    c:close()
  end)

  it('is reported if it leaves region 1 too few stores for the voters of its scope', function()
    local c = cluster('abcabcab', { vip = reserve('vip/', 's.id >= 4'):gsub('true }', 'true, voters = 5 }') })
    c:run(30)
    assert.matches('rules/vip.lua:2: region 1 needs 5 voters, as many as rule vip, but only 3', statuses(c)['vip (exclusive)'])
    c:add { zone = 'a' }
    c:add { zone = 'b' }
    c:script('rules/vip.lua', (reserve('vip/', 's.id >= 4 and s.id <= 8'):gsub('true }', 'true, voters = 5 }')))
    c:settle(20)
    c:assert_rules_hold()
    c:close()
  end)

  it('is reported if two rules reserve one store, which gets nothing', function()
    local c = cluster('abcabcabcd', { one = reserve('1/', 's.id >= 4 and s.id <= 6 or s.id == 10'), two = reserve('2/', 's.id >= 7') })
    c:settle(20)
    assert.matches('rules/two.lua:2: store 10 is also reserved for rule one %(rules/one.lua:2%)', statuses(c)['two (exclusive)'])
    assert.same({}, c:regions_on(10))
    c:close()
  end)
end)

describe('a scope with gaps', function()
  it('has no boundary between neighbours, and may leave out a namespace', function()
    local c = cluster('abcd', { three = "return { scope = { prefixes = { 't2', 't1', 't5' } }, voters = 1 }",
      rest = "return { except = { namespace = 'logs' }, may_hold = function(s) return s.id ~= 4 end }",
      logs = "return { scope = { namespace = 'logs' }, learners = 1 }" })
    c:run(10)
    assert.matches('there is no namespace "logs"', statuses(c).rest)
    c:namespace 'logs'
    c:settle(20)
    assert.same({ 1, 3, 1 }, { #c:holders 't2', #c:holders 't4', #c:holders 't5' })
    assert.equal(c:regions('t1')[1].id, c:regions('t2')[1].id)
    assert.same({ { 1, 2, 3 }, { 1, 2, 3, 4 } }, { c:holders 'a', c:holders('', nil, 'logs') })
    assert.equal(1, #c:why(c:regions('t4')[1]).rules)
    c:close()
  end)
end)

describe('relations', function()
  local function with_regions(zones, keys)
    local c = cluster(zones)
    for key in keys:gmatch '%S+' do c:split(key) end
    c:settle()
    return c
  end

  it('join the pieces of a scope, and say so in `region why`', function()
    local c = with_regions('abcabc', 'a b c d e f g h')
    c:script('rules/join.lua', "return { scope = { prefixes = { 'a', 'c', 'd', 'g' } }, together = true }")
    c:settle()
    for prefix in ('cdg'):gmatch '.' do assert.same({ c:holders 'a', c:leaders 'a' }, { c:holders(prefix), c:leaders(prefix) }) end
    for _, store in ipairs { unpack(c:why(c:regions('a')[1]).stores, 2) } do
      assert.matches('rule join keeps its regions together', store.reasons[1])
    end
    c:close()
  end)

  it('move one scope away, then the other, and only then balance', function()
    -- The scopes differ so much that their stores cannot be balanced by chance.
    local c = with_regions('abcabc', 'a a1 a2 a3 a4 b b1 b2 b3 b4 b5 b6 b7 b8 b9 ba bb c d e f g h i j k l')
    local since = c:now()
    c:script('rules/two.lua', "return { { name = 'a', scope = { prefix = 'a' } }, "
      .. "{ name = 'b', scope = { prefix = 'b' }, apart_from = 'a' } }")
    c:run(8)
    assert.matches('until the scopes of apart_from have moved apart', table.concat(c:why(c:regions('d')[1]).notes, '\n'))
    c:settle()
    local turns = {}
    for _, move in ipairs(c:proposals { kind = 'move', accepted = true }) do
      local turn = move.reason:match 'apart from rule %a' or 'balance'
      if move.at >= since and turn ~= turns[#turns] then turns[#turns + 1] = turn end
    end
    assert.same({ 'apart from rule a', 'apart from rule b', 'balance' }, turns)
    assert.same({ 3, 3 }, { #c:holders 'a', #c:holders 'b' })
    c:close()
  end)

  it('let only so many replicas move at a time', function()
    local c = with_regions('abc', 'a b c d e f g h')
    c:script('rules/slowly.lua', 'return { moves = function() return 1 end }')
    for zone in ('abc'):gmatch '.' do c:add { zone = zone } end
    c:wait(function()
      local moving = 0
      for _, region in ipairs(c:regions()) do moving = moving + (region.to and 1 or 0) end
      assert.is_true(moving <= 1)
      return c:moves() >= 6
    end, 200)
    c:close()
  end)
end)

it('a scope survives the worst loss that leaves its regions a majority', function()
  local function on(name, stores)
    return ("return { scope = { prefix = '%s/' }, voters = %d, may_hold = function(s) return ('%s'):find(s.id) ~= nil end }")
      :format(name, #stores, stores)
  end
  local c = sim.cluster { rules = { zone = on('zone', '145'), host = on('host', '134'), store = on('store', '124'),
    nothing = on('nothing', '45') }, stores = { { zone = 'a', host = 'x' }, { zone = 'a', host = 'x' }, { zone = 'a', host = 'y' },
    { zone = 'b', host = 'z' }, { zone = 'c', host = 'w' } } }
  c:settle()
  for _, rule in ipairs(c:admin 'policy.rules') do
    assert.same({ rule.name, rule.name }, { rule.survives, c:survives(rule.name .. '/') })
  end
  assert.same({ 'nothing', 'zone' }, { c:survives(), c:survives 'a' })
  c:kill(5)
  c:run(15)
  assert.same({ 'nothing', 'host' }, { c:survives 'zone/', c:survives 'host/' })
  c:close()
end)
