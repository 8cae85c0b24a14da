-- Mistakes in procedures that Lua lets pass: the settings that correct them, and the errors.
local sim = require 'flotilla.sim'

local SETTINGS = 'return { exact_numbers = true, lists_keep_nulls = true }'
local OFF = 'return { exact_numbers = false, lists_keep_nulls = false }'
local ID = 4000123412341231

local function files_of(body, settings)
  return { ['procedures/p.lua'] = 'return function(tx, x)\n' .. body .. '\nend', ['app.settings.lua'] = settings }
end

local function app_of(body, settings) return sim.app(files_of(body, settings)) end

-- An app that an early release has saved, without settings.
local function old_app(body, mode) return sim.app(files_of(body), { is_old = true, mode = mode }) end

-- assert.error_matches() would drop the file and line.
local function fails(action, pattern) assert.matches(pattern, tostring(select(2, pcall(action)))) end

describe('exact_numbers', function()
  for _, expression in ipairs {
    "'' .. x", "x .. ''", "'' .. tonumber('4000123412341231')", "'' .. x - 1 + 1", "'' .. ({ id = x }).id", 'tostring(x)',
    "('%s'):format(x)", 'table.concat { x }', "(('?'):gsub('.', x))", "(('?'):gsub('.', { ['?'] = x }))", '40001234 .. 12341231',
    "((i64(1) .. x):sub(2))", 'string.sub(x, 1)', "string.match(x, '.*')", "table.concat({ '', '' }, x)", "(''):rep(2, x)",
    "-- a line of classic Mac OS\r'' .. x", 'tostring(setmetatable({}, { __tostring = function() return x end }))',
    "'' .. setmetatable({}, { __concat = function() return x end }) .. ''", "((x .. i64(1)):sub(1, -2))",
    "(function() if '' .. x then while x .. 1 do return '' .. x end end end)()",
  } do
    it('keeps the digits in ' .. expression, function()
      assert.equal('4000123412341231', app_of('return ' .. expression, SETTINGS):call('p', ID))
    end)
  end

  it('keeps the digits in an error', function()
    for _, body in ipairs { 'error(x)', 'error { message = x }' } do
      fails(function() app_of(body, SETTINGS):call('p', ID) end, ': 4000123412341231$')
    end
  end)

  it('gives a metamethod the operands as they are', function()
    local app = app_of([[
      local o = setmetatable({}, { __concat = function(a, b) return type(a) .. ' ' .. type(b) end })
      local absent, no = nil, false
      return o .. x, x .. o, o .. absent, no .. o, 1 .. o .. function() if x then return 1 .. 2 end end, function() end .. o]], SETTINGS)
    assert.same({ 'table number', 'number table', 'table nil', 'boolean table', '1table function', 'function table' },
      { app:call('p', ID) })
  end)

  it('keeps fractions apart, and leaves numbers numbers', function()
    local app = app_of("return '' .. x, x > 5, x == 4000123412341231", SETTINGS)
    assert.same({ '1767225600.123456', true, false }, { app:call('p', 1767225600.123456) })
    assert.same({ '-4000123412341231', false, false }, { app:call('p', -ID) })
    assert.same({ '4000123412341231', true, true }, { app:call('p', ID) })
  end)

  it('keeps the digits that tonumber() reads in another base', function()
    assert.equal(2 ^ 14 + 1, app_of('return tonumber(x, 2)', SETTINGS):call('p', 100000000000001))
  end)

  it('writes a whole number like the equal i64', function()
    assert.equal('9007199254740994', app_of("return '' .. 2 ^ 53 + 2", SETTINGS):call 'p')
  end)

  it('sees where a statement ends, and a file begins', function()
    assert.equal('a2', app_of("local s = 'a' .. x + 1\n(log)(s) return s", SETTINGS):call('p', 1))
    local files = files_of("return (require 'marked')", SETTINGS)
    files['marked.lua'] = "\239\187\191return 'a' .. 1"
    assert.equal('a1', sim.app(files):call 'p')
    files['marked.lua'] = "#! the module's first line\nreturn 'a' .. 4000123412341231"
    assert.equal('a4000123412341231', sim.app(files):call 'p')
  end)

  it('costs a call no more instructions', function()
    local function used(settings)
      return app_of("for i = 1, 10000 do local key = 'account/' .. i end", settings):trace('p').budget.instructions.used
    end
    assert.near(used(OFF), used(SETTINGS), 2000)
  end)

  it('leaves the names of variables to the app', function()
    assert.equal('a1', app_of("local function __join() return 'mine' end return 'a' .. 1", SETTINGS):call 'p')
  end)

  it('keeps the lines and names of errors', function()
    local app = app_of("local a = 'a' ..\n1\nreturn a .. x", SETTINGS)
    fails(function() app:call 'p' end, "p.lua:4: attempt to concatenate 'x' %(a nil value%)")
    fails(function() app_of("return 'a' .. tx.user .. 1", SETTINGS):call 'p' end, "p.lua:2: attempt to concatenate 'user' %(a nil")
    fails(function() app_of("return 'a' .. {}", SETTINGS):call 'p' end, 'p.lua:2: attempt to concatenate a table value')
    fails(function() app_of('return x .. .. x', SETTINGS) end, "p.lua:2: unexpected symbol near '..'")
  end)

  it('ends a metamethod that calls itself', function()
    local app = app_of("local o = setmetatable({}, { __concat = function(a, b) return a .. b end }) return o .. 1", SETTINGS)
    fails(function() app:call 'p' end, 'CALL_OVER_BUDGET')
  end)

  it('leaves the scripts of Redis alone', function()
    local app = sim.app(files_of("redis.call('SET', 'k', tostring(x)) return redis.call('GET', 'k')", SETTINGS), { mode = 'redis' })
    assert.equal('4000123412341231', app:call('p', ID))
    assert.matches('4.0001234123412e+15', app:call('.redis', nil, { 'EVAL', 'return tostring(4000123412341231)', '0' }), 1, true)
    assert.matches('^%-ERR', (app:call('.redis', nil, { 'FCALL', '.module', '0' })))
  end)

  it('changes nothing else in random programs', function()
    local state = 7
    local function pick(list)
      state = state * 16807 % 2147483647
      return list[state % #list + 1]
    end
    local FORMS = {
      'E .. E', 'E .. E', 'E..\nE', '(E)', 'f(E)', 'f(E, E)', '#(E .. E)', 'N .. E', 'E .. N', '(E and E)', '(nil or E .. E)',
      '({ k = E .. E; E }).k', '(function(...) local y = ... .. E y = y .. E return y end)(E)', 'f{ E .. E }[1]',
      'tostring(E .. E == E .. E)', '({ E }) [1]',
      '(o .. E)', '(E .. o)', '(function() local y = E .. "s"\n(f)(y) return y end)()', 'E --[[ .. ]] .. -- (\n E', 'tostring(not (E))',
      '(E .. o .. function() return E .. E end)', '(function() for _ in ("a" .. E):gmatch "a" do if E .. 1 then return E end end end)()',
    }
    local ATOMS = { 'x', 's', "'..'", '"(\\""', '[[ ) ]]', 'f"q"', 'f[=[]]]=]', 's:upper()', 't.n', "t['n']", 'N ' }
    local NUMBERS = { '1 ', '-x', 'x + 1 ', '2 ^ -1 ', '1e-2 ', '.5 ', '0x10 ', '#s * 2 ', '(x) % 2 ' }
    local function expression(depth)
      local form = depth == 0 and pick(ATOMS) or pick(FORMS)
      return (form:gsub('[EN]', function(kind) return kind == 'N' and ' ' .. pick(NUMBERS) or ' ' .. expression(depth - 1) end))
    end
    local files = {}
    for i = 1, 300 do
      files['procedures/' .. i .. '.lua'] = [[local function f(v) return v end
        local s, t, o = 'text', { n = 3 }, setmetatable({}, { __concat = function(a, b) return type(a) .. type(b) end })
        return function(_, x) return ]] .. expression(1 + i % 3) .. ' end'
    end
    local unset = sim.app(files, { is_old = true })
    files['app.settings.lua'] = OFF
    local plain = sim.app(files)
    files['app.settings.lua'] = SETTINGS
    local exact = sim.app(files)
    for i = 1, 300 do
      for _, app in ipairs { exact, unset } do
        assert.equal(plain:call(tostring(i), 7), (app:call(tostring(i), 7)), files['procedures/' .. i .. '.lua'])
      end
    end
  end)

  it('is on without a file, and rounds if it is false', function()
    for settings, key in pairs { [false] = 'account/4000123412341231', [OFF] = 'account/4.0001234123412e+15' } do
      local app = app_of("tx:put('account/' .. x, 'ada')", settings or nil)
      app:call('p', ID)
      assert.same({ [key] = 'ada' }, app:keys())
    end
  end)
end)

describe('an app without a value for exact_numbers', function()
  for _, body in ipairs {
    "tx:put('account/' .. x, 'ada')", "tx:put('sum', tostring(x))", "tx:add('visits/' .. -x .. 7, 1)", "tx:delete(('a/%s'):format(x))",
    "tx:put('k', json.encode { id = table.concat { 1, x }, text = ('long'):rep(100) })", "pcall(tx.put, tx, 'a' .. x, '')",
    "tx:schedule('k', 1, 'p', 'a' .. x)", "tx:cancel('a' .. x)", "tx:touch('a' .. x, 5)", "tx:expire('a' .. x)",
    "tx:put('at/' .. 1767225600.123456, '')", "tx:put('at/' .. 1767225600.00002, '')", "tx:put('k', '1.5 12' .. 1767225600.123456 .. 's')",
    "tx:put('k', tostring(2 / 3))", "tx:put('k', tostring(1e-7 / 3))",
    "tx:add(('a/' .. x):upper(), 1)", "tx:put((('a/' .. x):gsub('%W', '_')), '')", "tx:put(('a/' .. x):sub(1, 16), '')",
    "tx:put(string.reverse(x), '')", "tx:put(('a' .. x):match '%d+$', '')",
  } do
    it('fails in ' .. body, function()
      local app = old_app("tx:put('before', '') " .. body)
      fails(function() app:call('p', ID) end, 'CALL_FAILED: procedures/p.lua:2: .*exact_numbers = true in app.settings.lua')
      assert.same({}, app:keys())
    end)
  end

  it('fails in a command of Redis', function()
    local app = old_app("redis.call('SET', 'a' .. tonumber(x), 'v')", 'redis')
    fails(function() app:call('p', ID) end, 'exact_numbers = true')
    fails(function() app:call('.redis', nil, { 'FCALL', 'p', '0', '4000123412341231' }) end, 'exact_numbers = true')
    assert.same({}, app:keys())
  end)

  it('keeps its keys, and stores any text of a caller', function()
    local app = old_app "log(2 ^ 60, 1 / 3) tx:put('a/' .. x, 'b' .. x .. ' ' .. 123456.78 + 0.1)"
    for _, x in ipairs { 1e15, '2e+15', '4.0001234123412e+15', 99999999999999, 0.1 + 0.2, 2.5 } do
      app:call('p', x)
      assert.equal('b' .. x .. ' 123456.88', app:get('a/' .. x))
    end
  end)

  it('stores the exact text of a number that it has also rounded', function()
    local app = old_app "log(x) tx:put('a', x) tx:put('b', json.encode { x })"
    app:call('p', 1 / 3)
    assert.equal(1 / 3, tonumber(app:get 'a'))
  end)

  it('changes other texts after it has logged a rounded number', function()
    assert.is_true(old_app "log('at ' .. x) tx:put(('a/2e+15'):upper(), '')":call('p', ID))
  end)

  it('pays nothing for the other digits of a value', function()
    local app = old_app "log('at ' .. x) local value = ('1234567890'):rep(10000) for i = 1, 12 do tx:put('k', value) end"
    assert.is_true(app:call('p', ID))
  end)

  it('reads a rounded key, and forgets it with the call', function()
    local app = old_app "if type(x) == 'string' then return tx:put(x, 'new') end return tx:get('a/' .. x)"
    app:put('a/4.0001234123412e+15', 'old')
    assert.equal('old', app:call('p', ID))
    assert.is_true(app:call('p', 'a/4.0001234123412e+15'))
  end)
end)

describe('tonumber()', function()
  local BIG = '9007199254740993'

  it('fails instead of rounding a whole number', function()
    for _, text in ipairs { BIG, ' -' .. BIG .. ' ', '0x20000000000001', '18446744073709551615', ('7'):rep(50) } do
      fails(function() app_of 'return tonumber(x)':call('p', text) end, 'p.lua:%d: .*use i64%(text%)')
    end
    fails(function() app_of 'return tonumber(x, 16)':call('p', '20000000000001') end, 'would round')
    fails(function() old_app "tx:put('k', msgpack.encode(tonumber(x)))":call('p', BIG) end, 'would round')
  end)

  it('reads what a number can hold, and what is written as an approximation', function()
    local app = app_of "return ('%.0f'):format(tonumber(x))"
    for text, read in pairs { ['9007199254740992'] = '9007199254740992', ['-01152921504606846976'] = '-1152921504606846976',
      ['0x20000000000002'] = '9007199254740994', ['9.007199254740993e15'] = '9007199254740992' } do
      assert.equal(read, app:call('p', text))
    end
    assert.same({ BIG, true }, { app_of "return '' .. i64(x), x + 0 == 2 ^ 53":call('p', BIG) })
  end)

  it('rounds if exact_numbers is false, in a reader of an old app, and in the scripts of Redis', function()
    assert.is_true(app_of('return tonumber(x) == 2 ^ 53', OFF):call('p', BIG))
    local reader = 'return { read_only = true, run = function(_, x) return tonumber(x) == 2 ^ 53 end }'
    assert.is_true(sim.app({ ['procedures/p.lua'] = reader }, { is_old = true }):call('p', BIG))
    fails(function() sim.app { ['procedures/p.lua'] = reader }:call('p', BIG) end, 'would round')
    local redis = sim.app(files_of '', { mode = 'redis' })
    assert.equal(':1\r\n', (redis:call('.redis', nil, { 'EVAL', 'return tonumber(ARGV[1]) == 2 ^ 53', '0', BIG })))
  end)
end)

describe('lists_keep_nulls', function()
  local STORE = 'local list = msgpack.decode(msgpack.encode(json.decode(x)))\n%s return json.encode(list)'
  local SPARSE = '[20,' .. ('null,'):rep(22) .. '21]'

  it('keeps a list as long as it has arrived', function()
    for _, list in ipairs { SPARSE, '[1,null]', '[null]', '{"hours":' .. SPARSE .. '}' } do
      assert.equal(list, app_of(STORE:format '', SETTINGS):call('p', list))
    end
    assert.equal(SPARSE:gsub(']', ',22]'), app_of(STORE:format 'list[25] = 22', SETTINGS):call('p', SPARSE))
  end)

  it('lets a list shrink that has lost nothing', function()
    assert.equal('[2,null,4]', app_of(STORE:format 'table.remove(list, 1)', SETTINGS):call('p', '[1,2,null,4]'))
  end)

  it('keeps a list a list if most of it is set to nil', function()
    for _, length in ipairs { 10, 11, 40 } do
      local full, wanted = '[' .. ('1,'):rep(length - 1) .. '2]', '[' .. ('null,'):rep(length - 1) .. '2]'
      local empty = ('for i = 1, %d do list[i] = nil end'):format(length - 1)
      assert.equal(wanted, app_of(STORE:format(empty), SETTINGS):call('p', full))
      assert.equal(wanted, app_of(STORE:format('list = json.decode(x) ' .. empty), SETTINGS):call('p', full))
      assert.equal('[1]', app_of(STORE:format 'while list[2] do table.remove(list) end', SETTINGS):call('p', full))
    end
  end)

  it('is on without a file, and drops nulls if it is false', function()
    assert.equal(SPARSE, app_of(STORE:format ''):call('p', SPARSE))
    assert.equal('{"1":20,"24":21}', app_of(STORE:format '', OFF):call('p', SPARSE))
  end)

  it('without a value, fails only a call that would lose nulls', function()
    for _, list in ipairs { SPARSE, '[1,null]' } do
      fails(function() old_app(STORE:format ''):call('p', list) end, 'CALL_FAILED: .*lists_keep_nulls = true in app.settings.lua')
      assert.equal(list:match '%d+', old_app(STORE:format 'list = list[1]'):call('p', list))
    end
    assert.equal('[1,null,3]', old_app(STORE:format ''):call('p', '[1,null,3]'))
    assert.equal('[1,2]', old_app(STORE:format 'list[2] = 2'):call('p', '[1,null]'))
  end)
end)

describe('app.settings.lua', function()
  it('says what is wrong with it', function()
    for settings, message in pairs {
      ['return { exact = true }'] = "cannot set 'exact': the settings are", ['return { exact_numbers = 1 }'] = 'true or false',
      ['exact_numbers = true'] = 'must return a table', ['while true do end'] = 'budget',
    } do
      fails(function() app_of('', settings) end, 'app.settings.lua:1: .*' .. message)
    end
  end)
end)

describe('a likely mistake', function()
  for body, message in pairs {
    ["tx:put('k', 'v') return nil, x"] = 'p.lua:1: .*the reason in `return nil, reason` is nil',
    ["tx:put('k', 'v') local rows = tx:scan { prefix = x, limit = 5 }"] = 'p.lua:2: prefix, from and to are all nil',
    ["tx:put('k', 'v', { expires_ms = math.floor(tx.now / 1000) + 60 })"] = 'p.lua:2: expires_ms is before 1974',
  } do
    it('fails, but only warns in an old app: ' .. body, function()
      local new, old = app_of(body), old_app(body)
      fails(function() new:call 'p' end, 'CALL_FAILED: procedures/' .. message)
      assert.same({}, new:keys())
      old:call 'p'
      old:call 'p'
      assert.matches('^warning: procedures/' .. message .. '[^\n]*$', table.concat(old.warnings, '\n'))
    end)
  end

  it('fails a delete that a nil has left open at one end', function()
    for _, call in ipairs { 'tx:delete_range(%s)', "require('flotilla.jobs').delete_range(tx, 'j', %s)" } do
      for _, range in ipairs { "{ from = 'a', to = x }", "{ prefix = x, to = 'z' }" } do
        fails(function() app_of(call:format(range)):call 'p' end, "only one bound.*prefix = ''")
      end
      assert.is_true(app_of(call:format "{ prefix = '', from = 'a' }"):call 'p')
    end
  end)

  it('is not seen in what is meant', function()
    assert.is_nil(app_of "tx:put('k', 'v') return nil":call 'p')
    assert.equal(0, app_of "return #tx:scan { prefix = '' } + #tx:scan()":call 'p')
    assert.is_true(app_of "tx:put('k', 'v', { expires_ms = tx.now - 1 })":call 'p')
  end)

  it('fails a refusal without a reason also in FCALL, a job and a periodic timer', function()
    local redis = sim.app(files_of "redis.call('SET', 'k', 'v') return nil, x", { mode = 'redis' })
    fails(function() redis:call('.redis', nil, { 'FCALL', 'p', '0' }) end, 'the reason in')
    assert.same({}, redis:keys())
    local app = app_of [[
      if x then tx:put(x, 'new') return nil, nil end
      require('flotilla.jobs').start(tx, 'j', { prefix = 'k', each = 'p' })]]
    app:put('k', 'old')
    app:call 'p'
    fails(function() app:run(5) end, 'the reason in')
    assert.equal('old', app:get 'k')
    app = app_of "if x then tx:put(x, 'new') return nil, nil end require('flotilla.jobs').every(tx, 't', '1s', 'p', 'k')"
    app:call 'p'
    fails(function() app:run(5) end, 'the reason in')
    assert.is_nil(app:get 'k')
  end)
end)

describe('log()', function()
  it('shows what a table holds', function()
    local app = app_of [[
      local loop = { 'a', [3] = false, city = "O'slo\n", ['a b'] = { id = x, big = i64(-5), json.null, {} }, raw = '\255' }
      loop.loop = loop
      log('row', loop, setmetatable({}, { __tostring = function() return 'own' end }), { [{}] = 1 })]]
    app:call('p', ID)
    assert.same({ [[row { 'a', [3] = false, ['a b'] = { null, {}, big = -5, id = 4000123412341231 }, city = 'O\'slo\n', ]] ..
      [[loop = {...}, raw = '\255' } own {...}]] }, app.log)
  end)

  it('costs a call no more for a large table', function()
    local app = app_of 'local t = {} for i = 1, 20000 do t[i] = { i } end for _ = 1, 2000 do log(t) end'
    assert.is_true(app:call 'p')
    assert.matches('^{ { 1 }, { 2 }, .*omitted%)$', app.log[1])
  end)
end)

describe('a procedure that reads a snapshot', function()
  local files = { ['procedures/count.lua'] = "return { snapshot = true, run = function(tx) return #tx:scan { prefix = 'a' } end }" }

  it('gets a history in a new namespace, and a warning in one without', function()
    local c = sim.cluster { stores = 1 }
    local app = c:app(files, 'new')
    assert.equal(0, app:call 'count')
    assert.same({}, app.warnings)
    c:namespace('old', { mode = 'txn' })
    assert.matches('procedures/count.lua reads a snapshot', c:app(files, 'old').warnings[1])
    c:close()
  end)
end)

describe('app:put', function()
  it('refuses an expiry, which it cannot give', function()
    local app = app_of ''
    fails(function() app:put('k', 'v', { ttl_ms = 5000 }) end, 'put takes only a key and a value')
    assert.is_nil(app:get 'k')
  end)
end)
