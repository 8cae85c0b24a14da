-- FUNCTION and FCALL, and what scripts may use. tests/redis/functions.sh has what needs several nodes.
local sim = require 'flotilla.sim'
local connect = require 'spec.sim.redis_client'

local function code(name, body) return ('#!lua name=%s\n%s'):format(name, body) end

local function returning(name, result)
  return code(name, ('redis.register_function("%s", function(keys, args) return %s end)'):format(name, result))
end

local function refuses(text, reply) assert.matches(text, type(reply) == 'table' and reply.err or 'no error', 1, true) end

describe('a library', function()
  local redis
  before_each(function() redis = connect() end)

  it('is loaded, listed, replaced and deleted, and is no key', function()
    local source = code('lib', [[
      redis.register_function('Put', function(keys, args) return redis.call('SET', keys[1], args[1]) end)
      redis.register_function { function_name = 'get', description = 'reads', flags = { 'allow-oom', 'no-writes' },
        callback = function(keys, args) return (redis.call(args[1] or 'GET', keys[1])) end }]])
    assert.equal('lib', redis('FUNCTION', 'LOAD', source))
    assert.same({ 0, 'OK' }, { redis 'DBSIZE', redis 'FLUSHALL' })
    assert.same({ 'OK', 'v' }, { redis('FCALL', 'put', 1, 'k', 'v'), redis('FCALL_RO', 'GET', 1, 'k') })
    refuses('with write flag', redis('FCALL_RO', 'put', 1, 'k', 'w'))
    refuses('read-only scripts. script: get, on @user_function:4.', redis('FCALL', 'get', 1, 'k', 'DEL'))
    local listed = {
      { 'name', 'Put', 'description', false, 'flags', {} },
      { 'name', 'get', 'description', 'reads', 'flags', { 'no-writes', 'allow-oom' } },
    }
    assert.same({ { 'library_name', 'lib', 'engine', 'LUA', 'functions', listed, 'library_code', source } },
      redis('FUNCTION', 'LIST', 'WITHCODE', 'LIBRARYNAME', 'L*'))
    assert.same({ 'running_script', false, 'engines', { 'LUA', { 'libraries_count', 1, 'functions_count', 2 } } },
      redis('FUNCTION', 'STATS'))
    refuses("Library 'lib' already exists", redis('FUNCTION', 'LOAD', returning('lib', 1)))
    refuses('Function put already exists', redis('FUNCTION', 'LOAD', returning('put', 1)))
    assert.equal('lib', redis('FUNCTION', 'LOAD', 'REPLACE', returning('lib', 1)))
    refuses('Function not found', redis('FCALL', 'put', 0))
    assert.equal('put', redis('FUNCTION', 'LOAD', returning('put', 2)))
    assert.equal('OK', redis('FUNCTION', 'DELETE', 'lib'))
    refuses('Function not found', redis('FCALL', 'lib', 0))
    assert.equal(2, redis('FCALL', 'put', 0))
    assert.equal('OK', redis('FUNCTION', 'FLUSH'))
    assert.equal(2, redis:rows()) -- the key, and the row of the libraries
  end)

  it('is refused without any write', function()
    local many = 'for i = 1, %d do redis.register_function("%s" .. i, function() end) end'
    for source, why in pairs {
      ['return 1'] = 'Missing library metadata',
      ['#!js name=a\n'] = "Engine 'js' not found",
      [code('a-b', '')] = 'Library names can only contain',
      [code('a', 'x y')] = 'Error compiling function: user_function:2:',
      [code('a', '')] = 'No functions registered',
      [code('a', 'local x = math.random()')] = "nonexistent global variable 'math'",
      [code('a', 'redis.call("SET", "k", "v")')] = "nonexistent global variable 'call'",
      [code('a', 'redis.register_function { function_name = "f", callback = function() end, flags = { "x" } }')] = 'unknown flag',
      [returning(('a'):rep(257), 1)] = 'at most 256 bytes',
      [returning('a', 1) .. (' '):rep(512 * 1024)] = 'at most 524288 bytes',
      [code('a', many:format(4001, 'f'))] = '4000 functions',
    } do
      refuses(why, redis('FUNCTION', 'LOAD', source))
    end
    assert.equal(0, redis:rows())
    for i = 1, 4 do assert.equal('a' .. i, redis('FUNCTION', 'LOAD', returning('a' .. i, 1) .. (' '):rep(130000))) end
    refuses('at most 524288 bytes', redis('FUNCTION', 'LOAD', returning('b', 1) .. (' '):rep(130000)))
  end)

  it('keeps nothing in its upvalues', function()
    redis('FUNCTION', 'LOAD', code('lib', [[
      local count, seen = 0, {}
      redis.register_function('f', function(_, args)
        count, seen[#seen + 1] = count + 1, args[1]
        return { count, seen }
      end)]]))
    for _, secret in ipairs { 'a', 'b' } do assert.same({ 1, { secret } }, redis('FCALL', 'f', 0, secret)) end
    assert.same({ { 1, { 'c' } }, { 1, { 'd' } } }, redis:exec(nil, { 'FCALL', 'f', '0', 'c' }, { 'FCALL', 'f', '0', 'd' }))
  end)

  it('is changed by a call of its own, which waits for the regions until they all have it', function()
    local LOAD = { 'FUNCTION', 'LOAD', 'REPLACE', returning('f', 1) }
    local function pipeline(...) return select(2, redis.app:call('.redis', nil, ...)) end
    assert.equal(1, (pipeline({ 'GET', 'k' }, LOAD)))
    local done, more = pipeline(LOAD, { 'GET', 'k' })
    assert.same({ 1, true }, { done, more.awaits_regions })
    assert.same(more, select(2, pipeline(LOAD)))
    assert.equal(more.functions, (redis.app:call('.redis', 'libraries', 0, 0, 0)))
    redis.app:call('.redis', 'libraries', more.functions, more.functions, more.functions)
    assert.same({ 2, { functions = more.functions } }, { pipeline(LOAD, { 'GET', 'k' }) })
    redis('FUNCTION', 'LOAD', 'REPLACE', returning('f', 2))
    assert.same({ true, true }, { redis.more.awaits_regions, redis.more.functions > more.functions })
    assert.same({ 'f', 1 }, redis:exec(nil, LOAD, { 'FCALL', 'f', '0' }))
  end)

  it('runs with the rights of its caller, and is changed only by who has all keys', function()
    redis('FUNCTION', 'LOAD', returning('f', 'redis.call("GET", args[1])'))
    redis.session = { rights = { read = { 'a' }, write = { '' }, call = true } }
    assert.is_false(redis('FCALL', 'f', 0, 'a'))
    refuses('NOPERM', redis('FCALL', 'f', 0, 'b'))
    assert.equal(1, #redis('FUNCTION', 'LIST'))
    for _, words in ipairs { { 'LOAD', returning('g', 1) }, { 'DELETE', 'f' }, { 'FLUSH' } } do
      refuses('NOPERM', redis('FUNCTION', unpack(words)))
    end
    redis.session = { rights = { read = { '' }, write = {} } }
    refuses('NOPERM', redis('FUNCTION', 'LIST'))
  end)

  it('may be listed and flushed by anyone while there is none', function()
    redis.session = { rights = { read = { 'a' }, write = { 'a' } } }
    assert.same({ {}, 'OK' }, { redis('FUNCTION', 'LIST'), redis('FUNCTION', 'FLUSH') })
    refuses('NOPERM', redis('FUNCTION', 'LOAD', returning('f', 1)))
  end)

  it('hides no procedure', function()
    redis.app = sim.app({ ['procedures/p.lua'] = "return function() return 'procedure' end" }, { mode = 'redis' })
    refuses('already exists as a procedure', redis('FUNCTION', 'LOAD', returning('p', 1)))
    redis('FUNCTION', 'LOAD', returning('P', 1))
    assert.same({ 'procedure', 1 }, { redis('FCALL', 'p', 0), redis('FCALL', 'P', 0) })
  end)
end)

describe('a script', function()
  local redis = connect()

  it('is Lua 5.1', function()
    for source, result in pairs {
      [ [[return "a\-b\/c\x41\z \\-\"\-" .. '\'\.\65\n']] ] = 'a-b/cx41z \\-"-\'.A\n',
      ['-- it\'s \\-\nreturn [==[\\-]]"]==] --[[ " ]] .. "\\-"'] = '\\-]]"-',
      ['local function count(a, --[[ ) ]] ...) return arg.n .. arg[1] end return count(6, 7, nil)'] = '27',
      ['local t = {} function t.f(...) (tostring)(1) return (function(x) return arg[x] end)(2) end return t.f(7, 8)'] = 8,
      ['local arg, myfunction = "function(...)", tostring return arg .. myfunction(1, ...)'] = 'function(...)1',
      ['return string.gfind("one two", "%a+")()'] = 'one',
    } do
      assert.equal(result, redis('EVAL', source, 0), source)
    end
    refuses('user_script:2: unfinished string', redis('EVAL', '\nreturn "\\-\\', 0))
  end)

  it('may select only its own database', function()
    local SELECT = 'return redis.pcall("SELECT", ARGV[1])'
    assert.equal('OK', redis('EVAL', SELECT, 0, 0))
    refuses('DB index is out of range', redis('EVAL', SELECT, 0, 1))
    local other = connect()
    other.session = { other_databases = true, database = 1 }
    assert.equal('OK', other('EVAL', SELECT, 0, 1))
    refuses('stays in one database', other('EVAL', SELECT, 0, 0))
  end)

  it('writes nothing until its question is answered', function()
    local ASK = { 'EVAL', 'redis.call("INCR", "n") return redis.pcall("PUBSUB", "NUMSUB", "a")', '0' }
    local _, _, more = redis.app:call('.redis', { multi = true }, { { 'INCR', 'n' }, ASK, { 'INCR', 'n' } })
    assert.same({ question = { 'PUBSUB', 'NUMSUB', 'a' } }, more)
    redis.session = { answers = { more.question, '*2\r\n$1\r\na\r\n:3\r\n' } }
    assert.same({ { 'a', 3 }, '1' }, { redis(unpack(ASK)), redis('GET', 'n') })
  end)
end)
