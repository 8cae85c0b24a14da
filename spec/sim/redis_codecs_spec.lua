-- The codecs that are written in C. redis_scripts_spec.lua has their usual results.
local sim = require 'flotilla.sim'
local connect = require 'spec.sim.redis_client'

local function fails(text, ...)
  local ok, why = pcall(...)
  assert.is_false(ok)
  assert.matches(text, tostring(why), 1, true)
end

describe('cjson and cmsgpack', function()
  local redis = connect()
  local function eval(source, ...) return redis('EVAL', source, 0, ...) end

  it('say where their input is damaged', function()
    for text, why in pairs {
      ['[1,]'] = 'Expected value but found invalid token at character 4',
      ['{"a" 1}'] = 'Expected colon but found invalid token at character 6',
      ['[1'] = 'Expected comma or array end but found T_END at character 3',
      ['"a\\'] = 'Expected value but found invalid escape code at character 3',
      ['"\\ud83d"'] = 'Expected value but found invalid unicode escape code at character 2',
      ['1\0'] = 'Expected the end but found invalid token at character 2',
      [('['):rep(1001)] = 'Found too many nested data structures (1001) at character 1001',
    } do
      assert.matches('user_script:1: ' .. why, eval('cjson.decode(ARGV[1])', text).err, 1, true)
    end
    for text, why in pairs {
      ['\146\1'] = 'Missing bytes', ['\193'] = 'Bad data format', ['\129\192\1'] = 'index is nil',
      [('\145'):rep(100000) .. '\1'] = 'ERR',
    } do
      assert.matches(why, eval('cmsgpack.unpack(ARGV[1])', text).err, 1, true)
    end
  end)

  it('follow their options, and sort keys', function()
    assert.equal('{"2":0.33,"20":null,"a":[null,1]}', eval [[
      cjson.encode_number_precision(2) cjson.encode_invalid_numbers('null') cjson.encode_sparse_array(true)
      return cjson.encode { a = { nil, 1 }, [20] = 1/0, [2] = 1/3 }]])
    assert.equal(16, eval 'return cjson.decode("0x10")')
    assert.matches('invalid token', eval('cjson.decode_invalid_numbers(false) cjson.decode("0x10")').err)
    assert.equal('\131\2\192\161a\1\195\2', eval 'return cmsgpack.pack { [true] = 2, a = 1, [2] = type }')
    assert.equal('\130\144\1\144\1', eval 'return cmsgpack.pack { [{}] = 1, [{}] = 1 }')
  end)

  it('pack a weak table that the collector empties meanwhile', function()
    assert.equal(1, eval [[
      local map = {}
      for i = 1, 500 do map['k' .. i] = i end
      for _ = 1, 5 do
        local weak = setmetatable({}, { __mode = 'k' })
        for _ = 1, 300 do weak[{ map }] = 0.1 end
        cmsgpack.pack(weak)
      end
      return 1]])
  end)

  it('end at the limits of the call', function()
    local HUGE = 'local t = ("x"):rep(1e5) for _ = 1, 15 do t = { t, t, t, t } end '
    fails('not enough memory', eval, HUGE .. 'pcall(cmsgpack.pack, t)')
    fails('instructions is used up', eval, 'local s = (" "):rep(1e6) for _ = 1, 1300 do pcall(cjson.decode, s) end')
    fails('not enough memory', eval, 'cjson.encode_sparse_array(false, 0) cjson.encode { [2^40] = 1, ("x"):rep(6e7), ("x"):rep(6e7) }')
  end)
end)

describe('msgpack of procedures', function()
  local app = sim.app {
    ['procedures/encode.lua'] = 'return function(_, value) return msgpack.encode(value) end',
    ['procedures/decode.lua'] = 'return function(_, bytes) return msgpack.decode(bytes) end',
    ['procedures/long.lua'] = "return function() return tostring(msgpack.decode(msgpack.encode(i64 '-9007199254740993'))) end",
  }

  it('keeps bytes, tables and long integers', function()
    local value, bytes = { a = { 1, true }, b = '\255' }, '\130\161a\146\1\195\161b\196\1\255'
    assert.equal(bytes, app:call('encode', value))
    assert.same(value, app:call('decode', bytes))
    assert.equal('-9007199254740993', app:call 'long')
  end)

  it('refuses what is not exactly one value', function()
    fails('msgpack.decode: the MessagePack is cut off', app.call, app, 'decode', '\146\1')
    fails('msgpack.decode: 1 bytes follow', app.call, app, 'decode', '\1\1')
    fails('msgpack.decode takes a string', app.call, app, 'decode', 7)
  end)
end)
