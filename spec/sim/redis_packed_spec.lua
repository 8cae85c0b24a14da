-- Small hashes and sets inside their head. tests/redis/compare.py and the model check the replies of all commands.
local connect = dofile 'spec/sim/redis_client.lua'

local COUNT_MAX = 32

-- What releases before 0.5 wrote for fill(ADD, 1, 3). Such rows must stay readable: never change them.
local OLD = 'k\0\0' .. '019b76daa7000000000000001:'
local OLD_ROWS = {
  hash = { ['k\0\0'] = '\255h019b76daa7000000000000001 0 3 ', [OLD .. 'm1'] = '1', [OLD .. 'm2'] = '2', [OLD .. 'm3'] = '3' },
  set = { ['k\0\0'] = '\255e019b76daa7000000000000001 0 3 ', [OLD .. 'mm1'] = '1', [OLD .. 'mm2'] = '2', [OLD .. 'mm3'] = '3',
    [OLD .. 's000000001'] = 'm1', [OLD .. 's000000002'] = 'm2', [OLD .. 's000000003'] = 'm3' },
}

local r
before_each(function() r = connect() end)

local function fill(name, first, last)
  local command = { name, 'k' }
  for i = first, last do
    command[#command + 1] = 'm' .. i
    if name == 'HSET' then command[#command + 1] = i end
  end
  return r:finish(command)
end

for _, kind in ipairs {
  { name = 'hash', add = 'HSET', has = 'HEXISTS', remove = 'HDEL', list = 'HKEYS', rows = 1 },
  { name = 'set', add = 'SADD', has = 'SISMEMBER', remove = 'SREM', list = 'SMEMBERS', rows = 2 },
} do
  local function add(name) return r:finish { kind.add, 'k', name, kind.name == 'hash' and 'v' or nil } end

  describe('a small ' .. kind.name, function()
    it('is one row until it has too many elements, and then keeps its rows', function()
      assert.equal(COUNT_MAX, fill(kind.add, 1, COUNT_MAX))
      assert.same({ 1, 'listpack' }, { r:rows(), r('OBJECT', 'ENCODING', 'k') })
      assert.equal(1, fill(kind.add, COUNT_MAX, COUNT_MAX + 1))
      assert.same({ 1 + kind.rows * (COUNT_MAX + 1), 'hashtable' }, { r:rows(), r('OBJECT', 'ENCODING', 'k') })
      assert.equal(2, r(kind.remove, 'k', 'm1', 'm2'))
      assert.equal(0, add 'm3')
      assert.equal(1 + kind.rows * (COUNT_MAX - 1), r:rows())
    end)

    it('gets rows for too many bytes, a long name, or a byte that separates', function()
      local long = ('x'):rep(250)
      for _, names in ipairs { { long .. 1, long .. 2, long .. 3, long .. 4, long .. 5 }, { long .. long }, { 'a\254' }, { '\255a' } } do
        add ''
        for _, name in ipairs(names) do assert.equal(1, add(name)) end
        assert.equal(1 + kind.rows * (1 + #names), r:rows())
        assert.same({ '', unpack(names) }, r(kind.list, 'k'))
        r('DEL', 'k')
      end
    end)

    it('does not take a part of its text for an element', function()
      add 'a'
      add 'b'
      for _, name in ipairs { 'a\254\255b', 'a\254v\255b', '\255a', 'v', '' } do
        assert.same({ 0, 0 }, { r(kind.has, 'k', name), r(kind.remove, 'k', name) })
      end
    end)

    it('is copied, expires and ends without other rows or timers', function()
      fill(kind.add, 1, 3)
      r('EXPIRE', 'k', 10)
      r('COPY', 'k', 'copy')
      r('RENAME', 'k', 'other')
      assert.same({ 2, { 'm1', 'm2', 'm3' } }, { r:rows(), r(kind.list, 'other') })
      assert.is_true(r('MEMORY', 'USAGE', 'copy') > 12)
      assert.equal(3, r(kind.remove, 'copy', 'm2', 'm3', 'm1'))
      assert.same({ 1, 0, {} }, { r:rows(), r:rows(10), r.app:timers() })
    end)

    it('keeps the rows that an early release has given it', function()
      r:put_rows(OLD_ROWS[kind.name])
      assert.equal(1, fill(kind.add, 3, 4))
      assert.same({ 1 + 4 * kind.rows, { 'm1', 'm2', 'm3', 'm4' } }, { r:rows(), r(kind.list, 'k') })
    end)
  end)
end

describe('a packed collection', function()
  it('gives the fields of a hash in the order of their bytes', function()
    r('HSET', 'k', 'b', '\254', 'ab', '', 'a', 1)
    assert.same({ 'a', '1', 'ab', '', 'b', '\254' }, r('HGETALL', 'k'))
    r('HSET', 'k', 'a', '\255b\254')
    assert.same({ '\255b\254', '', '\254' }, r('HVALS', 'k'))
  end)

  it('is all of the last page of a scan that began on rows', function()
    for add, scan in pairs { HSET = 'HSCAN', SADD = 'SSCAN' } do
      fill(add, 1, 150)
      local cursor = r(scan, 'k', 0)[1]
      r('DEL', 'k')
      fill(add, 9, 10)
      assert.same({ '0', add == 'HSET' and { 'm10', '10' } or { 'm10' } }, r(scan, 'k', cursor, 'MATCH', 'm1*'))
      r('DEL', 'k')
    end
  end)

  it('is stored by the STORE commands, and read by SORT and the algebra', function()
    fill('SADD', 1, 100)
    r('SADD', 'few', 'm1', 'm2', 'other')
    assert.same({ 2, 'listpack' }, { r('SINTERSTORE', 'both', 'k', 'few'), r('OBJECT', 'ENCODING', 'both') })
    assert.same({ 98, 'hashtable' }, { r('SDIFFSTORE', 'rest', 'k', 'few'), r('OBJECT', 'ENCODING', 'rest') })
    r('HSET', 'm1', 'weight', 2)
    r('HSET', 'm2', 'weight', 1, 'binary', '\255')
    assert.same({ 'm2', '1', 'm1', '2' }, r('SORT', 'both', 'BY', '*->weight', 'GET', '#', 'GET', '*->weight'))
  end)
end)
