-- Elements that are larger than a row. tests/redis/compare.py checks the replies of all commands with such elements.
local connect = dofile 'spec/sim/redis_client.lua'

local ROW, MIB = 960 * 1024, 1024 * 1024
local PARTS = 4 -- of a value that is a byte larger than a row

local r
before_each(function() r = connect() end)

-- Different texts of one length, which differ from their first byte on.
local function text(number, bytes) return (('%03d'):format(number) .. ('\0\255:;'):rep((bytes or ROW + 1) / 4)):sub(1, bytes or ROW + 1) end

-- A failed assert.same() would print megabytes.
local function equal(expected, found)
  if type(expected) ~= 'table' then return assert(expected == found, tostring(found):sub(1, 200)) end
  assert.equal(#expected, #found)
  for i = 1, #expected do equal(expected[i], found[i]) end
end

-- For each type: how to add an element with a number, read the first one, and remove it by its value or name.
local TYPES = {
  list = { add = 'RPUSH k @', read = 'LINDEX k 0', remove = 'LREM k 1 @', rows = 1 },
  ['hash value'] = { add = 'HSET k # @', read = 'HVALS k', remove = 'HDEL k #', rows = 1 },
  ['hash field'] = { add = 'HSET k @ #', read = 'HKEYS k', remove = 'HDEL k @', rows = 1 },
  set = { add = 'SADD k @', read = 'SRANDMEMBER k', remove = 'SREM k @', rows = 2 },
  zset = { add = 'ZADD k # @', read = 'ZRANGE k 0 0', remove = 'ZREM k @', rows = 2 },
  stream = { add = 'XADD k # f @', read = 'XRANGE k - + COUNT 1', remove = 'XDEL k #', rows = 1, outlives = 1 },
}

local function words(pattern, number, value)
  local command = {}
  for word in pattern:gmatch '%S+' do command[#command + 1] = word == '@' and (value or text(number)) or word == '#' and number or word end
  return command
end

local function run(pattern, number, value) return r:finish(words(pattern, number, value)) end

local function innermost(reply) return type(reply) == 'table' and innermost(reply[#reply]) or reply end

for name, kind in pairs(TYPES) do
  describe('a large element of a ' .. name, function()
    it('has 14 MiB, also in MULTI and scripts, and follows its key', function()
      local value = text(1, 14 * MIB)
      r:exec(nil, words(kind.add, '1', value), { 'EXPIRE', 'k', '100' })
      equal(value, innermost(r:exec(nil, words(kind.read))))
      r('RENAME', 'k', 'other')
      r('EVAL', 'return redis.call("COPY", "other", "k")', 0)
      equal(value, innermost(r('EVAL', 'return redis.call(unpack(ARGV))', 0, unpack(words(kind.read)))))
      assert.near(2 * (1 + kind.rows + 1 + 56), r:rows(), 2) -- a field or an entry has a few bytes more
      assert.equal(0, r:rows(100))
    end)

    it('leaves no rows, however it ends', function()
      for _, ending in ipairs { 'DEL k', 'SET k x PX 1', 'PEXPIRE k 1', 'FLUSHDB', kind.remove } do
        run(kind.add, 1)
        assert.equal(1 + kind.rows + 1 + PARTS, r:rows())
        run(ending, 1)
        assert.equal(ending == kind.remove and kind.outlives or 0, r:rows(), ending)
        assert.same({}, r.app:timers())
      end
    end)

    it('is not mistaken for an empty one, or one that fills a row', function()
      run(kind.add, 2)
      run(kind.add, 3, '')
      run(kind.remove, 3, '')
      run(kind.add, 4, text(4, ROW - 40))
      assert.equal(1 + 2 * kind.rows + 1 + PARTS, r:rows())
      run(kind.remove, 2)
      equal(text(4, ROW - 40), innermost(run(kind.read)))
      assert.equal(1 + kind.rows, r:rows())
      assert.is_nil(r.app:get('k\0\0'):find '^%S+ %d+ %d+%+')
    end)
  end)
end

it('reads a value as it is, even if that is a copy of a note', function()
  r('RPUSH', 'k', text(1))
  for _, stored in pairs(r.app:keys()) do
    r('RPUSH', 'k', stored)
    equal(stored, r('RPOP', 'k'))
  end
  equal({ text(1) }, r('LRANGE', 'k', 0, -1))
end)

it('replaces large values, in a list also where trimmed rows still are', function()
  r('HSET', 'h', 'f', text(1))
  r('HSET', 'h', 'f', text(2))
  r('HSET', 'h', 'f', '')
  r('RPUSH', 'l', 'kept', text(1), ('x'):rep(300):byte(1, -1))
  r('LSET', 'l', 0, text(2))
  r:exec(nil, { 'LTRIM', 'l', '0', '0' }, { 'RPUSH', 'l', '' })
  equal({ '', { text(2), '' } }, { r('HGET', 'h', 'f'), r('LRANGE', 'l', 0, -1) })
  assert.equal(2 + 3 + 1 + PARTS, r:rows())
end)

describe('more large elements than a call can read', function()
  local COUNT, BYTES = 9, 13 * MIB
  local function fill(kind) for i = 1, COUNT do run(kind.add, i, text(i, BYTES)) end end

  it('are searched and trimmed in a list', function()
    fill(TYPES.list)
    assert.same({ COUNT - 1, 1 }, { r('LPOS', 'k', text(COUNT, BYTES)), r('LREM', 'k', 0, text(2, BYTES)) })
    r('LTRIM', 'k', -1, -1)
    equal(text(COUNT, BYTES), r('LPOP', 'k'))
    assert.equal(0, r:rows())
  end)

  it('are scanned one at a time, renamed and moved in a set', function()
    r('SADD', 'k', ('abcdefghi'):byte(1, -1))
    fill(TYPES.set)
    r('RENAME', 'k', 's')
    assert.equal(COUNT, r('SREM', 's', ('abcdefghi'):byte(1, -1)))
    local cursor, seen = '0', {}
    repeat
      local reply = r('SSCAN', 's', cursor)
      cursor, seen[#seen + 1] = reply[1], tonumber(reply[2][1]:sub(1, 3))
      assert.equal(1, r('SREM', 's', reply[2][1]))
    until cursor == '0'
    assert.same({ 1, 2, 3, 4, 5, 6, 7, 8, 9 }, seen)
    assert.equal(0, r:rows())
  end)

  it('are listed, scanned and deleted in a hash', function()
    fill(TYPES['hash value'])
    local fields, first = r('HKEYS', 'k'), r('HSCAN', 'k', 0)
    equal({ '1', text(1, BYTES) }, first[2])
    equal({ '2', text(2, BYTES) }, r('HSCAN', 'k', first[1])[2])
    assert.same({ 1, COUNT, 0 }, { r('HEXISTS', 'k', 1), r('HDEL', 'k', unpack(fields)), r:rows(3600) }) -- the cursors have rows
  end)

  it('are counted and removed in a sorted set', function()
    fill(TYPES.zset)
    assert.same({ 8, 4 }, { r('ZCOUNT', 'k', 2, 100), r('ZRANK', 'k', text(5, BYTES)) })
    assert.same({ 8, 1 + 2 + 1 + 52 }, { r('ZREMRANGEBYRANK', 'k', 0, 7), r:rows() })
  end)

  it('are delivered one at a time, and trimmed in a stream', function()
    fill(TYPES.stream)
    r('XGROUP', 'CREATE', 'k', 'g', 0)
    assert.equal(1, #r('XREAD', 'STREAMS', 'k', 0)[1][2])
    for i = 1, 2 do equal({ { i .. '-0', { 'f', text(i, BYTES) } } }, r('XREADGROUP', 'GROUP', 'g', 'ada', 'STREAMS', 'k', '>')[1][2]) end
    assert.equal(1, #r('XREADGROUP', 'GROUP', 'g', 'ada', 'STREAMS', 'k', 0)[1][2])
    assert.equal('2-0', r('XAUTOCLAIM', 'k', 'g', 'bob', 0, 0)[1])
    r('XGROUP', 'DESTROY', 'k', 'g')
    assert.same({ COUNT, 1 }, { r('XTRIM', 'k', 'MAXLEN', 0), r:rows() })
  end)
end)

it('keeps large elements through a store in steps, and leaves none of one that is abandoned', function()
  for i = 1, 3 do r('SADD', 'from', text(i, 13 * MIB)) end
  local before, command = r:rows(), { 'SUNIONSTORE', 'to', 'from' }
  for _ = 1, 2 do command = select(2, r:step(command)) end
  assert(r:rows(0) > before)
  assert.equal(before, r:rows(61))
  assert.equal(3, r('SUNIONSTORE', 'to', 'from'))
  for i = 1, 3 do assert.equal(1, r('SREM', 'to', text(i, 13 * MIB))) end
  assert.equal(before, r:rows())
end)
