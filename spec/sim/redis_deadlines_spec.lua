-- Fields of a hash that expire. The replies are those of Redis 7.4, or of 8.8 for its newer commands.
local connect = dofile 'spec/sim/redis_client.lua'

local r
before_each(function() r = connect() end)

local function run(line)
  local command = {}
  for word in line:gmatch '%S+' do command[#command + 1] = word end
  return r:finish(command)
end

-- Lets time pass before the timers can run.
local function leap(ms) r.app.ms = r.app.ms + ms end

-- Adds the fields from `first` to `last`, which expire after `ms`.
local function fill(first, last, ms)
  r('EVAL', [[for i = ARGV[1], ARGV[2] do
    redis.call('HSET', 'k', i, i)
    if ARGV[3] then redis.call('HPEXPIRE', 'k', ARGV[3], 'FIELDS', 1, i) end
  end]], 0, first, last, ms)
end

describe('a field with a deadline', function()
  before_each(function()
    run 'HSET k a 1 b 2 c 3'
    assert.same({ 1, 1, -2 }, run 'HPEXPIRE k 1500 FIELDS 3 a b x')
  end)

  it('tells its time, and takes another under conditions', function()
    local now = r.app.ms
    assert.same({ { 2, -1, -2 }, { 1500 }, { now / 1000 + 2 }, { now + 1500 } },
      { run 'HTTL k FIELDS 3 a c x', run 'HPTTL k FIELDS 1 a', run 'HEXPIRETIME k FIELDS 1 a', run 'HPEXPIRETIME k FIELDS 1 a' })
    assert.same({ 1, 0 }, run 'HEXPIRE k 9 XX FIELDS 2 a c')
    assert.same({ 0, 1, 0 }, run 'HEXPIRE k 9 GT FIELDS 3 a b c')
    assert.same({ 0, 1 }, run 'HEXPIRE k 9 LT FIELDS 2 a c')
    assert.same({ 1, -1, -2 }, run 'HPERSIST k FIELDS 3 a a x')
    assert.same({ 2, 0, -2 }, run 'HEXPIREAT k 1 NX FIELDS 3 a b a')
    assert.same({ { -2 }, -1 }, { run 'HTTL none FIELDS 1 a', run 'TTL k' })
  end)

  it('is read or written together with it', function()
    assert.same({ { '1', false }, { '3' } }, { run 'HGETEX k PERSIST FIELDS 2 a x', run 'HGETEX k FIELDS 1 c PX 70' })
    assert.same({ 0, 0 }, { run 'HSETEX k FNX FIELDS 2 x 0 b 0', run 'HSETEX k FXX FIELDS 2 b 0 x 0' })
    assert.same({ 1, 1 }, { run 'HSETEX k FXX KEEPTTL FIELDS 1 b 7', run 'HSETEX k FNX EX 9 FIELDS 1 x 8' })
    assert.same({ -1, 1500, 70, 9000 }, run 'HPTTL k FIELDS 4 a b c x')
    assert.same({ { '7', false }, { '8', false } }, { run 'HGETDEL k FIELDS 2 b b', run 'HGETEX k EX 0 FIELDS 2 x x' })
    assert.same({ 1, 0, {} }, { run 'HSETEX k PXAT 1 FIELDS 2 a 1 y 1', r:rows(), r.app:timers() })
  end)

  it('gets a timer if it replaces the last expired one', function()
    run 'HDEL k b'
    leap(1500)
    assert.same({ 1, 6, 2 }, { run 'HSETEX k FNX EX 5 FIELDS 1 a 1', r:rows(), r:rows(5) })
  end)

  it('cannot be changed by a user who may only read', function()
    r.session = { rights = { read = { 'k' }, write = {} } }
    for _, line in ipairs { 'HGETEX k EX 1 FIELDS 1 a', 'HGETDEL k FIELDS 1 a', 'HSETEX k FIELDS 1 a 1' } do
      assert.matches('^NOPERM', run(line).err)
    end
  end)

  it('counts for MEMORY USAGE', function()
    local before = run 'MEMORY USAGE k'
    run 'HPERSIST k FIELDS 1 a'
    assert.is_true(run 'MEMORY USAGE k' < before - 50)
  end)

  it('refuses wrong arguments, and changes nothing', function()
    for line, message in pairs {
      ['HEXPIRE k x FIELDS 1 a'] = 'value is not an integer or out of range',
      ['HEXPIRE k -1 FIELDS 1 a'] = 'invalid expire time, must be >= 0',
      ['HPEXPIREAT k 70368744177664 FIELDS 1 a'] = "invalid expire time in 'hpexpireat' command",
      ['HEXPIRE k 1 NX XX FIELDS 1 a'] = 'Mandatory argument FIELDS is missing or not at the right position',
      ['HEXPIRE k 1 FIELDS 0 a'] = 'Parameter `numFields` should be greater than 0',
      ['HEXPIRE k 1 NX FIELDS 1'] = 'The `numfields` parameter must match the number of arguments',
      ['HPERSIST k FIELDS x a'] = 'Number of fields must be a positive integer',
      ['HGETDEL k FIELDS 2 a'] = 'The `numfields` parameter must match the number of arguments',
      ['HGETEX k PERSIST FIELDS 1 a EX 1'] = 'Only one of EX, PX, EXAT, PXAT or PERSIST arguments can be specified',
      ['HGETEX k FIELDS 1 a EX'] = 'missing expire time',
      ['HGETEX k KEEPTTL FIELDS 1 a'] = 'unknown argument: KEEPTTL',
      ['HSETEX k FIELDS 2 a 1 b'] = 'wrong number of arguments',
      ['HSETEX k FIELDS 0 a 1'] = 'invalid number of fields',
      ['HSETEX k FNX FXX FIELDS 1 a 1'] = 'Only one of FXX or FNX arguments can be specified',
      ['SCAN 0 NOVALUES'] = 'NOVALUES option can only be used in HSCAN',
    } do
      assert.same({ err = 'ERR ' .. message }, run(line))
    end
    assert.same({ 1500 }, run 'HPTTL k FIELDS 1 a')
    assert.same({ { 1 }, { 2 ^ 46 - 1 } }, { run 'HPEXPIREAT k 70368744177663 FIELDS 1 a', run 'HPEXPIRETIME k FIELDS 1 a' })
  end)

  it('keeps it with HINCRBY, and loses it with HSET', function()
    assert.same({ 2, '2.5', 0 }, { run 'HINCRBY k a 1', run 'HINCRBYFLOAT k a 0.5', run 'HSET k b 7' })
    assert.same({ 1500, -1 }, run 'HPTTL k FIELDS 2 a b')
    run 'HSET k a 1'
    assert.same({ 4, {} }, { r:rows(), r.app:timers() })
  end)

  it('is gone for every command before its timer has run', function()
    run 'RPUSH list k'
    leap(1499)
    assert.equal(3, run 'HLEN k')
    leap(1)
    for line, reply in pairs {
      ['HLEN k'] = 1, ['HGET k b'] = false, ['HEXISTS k a'] = 0, ['HSTRLEN k b'] = 0, ['HMGET k a c'] = { false, '3' },
      ['HGETALL k'] = { 'c', '3' }, ['HSCAN k 0'] = { '0', { 'c', '3' } }, ['HRANDFIELD k -2'] = { 'c', 'c' }, ['HDEL k a b'] = 0,
      ['HPERSIST k FIELDS 1 b'] = { -2 }, ['HEXPIRE k 9 FIELDS 1 b'] = { -2 }, ['SORT list BY none GET *->b'] = { false },
      ['HSCAN k 0 NOVALUES'] = { '0', { 'c' } }, ['HGETEX k EX 9 FIELDS 1 a'] = { false }, ['HGETDEL k FIELDS 1 a'] = { false },
    } do
      assert.same(reply, run(line), line)
    end
    assert.same({ 5, 1, { -1, -1 }, 3 }, { run 'HINCRBY k a 5', run 'HSETNX k b 1', run 'HTTL k FIELDS 2 a b', run 'HLEN k' })
  end)

  it('ends its key if it is the last, also if nobody looks', function()
    run 'COPY k unseen'
    run 'HDEL unseen c'
    run 'COPY unseen seen'
    leap(1500)
    assert.same({ 1, { 'k' }, 0 }, { run 'EXISTS k seen', run 'KEYS [ks]*', run 'LLEN seen' })
    assert.same({ 1, 0 }, { run 'HDEL k c', run 'EXISTS k' })
    assert.same({ 0, {} }, { r:rows(), r.app:timers() })
  end)

  it('is removed on time, whatever becomes of the expiry of its key', function()
    run 'EXPIRE k 100'
    run 'RENAME k other'
    run 'EXPIRE other 50'
    assert.same({ 10, 2, 0 }, { r:rows(1), r:rows(1), r:rows(50) })
  end)

  it('leaves no rows, however its key ends', function()
    local long, large = ('f'):rep(300), ('v'):rep(1000000)
    for _, ending in ipairs { 'DEL k', 'SET k x PX 1', 'PEXPIRE k 1', 'FLUSHDB', 'HEXPIRE k 0 FIELDS 1 a' } do
      run 'DEL k'
      r('HSET', 'k', 'a', 1, long, large)
      r('HPEXPIRE', 'k', 5, 'FIELDS', 1, long)
      run 'HEXPIRE k 999 FIELDS 1 a'
      run(ending)
      assert.same({ 0, {} }, { r:rows(), r.app:timers() }, ending)
    end
  end)

  it('is a change for WATCH', function()
    run 'WATCH k'
    local watched = r.more.watch
    leap(1499)
    assert.same({ 3 }, r:exec(watched, { 'HLEN', 'k' }))
    leap(1)
    assert.is_false(r:exec(watched, { 'HLEN', 'k' }))
  end)

  it('stays gone for a call with an earlier time', function()
    for row in pairs(r.app:keys()) do
      if row:find 't:s%d+a$' then r.app:delete(row) end -- as a reader does on a node
    end
    assert.same({ false, 1, { 2 }, 0 }, { run 'HGET k b', run 'HLEN k', run 'HPEXPIRE k 1000 FIELDS 1 c', run 'EXISTS k' })
  end)
end)

describe('many fields with deadlines', function()
  it('are hidden at once, and removed in steps', function()
    fill(1, 2500, 10)
    fill(2501, 2502, 5000)
    fill(2503, 2503)
    leap(10)
    assert.same({ 3, { '2501', '2502', '2503' }, 3 }, { run 'HLEN k', run 'HKEYS k', #run 'HRANDFIELD k 5' })
    assert.equal(10 + 4 * 500, r:rows(0.002))
    assert.same({ 3, 10, 2 }, { run 'HLEN k', r:rows(), r:rows(5) })
  end)

  it('are removed in shorter steps if they are large, since a call may read only so many bytes', function()
    fill(0, 0)
    for field = 1, 20 do
      r('HSET', 'k', field, ('v'):rep(100000))
      r('HPEXPIRE', 'k', 10, 'FIELDS', 1, field)
    end
    leap(10)
    assert.same({ 2 + 4 * 12, 2 }, { r:rows(0.001), r:rows() })
  end)

  it('are left out of a sample of a large hash', function()
    fill(1, 300, 10)
    fill(301, 1000)
    leap(10)
    local fields = run 'HRANDFIELD k 20'
    assert.equal(20, #fields)
    for _, field in ipairs(fields) do assert.is_true(tonumber(field) > 300) end
  end)

  it('are copied in steps', function()
    fill(1, 17000, 5000)
    fill(17001, 34000, 9000)
    local before = r.calls
    assert.equal(1, run 'COPY k copy')
    assert.is_true(r.calls > before + 3)
    assert.same({ 5000, 9000 }, run 'HPTTL copy FIELDS 2 9999 34000')
    leap(5000)
    assert.same({ 17000, 0 }, { run 'HLEN copy', run 'HEXISTS copy 9999' })
  end)
end)
