-- Bitmaps, HyperLogLog and geo: their sizes, bad input, and rights. tests/redis/redis_compare.sh compares their replies with Redis's.
local connect = dofile 'spec/sim/redis_client.lua'

local CHUNK = 256 * 1024
local LAST_BIT = 2 ^ 32 - 1

local r
before_each(function() r = connect() end)

local function rows_of(redis)
  local copy = {}
  for key, value in pairs(redis.app:keys()) do copy[key] = value end
  return copy
end

-- Returns the reply of a command, which must take one call, and the bytes of the rows that it has changed.
local function with_written(...)
  local before, bytes = rows_of(r), 0
  local reply = r:step { ... }
  for key, value in pairs(r.app:keys()) do bytes = bytes + (before[key] ~= value and #key + #value or 0) end
  return reply, bytes
end

local function refused(message, ...) assert.same({ { err = message }, 0 }, { with_written(...) }) end

-- Gives so many chunks their full size, and one bit each: their last.
local function fill(key, chunks)
  for number = 1, chunks do r('SETRANGE', key, number * CHUNK - 1, '\1') end
end

describe('a bitmap', function()
  it('has only the page of a bit written, and nothing if the bit stays', function()
    for _, length in ipairs { 100000, 20 * CHUNK } do
      r('SET', 'b', ('x'):rep(length))
      r('SETBIT', 'b', 0, 1)
      local old, bytes = with_written('SETBIT', 'b', 8 * 50000, 1)
      assert(old == 0 and bytes > 0 and bytes < 4500, bytes)
      assert.same({ 1, 0 }, { with_written('SETBIT', 'b', 8 * 50000, 1) })
      assert(r('GET', 'b') == '\248' .. ('x'):rep(49999) .. '\248' .. ('x'):rep(length - 50001))
    end
  end)

  it('takes thousands of bits in one block', function()
    r('SET', 'b', ('x'):rep(8 * CHUNK))
    local block = {}
    for i = 1, 5000 do block[i] = { 'SETBIT', 'b', tostring(8 * 400 * i), '1' } end
    assert.equal(5000, #r:exec_list(nil, block))
    assert.equal(4 * 8 * CHUNK + 5000, r('BITCOUNT', 'b'))
  end)

  it('is counted and searched in one call, though it has more bytes than a call may read', function()
    fill('b', 400)
    r('SETBIT', 'b', LAST_BIT, 1)
    assert.same({ 2 ^ 29, 401, 399, 1, LAST_BIT }, r:exec(nil, { 'STRLEN', 'b' }, { 'BITCOUNT', 'b' },
      { 'BITCOUNT', 'b', tostring(8 * CHUNK), '-2', 'BIT' }, { 'GETBIT', 'b', '4294967295' },
      { 'BITPOS', 'b', '1', tostring(400 * CHUNK) }))
  end)

  it('keeps its counts of ones through all that writes a string', function()
    r('SET', 'a', ('\255'):rep(3 * CHUNK), 'PX', 1e6)
    r('SETRANGE', 'a', CHUNK - 1, '\1\1')
    r('APPEND', 'a', ('\3'):rep(CHUNK))
    r('BITFIELD', 'a', 'SET', 'u16', 8 * 2 * CHUNK - 8, 0, 'SET', 'u8', 8 * 6 * CHUNK, 7)
    r('SETRANGE', 'a', CHUNK, '\1')
    r('SETBIT', 'a', 8 * CHUNK + 7, 0)
    r('COPY', 'a', 'b')
    r('BITOP', 'NOT', 'c', 'b')
    local ones = 8 * 3 * CHUNK - 14 + 2 * CHUNK - 16 + 3 - 1
    assert.same({ ones, ones, 8 * (6 * CHUNK + 1) - ones }, { r('BITCOUNT', 'a'), r('BITCOUNT', 'b'), r('BITCOUNT', 'c') })
    assert.same({ 8 * (CHUNK - 1), 8 * 6 * CHUNK + 5 }, { r('BITPOS', 'a', 0), r('BITPOS', 'a', 1, 4 * CHUNK) })
    assert(r('PTTL', 'a') > 0)
  end)

  it('without notes is read in steps that begin anew after a change', function()
    -- What releases before 0.5 wrote for fill('b', 200) and the last bit. Such rows must stay readable: never change them.
    local generation, chunk = '019b76daa7000000000000001', ('\0'):rep(CHUNK - 1) .. '\1'
    local rows = { ['b\0\0'] = '\255s' .. generation .. ' 0 536870912 ', ['b\0\0' .. generation .. ':07ff'] = chunk }
    for number = 0, 199 do rows['b\0\0' .. ('%s:%04x'):format(generation, number)] = chunk end
    r:put_rows(rows)
    assert.same({ 201, LAST_BIT }, { r('BITCOUNT', 'b'), r('BITPOS', 'b', 1, 200 * CHUNK) })

    local reply, command = r:step { 'BITCOUNT', 'b' }
    assert.is_nil(reply)
    r('SETBIT', 'b', 0, 1)
    assert.equal(202, r:finish(command))

    command = { 'BITCOUNT', 'b' }
    for offset = 1, 4 do
      reply, command = r:step(command)
      r('SETBIT', 'b', offset, 1)
    end
    assert.matches('^TRYAGAIN', reply.err)
  end)

  it('is combined without rows for its zeros, and in steps beyond the writes of a call', function()
    r('SETBIT', 'sparse', LAST_BIT, 1)
    local length, bytes = with_written('BITOP', 'OR', 'copy', 'sparse', 'absent')
    assert(length == 2 ^ 29 and bytes < 2 * CHUNK, bytes)

    r = connect { has_small_calls = true }
    r('SETBIT', 'b', 8 * 20 * CHUNK - 1, 1)
    assert.same({ 20 * CHUNK, 8 * 20 * CHUNK - 1 }, { r('BITOP', 'NOT', 'b', 'b'), r('BITCOUNT', 'b') })
  end)

  it('is refused at once where a command would have to hold all its zeros', function()
    r('SETBIT', 'b', LAST_BIT, 1)
    local function exceeds(most, ...)
      local _, why = pcall(r, ...)
      assert.matches(('at most %s bytes of a string, not %%d+: work on ranges'):format(most), tostring(why))
    end
    local reply_max = 15 * 1024 * 1024
    exceeds(reply_max, 'GET', 'b')
    exceeds(reply_max, 'GETDEL', 'b')
    exceeds(reply_max, 'SET', 'b', 'small', 'GET')
    exceeds(reply_max, 'GETRANGE', 'b', 0, reply_max)
    exceeds('%d+', 'BITOP', 'NOT', 'b', 'b')
    exceeds('%d+', 'LCS', 'b', 'b')
    exceeds('%d+', 'EVAL', 'return #redis.call("get", "b")', 0)
    assert.equal('\0\1', r('GETRANGE', 'b', -2, -1))
    assert.equal(reply_max + 1, r('EVAL', 'return #redis.call("getrange", "b", 0, ARGV[1])', 0, reply_max))
  end)

  it('refuses an offset beyond the limit, and writes no earlier field', function()
    local message = 'ERR bit offset is not an integer or out of range'
    refused(message, 'SETBIT', 'b', LAST_BIT + 1, 1)
    refused(message, 'BITFIELD', 'b', 'SET', 'u8', 0, 1, 'INCRBY', 'i64', '#67108864', 1)
  end)
end)

describe('a HyperLogLog', function()
  it('that is damaged is refused, whatever its cached count says', function()
    local header = 'HYLL\1' .. ('\0'):rep(11)
    r('PFADD', 'good', 'a')
    for _, runs in ipairs { '', '\127', '\127\254', '\127\255\128', '\127\254\129', ('\127\255'):rep(400000) } do
      r('SET', 'h', header .. runs)
      r.app:run(1)
      refused('INVALIDOBJ Corrupted HLL object detected', 'PFADD', 'h', 'a')
      refused('INVALIDOBJ Corrupted HLL object detected', 'PFCOUNT', 'h')
      refused('INVALIDOBJ Corrupted HLL object detected', 'PFMERGE', 'good', 'h')
    end
    r('SET', 'h', 'HYLL' .. ('\0'):rep(12) .. ('\255'):rep(12288))
    refused('INVALIDOBJ Corrupted HLL object detected', 'PFCOUNT', 'h')
    r('APPEND', 'h', 'x')
    refused('WRONGTYPE Key is not a valid HyperLogLog string value.', 'PFCOUNT', 'h')
  end)

  it('is whole in pages, which leave out its last zeros', function()
    r('SET', 'h', 'HYLL' .. ('\0'):rep(12 + 12288))
    r('SETBIT', 'h', 16 * 8 + 7, 1)
    assert.equal(1, r('PFCOUNT', 'h'))
  end)

  it('keeps its expiry, and is not written by a count', function()
    r('PFADD', 'h', 'a')
    r('EXPIRE', 'h', 100)
    r('PFADD', 'h', 'b')
    r('PFMERGE', 'h', 'absent')
    assert.equal(100, r('TTL', 'h'))
    assert.same({ 2, 0 }, { with_written('PFCOUNT', 'h') })
  end)
end)

describe('a search of positions', function()
  local function add_grid(side)
    for row = 1, side do
      local command = { 'GEOADD', 'g' }
      for column = 1, side do
        command[#command + 1], command[#command + 2], command[#command + 3] = 13 + column / 1000, 52 + row / 1000, column .. ':' .. row
      end
      r:finish(command)
    end
  end

  it('finds the nearest and the farthest of more hits than it keeps, and stops early for any', function()
    add_grid(60)
    local function search(...) return r('GEOSEARCH', 'g', 'FROMLONLAT', 13, 52, 'BYRADIUS', ...) end
    assert.same({ '1:1', '2:1' }, search('inf', 'km', 'COUNT', 2))
    assert.same({ '60:60', '59:60' }, search(100, 'km', 'COUNT', 2, 'DESC'))
    local all, any = search(2, 'km'), search(2, 'km', 'COUNT', 300, 'ANY')
    assert(#all > 300)
    assert.same({ unpack(all, 1, 300) }, any)
  end)

  it('refuses a bad radius or position, and writes nothing', function()
    r('GEOADD', 'g', 13, 52, 'a')
    refused('ERR radius cannot be negative', 'GEORADIUS', 'g', 13, 52, -1, 'm', 'STORE', 'g')
    refused('ERR need numeric radius', 'GEORADIUS', 'g', 13, 52, '1e999', 'm', 'STORE', 'g')
    refused('ERR invalid longitude,latitude pair 0.000000,86.000000', 'GEOADD', 'g', 1, 1, 'b', 0, 86, 'c')
  end)
end)

it('a user needs the right to write only for the key that gets a result', function()
  r('GEOADD', 'in:g', 13, 52, 'store')
  r.session = { rights = { read = { 'in:', 'out:' }, write = { 'out:' } } }
  local function is_denied(line)
    local command = {}
    for word in line:gmatch '%S+' do command[#command + 1] = word end
    local reply = r:finish(command)
    return type(reply) == 'table' and reply.err ~= nil and assert(reply.err:match '^NOPERM', reply.err) ~= nil
  end
  for _, form in ipairs { 'BITOP OR @ in:a', 'PFMERGE @ in:a', 'GEOSEARCHSTORE @ in:g FROMMEMBER store BYRADIUS 1 m',
    'GEORADIUS in:g 13 52 1 m STORE out:x STOREDIST @', 'GEORADIUSBYMEMBER in:g store 1 m STORE @' } do
    assert.is_false(is_denied((form:gsub('@', 'out:' .. #form))), form)
    assert.is_true(is_denied((form:gsub('@', 'in:new'))), form)
    assert.is_true(is_denied((form:gsub('@', 'out:y'):gsub('in:', 'other:'))), form)
  end
  assert.is_false(is_denied 'GEORADIUSBYMEMBER in:g store 1 m')
end)
