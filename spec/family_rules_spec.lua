-- Rules for a family of namespaces: their checks, and their rows in the table. spec/sim/families_spec.lua has whole clusters.
local copies = require 'lib.rules.copies'
local files = require 'lib.rules.files'
local hard = require 'lib.rules.hard'
local members = require 'lib.rules.members'
local origin = require 'lib.origin'
local retained = require 'lib.rules.retained'
local scopes = require 'lib.rules.scopes'
local soft = require 'lib.rules.soft'

local function check(rules)
  local modules = {}
  for name, rule in pairs(rules) do modules['rules.' .. name] = rule end
  return files.check(modules, function() return 7 end)
end

local function refusal(rules) return select(2, pcall(check, rules)) end

-- The names get the ids from 2 on. A table in the list has the name and other fields.
local function namespaces_of(list)
  local all = { default = { id = 1, replicas = 3 } }
  for i, given in ipairs(list) do
    given = type(given) == 'table' and given or { given }
    all[given[1]] = { id = i + 1, replicas = given.replicas or 3, hashed = given.mode ~= nil, mode = given.mode or 'strong', slots = 1,
      origin = given.origin }
  end
  return all
end

local STORES = {} -- 1 to 3 are in Europe
for id = 1, 6 do
  STORES[id] = { id = u64(id), usable = true, shown = { id = id, labels = { area = id <= 3 and 'eu' or 'us' }, flags = {} } }
end

local function in_eu(store) return store.labels.area == 'eu' end
local function in_us(store) return store.labels.area == 'us' end

-- Returns the table, and a function that gives the rows that cover a key, the narrowest last.
local function tabulate(rules, list)
  local namespaces = namespaces_of(list)
  local saved = hard.tabulate(check(rules), u64(2), STORES, namespaces)
  local segments = hard.read(saved).segments
  return saved, function(name, key) return segments[scopes.find(segments, scopes.encode(namespaces[name].id, key))].rules end
end

