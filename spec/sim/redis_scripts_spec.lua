-- EVAL and FCALL, in the sandbox of a node.
local sim = require 'flotilla.sim'

local function open(files)
  local app = sim.app(files or {}, { mode = 'redis' })
  local function send(session, ...) return (app:call('.redis', session, ...):gsub('\r\n', ' '):gsub(' $', '')) end
  return send, function(source, ...) return send(nil, { 'EVAL', source, '0', ... }) end, app
end

local function fails(pattern, ...)
  local ok, why = pcall(...)
  assert.is_false(ok)
  assert.matches(pattern, tostring(why), 1, true)
end

-- Scripts, and how the replies of Redis 7.0 begin.
local LIKE_REDIS = {
  { 'return { 1, 2.9, -2.9, "a", true, false, nil, 5 }', '*6 :1 :2 :-2 $1 a :1 $-1' },
  { 'return { 2^53, 1e30, 0/0, -0.5 }', '*4 :9007199254740992 :-9223372036854775808 :-9223372036854775808 :0' },
  { 'return { { ok = "a\\nb" }, { err = "NO x" }, { double = 0.5 }, { big_number = "12" } }', '*4 +a b -NO x $3 0.5 $2 12' },
  { 'return { { map = { a = 1 } }, { set = { b = true } } }', '*2 *2 $1 a :1 *1 $1 b' },
  { 'return redis.error_reply("no")', '-ERR no' },
  { 'return redis.sha1hex("")', '$40 da39a3ee5e6b4b0d3255bfef95601890afd80709' },
  { 'redis.call("set", "n", 0.1) return redis.call("get", "n")', '$19 0.10000000000000001' },
  { 'redis.call("set", "n", 2^53) return redis.call("get", "n")', '$16 9007199254740992' },
  { 'return { redis.call("get", "none") == false, redis.call("set", "a", "b").ok }', '*2 :1 $2 OK' },
  { 'redis.setresp(3) return { redis.call("get", "none") == nil, false }', '*2 :1 :0' },
  { 'return redis.pcall("get").err', '$58 ERR Wrong number of args calling Redis command from script' },
  { 'return select(2, pcall(redis.call, "nothing"))', '$44 ERR Unknown Redis command called from script' },
  { '\nredis.call("get", {})', '-ERR Lua redis lib command arguments must be strings or integers script: ' },
  { 'redis.call("eval", "return 1", 0)', '-ERR This Redis command is not allowed from script script: ' },
  { 'error("mine")', '-ERR user_script:1: mine script: ' },
  { 'error({ err = "MINE x" })', '-MINE x script: ' },
  { 'return x', "-ERR user_script:1: Script attempted to access nonexistent global variable 'x' script: " },
  { 'return (', '-ERR Error compiling script (new function): user_script:1: ' },
  { '#!lua flags=no-writes\nredis.call("set", "a", 1)', '-ERR Write commands are not allowed from read-only scripts.' },
  { 'local t = {} for i = 1, 7999 do t[i] = i end return select("#", unpack(t))', ':7999' },
  { 'return { tonumber(" 0x10 "), tonumber("1e2"), tonumber("z", 36), tonumber(false) or 0 }', '*4 :16 :100 :35 :0' },
  { 'local t = {} table.insert(t, 3, "c") table.remove(t, 9) return { t[3], table.maxn(t), table.getn { 1 } }', '*3 $1 c :3 :1' },
  { 'for _, v in pairs { [{}] = 7 } do return v end', ':7' },
  { 'math.randomseed(0) return { math.random(1e6), math.random(1e6) }', '*2 :170829 :749902' },
  { 'local t = {} for i = 1, 3 do math.randomseed(i .. "") t[i] = math.random(1e6) end return t', '*3 :41631 :912433 :783235' },
  { 'math.randomseed(2^40 + 1.5) return math.random(1e6)', ':41631' },
  { [[local seen = {}
      for _, x in ipairs { {}, {}, type, next, redis, cjson, coroutine.create(function() end) } do
        assert(not seen[tostring(x)] and tostring(x) == tostring(x) and tostring(x):find('^' .. type(x) .. ': 0x%x+$'))
        seen[tostring(x)] = true
      end return { tostring 'table', tostring(cjson.null), tostring(setmetatable({}, { __tostring = function() return 'x' end })) }]],
    '*3 $5 table $15 userdata: (nil) $1 x' },
  { 'return { type(_G), type(cjson.null), #math, rawget(_G, "x") == nil, rawget(table, "sort") == table.sort }',
    '*5 $5 table $8 userdata :0 :1 :1' },
  { 'for _ in ipairs(redis) do return 0 end for name, f in pairs(string) do if f == string.rep then return name end end', '$3 rep' },
  { 'return loadstring("return 1 + 1")()', ':2' },
  { 'return #"\255\254"', ':2' },
  { 'return cjson.encode { 1.5, {}, { a = cjson.null }, "/\\1\255", [6] = 1e15 }', '$42 [1.5,{},{"a":null},"\\/\\u0001\255",null,1e+15]' },
  { 'cjson.encode { [20] = 1 }', '-ERR user_script:1: Cannot serialise table: excessively sparse array' },
  { [[return cjson.decode(' { "a" : [ "\\u00e9\\u20ac\\ud83d\\ude00\\n", -1e2, true, [] ] } ').a]], '*4 $10 é€😀\n :-100 :1 *0' },
  { 'return { pcall(cjson.decode, "[1,]") or pcall(cjson.decode, "{} x") or pcall(cjson.decode, "\\"a") or 0 }', '*1 :0' },
  { 'return cmsgpack.pack(-1, 200, -200, 70000, 2^40, 0.5, 0.1, { 1 }, { a = false }, {}, nil)',
    '$42 \255\204\200\209\255\56\206\0\1\17\112\207\0\0\1\0\0\0\0\0\202\63\0\0\0'
      .. '\203\63\185\153\153\153\153\153\154\145\1\129\161a\194\144\192' },
  { [[for _, x in ipairs { 0, -33, -129, 65536, -2^31 - 1, 1700000000123, 1e300, 5e-324, -1.5, 1/0, ("x"):rep(70000) } do
        assert(cmsgpack.unpack(cmsgpack.pack { k = { x } }).k[1] == x, x)
      end return { cmsgpack.unpack_one("\1\2") }]], '*2 :1 :1' },
  { 'return pcall(cmsgpack.unpack, "\\221\\255\\255\\255\\255")', '$-1' },
  { 'return struct.pack(">!4bi2<Ic0sf", -1, 258, 3, "ab", "c", 0.1)', '$16 \255\0\1\2\3\0\0\0abc\0\205\204\204\61' },
  { 'return { struct.size("!bd"), struct.unpack("<Bc0hs", "\\2ab\\254\\255z\\0") }', '*5 :16 $2 ab :-2 $1 z :8' },
}

