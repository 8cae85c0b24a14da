-- The checks of rule files, and their scopes. spec/sim/rules_spec.lua has rules on whole clusters.
local files = require 'lib.rules.files'
local scopes = require 'lib.rules.scopes'
local soft = require 'lib.rules.soft'

local NAMESPACES = { default = { id = 1, replicas = 3 }, logs = { id = 2, replicas = 3, hashed = true } }

local function check(a, b) return files.check({ ['rules.a'] = a, ['rules.b'] = b }, function() return 7 end) end

local function error_of(f, ...) return select(2, pcall(f, ...)) end

describe('a file of rules/', function()
  for message, rule in pairs {
    ['a rule has no field "may_hld": did you mean "may_hold"?'] = { may_hld = print },
    ['a scope has no field "Prefix": did you mean "prefix"?'] = { scope = { Prefix = 'a' } },
    ['a rule has no field "max_keys": write split = { max_keys = ... }'] = { max_keys = 100 },
    ['a rule has no field "max_down": did you mean "max_down_ms"?'] = { max_down = '1h' },
    ['split has no field "size": there are max_bytes, max_keys, max_ops'] = { split = { size = 1 } },
    ['the scope is empty: name a namespace or keys, or leave it out for all keys'] = { scope = {} },
    ['the scope is empty: from "b" is not before to "a"'] = { scope = { from = 'b', to = 'a' } },
    ['a scope has either prefix, or from and to'] = { scope = { prefix = 'a', to = 'b' } },
    ['prefix must be a key of 1 to 1024 bytes, not ""'] = { scope = { prefix = '' } },
    ['voters must be a whole number from 1 to 9, not 2.5'] = { voters = 2.5 },
    ['may_hold must be a function, not true'] = { may_hold = true },
    ['a region has at most 9 voters and learners together'] = { voters = 7, learners = 3 },
    ['the counts of min_per add up to 4, but there are at most 3 voters'] = { voters = 3, min_per = { zone = { a = 2, b = 2 } } },
    ['min_per asks for 2 in zone=a, but the rule allows only 1 there'] = { isolate = 'zone', min_per = { zone = { a = 2 } } },
    ['max_per must be labels with counts from 1 to 9, such as { zone = 2 }, not a table'] = { max_per = { 'zone' } },
    ['exclusive needs a scope, and may_hold to say which stores are reserved for it'] = { exclusive = true, may_hold = print },
    ['learners must be a whole number from 0 to 8 or \'all\', not "every"'] = { learners = 'every' },
    ["learners must be a whole number from 0 to 8 or 'all', not { area = 0 }; a table must have one label with a count from 1 to 8, "
      .. 'such as { area = 1 } or { area = { us = 2, au = 1 } }'] = { learners = { area = 0 } },
    ['learners = 1 in area=us contradicts learners = 2 in area=us in rules/a.lua:7: the scopes overlap, and neither is narrower'] = {
      { name = 'x', learners = { area = { us = 2 } } }, { name = 'y', learners = { area = { us = 1 } } } },
    ['max_keys must be a number of at least 100, not 1'] = { split = { max_keys = 1 } },
    ['repair_first must be true or false, not 1'] = { repair_first = 1 },
    ['max_leaders must be a whole number from 1 to 1000000, not 0'] = { max_leaders = 0 },
    ['max_per must be labels with counts from 1 to 9, such as { zone = 2 }, not { zone = 0 }'] = { max_per = { zone = 0 } },
    ['prefixes must be a list of one or more keys of 1 to 1024 bytes, not a table'] = { scope = { prefixes = { 'a', nil, 'b' } } },
    ['the scope is empty: except leaves none of its keys'] = { scope = { prefix = 'ab' }, except = { prefix = 'a' } },
    ['split_key needs a scope in one namespace'] = { scope = { { namespace = 'a' }, { namespace = 'b' } }, split_key = print },
    ['max_replicas must be a whole number from 0 to 1000000, or a function, not -1'] = { max_replicas = -1 },
    ['max_leaders must be a whole number from 1 to 1000000, not { host = 0 }; a table must have labels with such counts, '
      .. 'such as { host = 4 }'] = { max_leaders = { host = 0 } },
    ['together contradicts scatter'] = { together = true, scatter = true },
    ['apart_from names the rule "xx", which does not exist: did you mean "x"?'] = { { name = 'x' }, { name = 'other', apart_from = 'xx' } },
    ['apart_from names the rule "a", but their scopes overlap: leave the shared keys out with `except`'] = { apart_from = 'a' },
    ['rule 2 of the list needs a name'] = { { name = 'x' }, {} },
    ['there is a rule "x" already, in rules/a.lua:7'] = { { name = 'x' }, { name = 'x' } },
    ['a list of rules has no field "voters": put it into each rule'] = { { name = 'x' }, voters = 3 },
    ['a rule must be a table, not "x"'] = { 'x' },
  } do
    it('is refused: ' .. message, function() assert.equal('rules/a.lua:7: ' .. message, error_of(check, rule)) end)
  end

  it('is refused if it disagrees with another one whose scope is neither narrower nor wider', function()
    local function voters(n, from, to) return { voters = n, scope = { from = from, to = to } } end
    for _, other in ipairs { voters(5, 'b', 'd'), voters(5, 'a', 'c'), voters(5, 'b') } do
      assert.error_matches(function() check(voters(3, 'a', 'c'), other) end, 'voters = 5 contradicts voters = 3 in rules/a.lua:7')
    end
    for _, other in ipairs { voters(3, 'b', 'd'), voters(5, 'c', 'd'), voters(5, 'b', 'c'), voters(5, 'a'), { voters = 5 } } do
      assert.equal(2, #check(voters(3, 'a', 'c'), other))
    end
  end)

  it('needs cluster version 6 for repairs, keys and named areas, whose learners add up', function()
    local named = { area = { us = 4, au = 3 } }
    for _, rule in ipairs { { repair_first = false }, { max_down_ms = 1 }, { split = { max_keys = 100 } }, { learners = named } } do
      assert.equal(6, check(rule)[1].version)
    end
    assert.matches('at most 9 voters and learners', error_of(check, { voters = 3, learners = named }))
  end)

  it('is compared with another one by the counts of its max_leaders', function()
    assert.equal(5, check({ max_leaders = { host = 2 } }, { max_leaders = { host = 2 } })[2].version)
    assert.equal(5, check({ scope = { namespace = 'shop', table = 'users' } })[1].version)
    assert.equal(5, check({ except = { { prefix = 'a' }, { namespace = 'shop', table = 'users' } } })[1].version)
    assert.error_matches(function() check({ max_leaders = { host = 2 } }, { max_leaders = 2 }) end,
      'max_leaders = 2 contradicts max_leaders = { host = 2 }')
  end)

  it('may disagree with one whose scope lies in its gaps, but not with one that reaches into them', function()
    local most = { voters = 3, scope = { prefix = 't' }, except = { prefixes = { 't1/', 't2/' } } }
    assert.equal(2, #check(most, { voters = 5, scope = { prefixes = { 't1/', 't2/', 'u' } } }))
    assert.error_matches(function() check(most, { voters = 5, scope = { prefix = 't1' } }) end, 'voters = 5 contradicts voters = 3')
  end)
end)

describe('a scope', function()
  local function range(scope, namespaces)
    local ranges, why = scopes.resolver(namespaces or NAMESPACES)(check({ scope = scope })[1].scope)
    return ranges[1] and { from = ranges[1].from, to = ranges[#ranges].to }, why
  end

  it('has all keys with its prefix, also if that ends in the greatest byte', function()
    assert.same({ from = '\0\0\0\1a\255', to = '\0\0\0\1b' }, range { prefix = 'a\255' })
    assert.same({ from = '\0\0\0\1\255', to = '\0\0\0\2' }, range { prefix = '\255' })
  end)

  it('covers a namespace that is being restored under a temporary name', function()
    local restoring = { ['restoring-orders-1a2b3c4d'] = { id = 7 }, ['restoring-orders2-1a2b3c4d'] = { id = 9 } }
    assert.same({ from = '\0\0\0\7', to = '\0\0\0\8' }, range({ namespace = 'orders' }, restoring))
  end)

  it('is all of a hash namespace, or none of it', function()
    assert.same({ from = '\0\0\0\2', to = '\0\0\0\3' }, range { namespace = 'logs' })
    assert.matches('a scope must be all of it', select(2, range { namespace = 'logs', prefix = 'a' }))
  end)
end)

describe('soft rules', function()
  local function placed(a, b) return soft.place(check(a, b), NAMESPACES) end
  local function key(text) return scopes.encode(1, text) end

  it('take each threshold and switch from the narrowest scope that sets it', function()
    local rules = placed({ scope = { prefix = 'ab' }, merge = true }, { merge = false, split = { max_bytes = 5000 } })
    assert.same({ true, 5000 }, { rules:prefs_at(key 'abc').merge, rules:prefs_at(key 'abc').max_bytes })
    assert.is_false(rules:prefs_at(key 'ac').merge)
  end)

  it('allow a split only at a key on which all agree', function()
    local function cut(length) return { split_key = function(k) return k:sub(1, length) end } end
    local rules = placed(cut(3), cut(2))
    assert.equal(key 'ab', rules:split_key(rules:prefs_at '', key 'abcde'))
    rules = placed(cut(3), { split_key = function(k) return k .. 'x' end })
    assert.is_nil(rules:split_key(rules:prefs_at '', key 'a'))
  end)

  it('name the line of a hook that returns nonsense', function()
    assert.equal('rules/a.lua:7: moves must return a number of at least 0, or nil, not -1',
      error_of(require('lib.rules.relations').moves_max, placed({ moves = function() return -1 end }).rules[1], {}))
    local rules = placed { scope = { prefix = 'a' }, prefer_leader = function() return 0 / 0 end, split_at = function() return { 'c' } end }
    assert.matches('^rules/a.lua:7: prefer_leader must return a finite', error_of(soft.score, rules.rules, 'prefer_leader', {}, {}))
    assert.equal('rules/a.lua:7: split_at returns "c", outside of the scope', error_of(rules.boundaries, rules, 0))
  end)
end)

describe('the records of Idempotency-Keys', function()
  local ranges, records = require 'lib.rules.ranges', require 'lib.rules.records'
  local namespaces = { default = { id = 1, replicas = 3 }, ['http-idempotency-records'] = { id = 2, replicas = 3 },
    shop = { id = 3, replicas = 3 }, cache = { id = 4, replicas = 1 } }

  -- Returns whether a rule covers a key, and whether it covers its record.
  local function covers(given, name, key)
    local rules, encoded = check(given), scopes.encode(namespaces[name].id, key)
    local range = ranges.resolver(namespaces)(rules[1].scope)[1]
    local segments = ranges.index { records.adder(rules, namespaces)(range, rules[1].scope) }
    local function has(it) return segments[scopes.find(segments, it)].rules[1] ~= nil end
    return { has(encoded), has(scopes.encode(2, encoded .. '\0header')) }
  end

  it('are in the scopes that have their keys, and in no others', function()
    local eu = { { prefix = 'eu/' }, { namespace = 'shop', prefix = 'eu/' } }
    for _, name in ipairs { 'default', 'shop' } do
      for key, is_eu in pairs { a = false, eu = false, ['eu/'] = true, ['eu/anna'] = true, eu0 = false } do
        assert.same({ is_eu, is_eu }, covers({ scope = eu }, name, key))
        assert.same({ not is_eu, not is_eu }, covers({ except = eu }, name, key))
        assert.same({ name == 'shop', name == 'shop' }, covers({ scope = { namespace = 'shop' } }, name, key))
        assert.same({ true, true }, covers({ voters = 3 }, name, key))
      end
    end
  end)

  it('are no reason to refuse the minimums of a namespace with more replicas', function()
    local stores = {}
    for i = 1, 5 do stores[i] = { id = i, usable = true, shown = { id = i, labels = { zone = i < 4 and 'a' or 'b' } } } end
    local function problem(id, replicas)
      local rules = check { scope = { namespace = 'shop' }, min_per = { zone = { a = 3, b = 2 } } }
      local all = { default = namespaces.default, ['http-idempotency-records'] = { id = 3, replicas = 3 },
        shop = { id = id, replicas = replicas } }
      return require('lib.rules.hard').tabulate(rules, 1, stores, all).rules[1].problem
    end
    for _, id in ipairs { 2, 4 } do
      assert.is_nil(problem(id, 5))
      assert.matches('add up to 5, but there are 3 voters', problem(id, 3))
    end
  end)

  it('do not follow a namespace with fewer replicas, or very many ranges', function()
    local prefixes = {}
    for i = 1, 1001 do prefixes[i] = i .. '/' end
    assert.same({ true, false }, covers({ scope = { namespace = 'cache' } }, 'cache', 'a'))
    assert.same({ false, true }, covers({ except = { namespace = 'cache' } }, 'cache', 'a'))
    assert.same({ true, false }, covers({ scope = { prefixes = prefixes } }, 'default', '7/a'))
  end)

  it('get no values there', function()
    local function unfollowed(given)
      given.may_hold = function() return true end
      local stores = { { id = 1, usable = true, shown = { id = 1, labels = {}, flags = {} } } }
      return require('lib.rules.hard').tabulate(check(given), 1, stores, namespaces).unfollowed
    end
    local prefixes = {}
    for i = 1, 1001 do prefixes[i] = i .. '/' end
    assert.same({ 4, 5 }, unfollowed { scope = { { namespace = 'shop' }, { namespace = 'cache', prefix = 'eu/' } } })
    assert.same({ 1, 2 }, unfollowed { scope = { prefixes = prefixes } })
    assert.is_nil(unfollowed { scope = { namespace = 'shop' } })
    assert.is_nil(unfollowed { except = { namespace = 'shop' } })
    assert.is_nil(unfollowed {})
  end)
end)