local function covered(rule, list, key)
  local _, rows_at = tabulate({ a = rule }, list)
  local names = {}
  for _, name in ipairs(list) do names[#names + 1] = rows_at(name, key)[1] and name or nil end
  return names
end

local function scope(namespace, prefix) return { namespace = namespace, prefix = prefix } end

describe('the scope of a family', function()
  local ALL = { 'tenant-a', 'tenant-b', 'shop', 'tenant-eu-c' }

  it('has the namespaces that match, without those of `except`', function()
    assert.same({ 'tenant-a', 'tenant-b', 'tenant-eu-c' }, covered({ scope = scope 'tenant-*' }, ALL))
    assert.same({ 'tenant-a' }, covered({ scope = scope 'tenant-*', except = { scope 'tenant-b', scope '*-eu-*' } }, ALL))
    assert.same({ 'tenant-a', 'tenant-b', 'shop' }, covered({ scope = { scope 'tenant-?', scope 'shop' } }, ALL))
    assert.same({ 'shop' }, covered({ except = scope 'tenant-*' }, ALL))
    assert.same({ 'shop' }, covered({ scope = { scope 'shop', scope 'tenant-a' }, except = scope 't*' }, ALL))
  end)

  it('has the same keys of each member', function()
    local rule = { scope = scope('tenant-?', 'eu/'), except = scope('tenant-b', 'eu/ch/') }
    assert.same({ 'tenant-a', 'tenant-b' }, covered(rule, ALL, 'eu/de/1'))
    assert.same({ 'tenant-a' }, covered(rule, ALL, 'eu/ch/1'))
    assert.same({}, covered(rule, ALL, 'eu0'))
  end)

  it('has a namespace that a restore will rename to a member', function()
    local a, b, shop = 'restoring-tenant-a-0123abcd', 'restoring-tenant-b-0123abcd', 'restoring-shop-0123abcd'
    assert.same({ a }, covered({ scope = scope 'tenant-?', except = scope 'tenant-b' }, { a, b, shop }))
    local long = ('restoring-%s-0123abcd'):format(('t'):rep(45)) -- the end of its name is not known
    assert.same({ long }, covered({ scope = scope 't*-eu', except = scope '*-test-eu' }, { long }))
    assert.same({}, covered({ scope = scope '*-eu', except = scope 'tt*' }, { long }))
  end)

  it('has the records of its keys', function()
    local _, rows_at = tabulate({ a = { scope = scope 'tenant-*' } }, { 'tenant-a', 'shop', 'http-idempotency-records' })
    assert.equal(1, #rows_at('http-idempotency-records', scopes.encode(2, 'key')))
    assert.equal(0, #rows_at('http-idempotency-records', scopes.encode(3, 'key')))
  end)

  it('needs cluster version 7', function() assert.equal(7, check { a = { except = scope 't*' } }[1].version) end)

  it('cannot hold, and says why, if its pattern has another syntax', function()
    local rules = { a = { scope = scope 'tenant-.*' } }
    assert.is_nil(check(rules)[1].version)
    assert.matches('rules/a.lua:7: no namespace has "." in its name: a pattern is a glob', tabulate(rules, ALL).rules[1].problem, 1, true)
    local why, field = members.odd_name(check { a = { except = { scope 'a', scope 't%d+' } } }[1])
    assert.same({ 'no namespace has "%"', 'except' }, { why:sub(1, 20), field })
    assert.is_nil(members.odd_name(check { a = { scope = scope 'tenant-*' } }[1]))
  end)
end)

describe('of several counts for a member', function()
  local function voters(n, of, except) return { voters = n, scope = of, except = except } end

  it('that of a name wins over a pattern, and that of a narrower pattern over a wider one', function()
    local _, rows_at = tabulate({ a = voters(1, { scope 'tenant-eu-b', scope 'tenant-eu-c' }), b = voters(2, scope 'tenant-eu-*'),
      c = voters(3, scope 'tenant-*'), d = voters(4, scope '*'), e = voters(5), f = voters(6, scope('tenant-a', 'x')) },
      { 'tenant-eu-b', 'tenant-eu-c', 'tenant-eu-d', 'tenant-a', 'shop', 'http-idempotency' })
    for name, count in pairs { ['tenant-eu-b'] = 1, ['tenant-eu-d'] = 2, ['tenant-a'] = 3, shop = 4, ['http-idempotency'] = 5 } do
      assert.equal(count, rows_at(name)[#rows_at(name)].voters)
    end
    assert.equal(6, rows_at('tenant-a', 'x')[#rows_at('tenant-a', 'x')].voters)
  end)

  it('none wins if neither scope is narrower, whichever namespaces exist', function()
    assert.matches('neither is narrower. Both cover tenant-*-eu: leave that out of one with `except`',
      refusal { a = voters(3, scope 'tenant-*'), b = voters(5, scope '*-eu') }, 1, true)
    assert.matches('Both cover tenant-a:', refusal { a = voters(3, scope('tenant-*', 'logs/')), b = voters(5, scope 'tenant-a') }, 1, true)
    assert.matches('contradicts', refusal { a = voters(3, scope 'tenant-*'), b = voters(5, scope 'tenant-*') })
    assert.equal(2, #check { a = voters(3, scope 'tenant-*', scope 'tenant-*-eu'), b = voters(5, scope '*-eu', scope 'tenant-*') })
    assert.equal(2, #check { a = voters(3, scope 'tenant-*', scope '*-eu'), b = voters(5, scope '*-eu') })
    assert.equal(2, #check { a = voters(3, scope 'tenant-*'), b = voters(5, scope 'team-*') })
  end)
end)

describe('a family is refused', function()
  it('if `except` leaves nothing', function()
    assert.matches('except leaves none', refusal { a = { scope = scope 'tenant-a*', except = scope 'tenant-*' } })
  end)

  it('if it is to stay apart from one of its members', function()
    assert.matches('their scopes overlap', refusal { a = { scope = scope 't*', apart_from = 'b' }, b = { scope = scope 'tb' } })
  end)

  it('if the table could not hold all its future members', function()
    local prefixes = {}
    for i = 1, 9 do prefixes[i] = i .. '/' end
    assert.matches('could not hold 1,000 namespaces like t*: the rules with patterns that cover one may have 8 ranges',
      refusal { a = { scope = { namespace = 't*', prefixes = prefixes } } }, 1, true)
    assert.equal(1, #check { a = { scope = { scope 't*', { namespace = 'shop', prefixes = prefixes } } } })
    assert.equal(1, #check { a = { scope = { namespace = 't*', prefixes = { unpack(prefixes, 1, 8) } } } })
    assert.matches('could not hold', refusal { a = { scope = scope('t*', ('k'):rep(200)) } })
  end)
end)

describe('the table', function()
  it('has one small row for a thousand members', function()
    local names = {}
    for i = 1, 1000 do names[i] = (i % 2 == 0 and 'tenant-' or 'other-') .. i end
    local rows = tabulate({ a = { scope = scope 'tenant-*', may_hold = in_eu }, b = { scope = scope '*' } }, names).rules
    assert.same({ 2, 1001, 500 }, { #rows, rows[1].members, rows[2].members })
    assert.is_true(#rows[2].gaps < 4100)
  end)

  it('has no problem with a family without members, but warns if a new one could not be placed', function()
    local row = tabulate({ a = { scope = scope 'tenant-*', may_hold = in_eu } }, {}).rules[1]
    assert.same({ 0 }, { row.members, row.problem, row.warning })
    row = tabulate({ a = { scope = scope 'tenant-*', may_hold = in_eu }, b = { voters = 5 } }, {}).rules[2]
    assert.matches('rules/a.lua:7: it could not hold for a new namespace: 5 voters are needed', row.warning)
    local reserving = { scope = scope 't*', may_hold = in_eu, exclusive = true }
    row = tabulate({ a = reserving, b = { except = scope 't*', may_hold = in_us } }, {}).rules[2]
    assert.same({ 'a' }, { row.name, row.warning })
  end)

  it('names the members for which a rule cannot hold, in a row of their own', function()
    local _, rows_at = tabulate({ a = { scope = scope 'tenant-*', may_hold = in_eu }, b = { scope = scope 'tenant-d', may_hold = in_us } },
      { 'tenant-a', { 'tenant-b', replicas = 5 }, 'tenant-c', 'tenant-d' })
    assert.same({ 2 }, { rows_at('tenant-a')[1].members, rows_at('tenant-c')[1].problem })
    assert.matches('rules/a.lua:7: for tenant-b, tenant-d: 5 voters are needed', rows_at('tenant-b')[1].problem, 1, true)
    assert.equal(rows_at('tenant-b')[1].voter, rows_at('tenant-a')[1].voter)
  end)

  it('names a member of whose buckets the scope cannot be a part, and covers the others', function()
    local rows = tabulate({ a = { scope = scope('tenant-*', 'eu/') } }, { 'tenant-a', { 'tenant-h', mode = 'hash:4' } }).rules
    assert.same({ 1 }, { rows[1].members, rows[1].problem })
    assert.matches('over buckets: leave tenant-h out with `except`', rows[2].problem, 1, true)
  end)

  it('lets split_key divide the buckets of any member', function()
    local _, rows_at = tabulate({ a = { scope = scope 't*', split_key = print } }, { 'ta', { 'th', mode = 'hash:4' } })
    assert.is_true(rows_at('th')[1].divides)
  end)

  it('reserves stores for all members together', function()
    local _, rows_at = tabulate({ a = { scope = scope 't*', may_hold = in_eu, exclusive = true } }, { 'ta', 'shop', 'tb' })
    for name, row in pairs { ta = 'a', shop = 'a (exclusive)', tb = 'a' } do
      assert.same({ 1, row }, { #rows_at(name), rows_at(name)[1].name })
    end
  end)
end)

describe('a copy', function()
  local function covers(rule, name, source, key)
    local _, rows_at = tabulate({ a = rule }, { 'orders', 'tenant-a', 'tenant-us', { name, origin = source } })
    return rows_at(name, key)[1] ~= nil
  end

  it('has the hard rules of each origin, with their prefixes, tables and exceptions', function()
    local by_name = { scope = scope('orders', 'eu/'), except = scope('orders', 'eu/uk/'), may_hold = in_eu }
    assert.is_true(covers(by_name, 'old', 'orders', 'eu/1'))
    assert.is_true(covers(by_name, 'older', 'gone orders old', 'eu/1'))
    assert.is_false(covers(by_name, 'old', 'orders', 'eu/uk/1'))
    assert.is_false(covers(by_name, 'old', 'orders', 'us/1'))
    assert.is_false(covers(by_name, 'old', 'tenant-a', 'eu/1'))
    local by_family = { scope = scope 'tenant-*', except = scope 'tenant-us*', may_hold = in_eu }
    assert.is_true(covers(by_family, 'old', 'tenant-a'))
    assert.is_true(covers(by_family, 'tenant-us2', 'tenant-a'))
    assert.is_true(covers(by_family, 'tenant-b', 'orders'))
    assert.is_false(covers(by_family, 'old', 'tenant-us'))
    local by_table = { scope = { namespace = 'orders', table = 'items' }, may_hold = in_eu }
    assert.is_true(covers(by_table, 'old', 'orders', check { a = by_table }[1].scope.from))
    assert.is_false(covers(by_table, 'old', 'orders', 'other'))
  end)

  it('is left out of the whole cluster only if its first origin is', function()
    for _, left_out in ipairs { scope 'tenant-us', scope '*-us' } do
      local rule = { except = { left_out, scope 'open' }, may_hold = in_eu }
      assert.is_false(covers(rule, 'old', 'tenant-us'))
      assert.is_false(covers(rule, 'older', 'tenant-us old'))
      assert.is_true(covers(rule, 'open', 'orders'))
      assert.is_true(covers(rule, 'older', 'orders open'))
    end
  end)

  it('has no soft rules of its origin', function()
    assert.is_false(covers({ scope = scope 'orders', scatter = true }, 'old', 'orders'))
  end)

  it('counts once in a family, and stands in for a dropped origin', function()
    local saved = tabulate({ a = { scope = scope 't*', may_hold = in_eu }, b = { scope = scope 'gone', may_hold = in_eu } },
      { 'ta', { 'tb', origin = 'ta' }, { 'x', origin = 'ta' }, { 'y', origin = 'gone' } })
    assert.equal(2, #saved.rules)
    for _, row in ipairs(saved.rules) do assert.same({ row.name == 'a' and 3 or nil }, { row.members, row.problem }) end
  end)

  it('keeps the first name and the latest ones of a long chain', function()
    assert.is_nil(copies.origin_of('a', nil, 'a'))
    assert.equal('a', copies.origin_of('b', 'a', 'b'))
    assert.equal('a b', copies.origin_of('b', 'a', 'a'))
    local long = {}
    for i = 1, 4 do long[i] = tostring(i):rep(64) end
    assert.equal(table.concat({ long[1], long[3], long[4] }, ' '), copies.origin_of(long[4], table.concat(long, ' ', 1, 3), 'x'))
  end)
end)

it('the journal of a standby is placed like the keys that it is about', function()
  local _, rows_at = tabulate({ eu = { scope = scope('*', 'eu/'), may_hold = in_eu },
    us = { scope = scope('shop', 'us/'), may_hold = in_us } }, { { 'shop', replicas = 1 }, 'flotilla-standby' })
  assert.equal('eu', rows_at('flotilla-standby', scopes.encode(1, 'eu/1'))[1].name)
  assert.equal('us', rows_at('flotilla-standby', scopes.encode(2, 'us/1'))[1].name)
  assert.same({}, rows_at('flotilla-standby', scopes.encode(1, 'us/1')))
  assert.same({}, rows_at('flotilla-standby', 'eu/1'))
end)

describe('a retained table', function()
  local RULES = {
    eu = { scope = scope 'tenant-*', except = { scope 'tenant-7', scope('*-1?', 'logs/') }, may_hold = in_eu, exclusive = true },
    rest = { except = { scope 'tenant-*', scope('team-?', 'x') }, may_lead = in_us },
    logs = { scope = { scope('t*', 'logs/'), scope 'default' }, voters = 1 },
  }

  it('covers new namespaces exactly as a table that is made from its rules', function()
    for seed = 1, 20 do
      math.randomseed(seed)
      local names = { seed % 2 == 0 and 'http-idempotency-records' or nil }
      local saved = tabulate(RULES, names)
      while #names < 20 do
        for _ = 1, math.random(3) do
          names[#names + 1] = (({ 'tenant-%d', 'team-%d', 'shop-%d', 'restoring-tenant-%d-0123abcd' })[math.random(4)]):format(#names)
        end
        saved = assert(retained.extend(hard.read(saved), namespaces_of(names)))
        assert.same(tabulate(RULES, names), saved, 'seed ' .. seed)
      end
      assert.is_nil(retained.extend(hard.read(saved), namespaces_of(names)))
    end
  end)

  it('keeps the shortages of its old segments', function()
    local saved = tabulate({ a = { scope = scope 't*', may_hold = in_eu }, b = { scope = scope 'tb', voters = 5 } }, { 'ta', 'tb', 'shop' })
    assert.equal('\255\255\3\255', saved.places)
    assert.equal('\255\255\3\255\255\255', retained.extend(hard.read(saved), namespaces_of { 'ta', 'tb', 'shop', 'tc' }).places)
  end)

  it('covers all keys of a new namespace that a rule names, and of a new copy', function()
    local saved = tabulate({ a = { scope = scope('shop', 'eu/'), may_hold = in_eu } }, {})
    saved = retained.extend(hard.read(saved), namespaces_of { 'shop', 'other', { 'old', origin = 'shop' } })
    local segments = hard.read(saved).segments
    for id, count in ipairs { 0, 1, 0, 1 } do assert.equal(count, #segments[scopes.find(segments, scopes.encode(id, 'x'))].rules) end
  end)

  it('stays as it is without a family', function()
    assert.is_nil(retained.extend(hard.read((tabulate({ a = { may_hold = in_eu } }, {}))), namespaces_of { 'shop' }))
  end)
end)

describe('the soft rule of a family', function()
  local function place(rule, list) return soft.place(check { a = rule, z = { scope = scope 'default' } }, namespaces_of(list)) end

  it('counts the regions of each member by itself, and the moves of all together', function()
    local placed = place({ scope = scope 't*', together = true, max_leaders = 2, moves = print, apart_from = 'z' }, { 'ta', 'tb' })
    local a, b = placed:prefs_at(scopes.encode(2)).related, placed:prefs_at(scopes.encode(3)).related
    assert.same({ 'a (ta)', 'a (tb)', 'a (tb)' }, { a.together.name, b.together.name, b.max_leaders.name })
    assert.same({ 1, 1, 1 }, { #a.moves, #a.apart, #placed:prefs_at(scopes.encode(1)).related.apart })
    assert.equal(a.moves[1], b.moves[1])
  end)

  it('is the cause of the proposals for any member', function()
    local rule = place({ scope = scope 't*', scatter = true }, { 'ta' }):prefs_at(scopes.encode(2)).scatter
    assert.same({ 'a (ta)', 'rules/a.lua' }, { rule.name, origin.files_of { rule } })
  end)

  it('splits each member at the same keys, but no hash namespace', function()
    local placed = place({ scope = scope 't*', split_at = function() return { 'm' } end }, { 'ta', { 'th', mode = 'hash:4' } })
    assert.same({ [scopes.encode(2)] = 'a (ta)', [scopes.encode(2, 'm')] = 'a (ta)', [scopes.encode(3)] = 'a (th)' }, placed:boundaries(0))
  end)

  it('may split all members together at 20,000 keys', function()
    local names, list = {}, {}
    for i = 1, 1000 do names[i], list[i] = i <= 21 and 't' .. i or nil, tostring(i) end
    local placed = place({ scope = scope 't*', split_at = function() return list end }, names)
    assert.error_matches(function() placed:boundaries(0) end, '^split_at returns 1000 keys for each of 21 namespaces')
  end)
end)