describe('a script', function()
  it('gets the replies that it gets from Redis', function()
    local _, eval = open()
    for _, case in ipairs(LIKE_REDIS) do
      local reply = eval(case[1])
      assert.equal(case[2], reply:sub(1, reply:find '^%-' and #case[2] or -1), case[1])
    end
  end)

  it('has the escapes of Lua 5.1 in loadstring too', function()
    local _, eval = open()
    assert.equal('$3 x41', eval('return loadstring(ARGV[1])()', [[return '\x41']]))
  end)

  it('is found by its SHA-1, and speaks the protocol of its connection', function()
    local send = open()
    local source = 'return { { map = { [KEYS[1]] = ARGV[1] } }, false }'
    local sha1 = send(nil, { 'script', 'load', source }):sub(5)
    assert.equal('*2 %1 $1 k $1 v _', send({ protocol = 3, scripts = { [sha1] = source } }, { 'EVALSHA', sha1:upper(), '1', 'k', 'v' }))
    assert.matches('^%-NOSCRIPT', send(nil, { 'EVALSHA', sha1, '0' }))
  end)

  it('is remembered, so that later calls only name it', function()
    local send, eval = open()
    local source, sha1 = 'return redis.call("incr", "n")', ('7'):rep(40)
    local function evalsha(given) return send({ scripts = { [sha1] = given } }, { 'EVALSHA', sha1, '0' }) end
    assert.same({ '', ':1', ':2' }, { evalsha(true), (evalsha(source)), (evalsha(true)) })
    assert.matches('^%-NOSCRIPT', send(nil, { 'EVALSHA', sha1, '0' }))
    for i = 1, 3 do send({ scripts = { [tostring(i)] = ('x'):rep(900000) } }, { 'PING' }) end
    assert.equal('', (evalsha(true)))
    assert.equal(':3', (eval(source)))
  end)

  it('keeps its writes after an error, but not after a limit, even one that it catches', function()
    local send, eval = open()
    assert.matches('on @user_script:2.', eval 'redis.call("set", "a", 1)\nredis.call("hset", "a", 1, 2)', 1, true)
    fails('instructions is used up', eval, 'redis.call("set", "a", 2) while true do pcall(function() while true do end end) end')
    fails('TOO_LARGE', eval, 'redis.call("set", "a", 3) for i = 1, 101000 do pcall(redis.call, "hset", "h", i, i) end')
    fails('not enough memory', eval, 'local t, s = {}, ("x"):rep(1e6) for i = 1, 1000 do t[i] = s .. i end')
    assert.equal('$1 1', send(nil, { 'GET', 'a' }))
  end)

  it('cannot keep half of a command that has overflowed the stack', function()
    local send, eval = open()
    fails('stack overflow', eval, [[
      local deepest = 0
      local function dive(depth, bottom)
        deepest = math.max(deepest, depth)
        if depth == bottom then redis.pcall('hset', 'h', 1, 1) else dive(depth + 1, bottom) end
      end
      pcall(dive, 0)
      for bottom = deepest, deepest - 40, -1 do pcall(dive, 0, bottom) end]])
    assert.equal(':0', send(nil, { 'DEL', 'h' }))
  end)

  it('leaves nothing for the next one', function()
    local _, eval = open()
    for _, change in ipairs {
      'x = 1', 'KEYS = 1', '_G.x = 1', 'redis.call = 1', 'string.rep = 1', 'rawset(_G, "x", 1)', 'rawset(cjson, "x", 1)',
      'table.insert(math, 1)', 'setmetatable(table, {})', 'getmetatable(_G).__index = {}', 'loadstring("x = 1")()',
      'select(2, pairs(redis)).x = 1', 'rawget(_G, "math").x = 1',
    } do
      assert.matches('Attempt to modify a readonly table', eval(change), 1, true)
    end
    for _, name in ipairs { 'tx', 'require', 'getfenv', 'setfenv', 'debug', 'json', 'log', 'os', 'load', 'newproxy' } do
      assert.matches('nonexistent global', eval('return ' .. name), 1, true)
    end
    assert.equal('$6 locked', eval 'return getmetatable("")')
    assert.equal('$-1', eval('return loadstring(ARGV[1])', string.dump(function() end)))
    local seeded = eval 'ARGV[2] = 1 cjson.encode_max_depth(1) math.randomseed(1) return math.random(1e9)'
    assert.equal(seeded, eval 'math.randomseed(1) return math.random(1e9)')
    assert.not_equal(seeded, eval 'return math.random(1e9)')
    assert.equal('$5 [[0]]', eval 'return cjson.encode { { #ARGV } }')
    assert.equal(eval 'return tostring {}', (eval 'return tostring {}'))
  end)

  it('has the rights of its connection, also on keys that it has not declared', function()
    local send = open()
    local session = { rights = { read = { 'a', 'b' }, write = { 'a' } } }
    local function eval(source) return send(session, { 'EVAL', source, '0' }) end
    assert.equal('+OK', eval 'redis.call("get", "b") return redis.call("set", "a", 1)')
    assert.matches('^%-NOPERM', eval 'return redis.call("set", "b", 1)')
    assert.matches('^%-NOPERM', eval 'return redis.call("get", "c")')
    assert.equal('*2 :1 $-1', eval 'return { redis.acl_check_cmd("get", "b"), redis.acl_check_cmd("del", "b") }')
    assert.matches('^%-NOPERM .* needs the right call$', send(session, { 'FCALL', 'any', '0' }))
    assert.matches('^%-NOPERM .* needs the right to write all keys', send(session, { 'FLUSHDB' }))
    assert.matches('^%-NOPERM .* needs a right to some key', send({ rights = { read = {}, write = {} } }, { 'EVAL', 'return 1', '0' }))
  end)
end)

describe('a procedure in a namespace of the mode redis', function()
  local FILES = {
    ['procedures/set.lua'] = [[return function(tx, key, value, ending)
      redis.call('SET', key, value)
      if ending == 'refuse' then return nil, 'not today' end
      if ending == 'fail' then redis.call('HSET', key, 'f', 'v') end
      if ending == 'later' then tx:schedule('timer', '1s', 'set', key, 'late') end
      if ending == 'raw' then tx:put(key, value) end
      if ending == 'wait' then return tx:wait() end
      if ending == 'much' then for i = 1, 101000 do pcall(redis.call, 'SET', i, i) end end
    end]],
    ['procedures/look.lua'] = [[return { read_only = true, run = function(_, key)
      return { value = redis.call('GET', key), half = 0.5 }, i64 '9007199254740993', redis.pcall('DEL', key).err:sub(1, 9)
    end }]],
  }

  it('is called by FCALL, by clients and by timers', function()
    local send, _, app = open(FILES)
    assert.equal(':1', send(nil, { 'FCALL', 'set', '1', 'k', 'v' }))
    assert.equal('*3 *4 $4 half $3 0.5 $5 value $1 v :9007199254740993 $9 ERR Write', send(nil, { 'FCALL_RO', 'look', '1', 'k' }))
    assert.matches('^%-ERR Can not execute', send(nil, { 'FCALL_RO', 'set', '1', 'k', 'w' }))
    assert.equal('-ERR Function not found', send(nil, { 'FCALL', '.redis', '0' }))
    assert(app:call('set', 'k', 'early', 'later'))
    app:run(2)
    assert.equal('$4 late', send(nil, { 'GET', 'k' }))
  end)

  it('writes nothing if it refuses or fails, and undoes no other command', function()
    local send, _, app = open(FILES)
    local function set(ending) return { 'FCALL', 'set', '1', 'k', 'new', ending } end
    assert.same({ '+OK\r\n', 1 }, { app:call('.redis', nil, { 'SET', 'k', 'old' }, set 'refuse') })
    assert.equal('-REFUSED not today $3 old', send(nil, set 'refuse', { 'GET', 'k' }))
    fails('has refused: not today', send, { multi = true }, { { 'DEL', 'k' }, set 'refuse' })
    fails('procedures/set.lua:4: WRONGTYPE', send, nil, set 'fail')
    fails('write with redis.call()', send, nil, set 'raw')
    fails('FCALL cannot wait', send, nil, set 'wait')
    fails('TOO_LARGE', send, nil, set 'much')
    fails('CALL_OVER_BUDGET: procedures/set.lua:8:', app.call, app, 'set', 'k', 'new', 'much')
    assert.equal('$3 old', send(nil, { 'GET', 'k' }))
  end)

  it('cannot hide from WATCH that it has created and deleted a key', function()
    local send, _, app = open { ['procedures/brief.lua'] = [[return function(_, key)
      redis.call('SET', key, 'v')
      redis.call('DEL', key)
    end]] }
    local _, _, more = app:call('.redis', nil, { 'WATCH', 'k' })
    app:call('brief', 'k')
    assert.equal('*-1', send({ multi = true, watched = more.watch }, { { 'GET', 'k' } }))
  end)

  it('scans in pages although it is read-only', function()
    local send, _, app = open { ['procedures/count.lua'] = [[return { read_only = true, run = function(_, name, key)
      local cursor, count = '0', 0
      repeat
        local page = key and redis.call(name, key, cursor) or redis.call(name, cursor)
        cursor, count = page[1], count + #page[2]
      until cursor == '0'
      return count
    end }]] }
    send(nil, { 'EVAL', "for i = 1, 300 do redis.call('SET', i, i) redis.call('HSET', 'h', i, i) end", '0' })
    assert.equal(301, app:call('count', 'SCAN'))
    assert.equal(':600', send(nil, { 'FCALL_RO', 'count', '0', 'HSCAN', 'h' }))
    assert.equal('-ERR invalid cursor', send(nil, { 'SCAN', '@1' }))
  end)

  it('cannot write rows after a redis.call() that was nested too deep', function()
    local _, _, app = open { ['procedures/dive.lua'] = [[return function(tx)
      local deepest
      local function dive(depth, bottom)
        deepest = depth
        if depth == bottom then redis.call('GET', 'k') else pcall(dive, depth + 1, bottom) end
      end
      dive(0)
      dive(0, deepest)
      tx:put('k', 'raw')
    end]] }
    fails('write with redis.call()', app.call, app, 'dive')
  end)

  it('has no commands in another mode', function()
    local app = sim.app(FILES)
    fails('namespace of the mode redis', app.call, app, 'set', 'k', 'v')
    fails('NOT_FOUND', app.call, app, '.redis', nil, { 'GET', 'k' })
  end)
end)
