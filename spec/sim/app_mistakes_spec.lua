-- Mistakes in procedures that raise no error: the settings that correct them, and the warnings.
local sim = require 'flotilla.sim'

local SETTINGS = 'return { exact_numbers = true, lists_keep_nulls = true }'
local ID = 4000123412341231

local function files_of(body, settings)
  return { ['procedures/p.lua'] = 'return function(tx, x)\n' .. body .. '\nend', ['app.settings.lua'] = settings }
end

local function app_of(body, settings) return sim.app(files_of(body, settings)) end

local function warnings_of(body, ...)
  local app = app_of(body)
  app:call('p', ...)
  app:call('p', ...)
  return table.concat(app.warnings, '\n'), app
end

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
    local plain = sim.app(files)
    files['app.settings.lua'] = SETTINGS
    local exact = sim.app(files)
    for i = 1, 300 do assert.equal(plain:call(tostring(i), 7), (exact:call(tostring(i), 7)), files['procedures/' .. i .. '.lua']) end
  end)

  it('is off by default, with a warning', function()
    local warnings, app = warnings_of("tx:put('account/' .. x, 'ada')", ID)
    assert.matches('^warning: procedures/p.lua:2: [^\n]*exact_numbers = true in app.settings.lua$', warnings)
    assert.same({ ['account/4.0001234123412e+15'] = 'ada' }, app:keys())
    assert.matches('exact_numbers', (warnings_of("tx:put('sum', tostring(x))", ID)))
    assert.matches('exact_numbers', (warnings_of("tx:add('visits/' .. x, 1)", ID)))
    assert.equal('', (warnings_of("tx:put('account/' .. x, 'a+1')", 99999999999999)))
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

  it('is off by default, with a warning', function()
    assert.equal('{"1":20,"24":21}', app_of(STORE:format ''):call('p', SPARSE))
    assert.matches('p.lua:2: .*lists_keep_nulls = true', (warnings_of(STORE:format '', SPARSE)))
    assert.matches('lists_keep_nulls', (warnings_of(STORE:format '', '[1,null]')))
    assert.equal('', (warnings_of(STORE:format '', '[1,null,3]')))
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
    fails(function() sim.app(files_of('', SETTINGS), { cluster_version = 4 }) end, 'needs cluster version 5')
  end)
end)

describe('a spec warns', function()
  it('of a refusal without a reason, whose writes count', function()
    local warnings, app = warnings_of "tx:put('k', 'v') return nil, x"
    assert.matches('^warning: procedures/p.lua:1: the reason[^\n]*$', warnings)
    assert.equal('v', app:get 'k')
    assert.equal('', (warnings_of "tx:put('k', 'v') return nil"))
  end)

  it('of a scan whose prefix is nil', function()
    assert.matches('p.lua:2: prefix, from and to are all nil', (warnings_of 'return #tx:scan { prefix = x, limit = 5 }'))
    assert.equal('', (warnings_of "return #tx:scan { prefix = '' } + #tx:scan()"))
  end)

  it('of an expiry in seconds', function()
    assert.matches('p.lua:2: expires_ms', (warnings_of "tx:put('k', 'v', { expires_ms = math.floor(tx.now / 1000) + 60 })"))
    assert.equal('', (warnings_of "tx:put('k', 'v', { expires_ms = tx.now - 1 })"))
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
