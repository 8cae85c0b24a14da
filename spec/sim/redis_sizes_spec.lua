-- Commands, blocks and scripts of the sizes that docs/reference/limits.md promises. Each must take one call.
local connect = dofile 'spec/sim/redis_client.lua'

local WRITES, READS = 100000, 500000
local MEMBERS = WRITES / 2 - 10 -- of a sorted set, whose counts take a few rows too

local r
before_each(function() r = connect() end)

-- Appends words for the numbers from `first` to `last`: each pattern has the number in place of #.
local function with_numbers(command, first, last, ...)
  local patterns, at = { ... }, #command
  for i = first, last do
    for _, pattern in ipairs(patterns) do at, command[at + 1] = at + 1, (pattern:gsub('#', i)) end
  end
  return command
end

local function fill(name, key, count, ...)
  for first = 1, count, 10000 do r:finish(with_numbers({ name, key }, first, math.min(first + 9999, count), ...)) end
end

local function at_once(command)
  local reply = r:step(command)
  assert(reply ~= nil, command[1] .. ' takes several calls')
  assert(type(reply) ~= 'table' or not reply.err, type(reply) == 'table' and reply.err)
  return reply
end

describe('one call', function()
  it('sets a string of 14 MiB, also in MULTI', function()
    local value = ('0123456789abcdef'):rep(14 * 65536)
    assert.equal('OK', at_once { 'SET', 'a', value })
    assert.same({ 'OK', 2 * #value }, { r:exec(nil, { 'SET', 'b', value })[1], at_once { 'APPEND', 'a', value } })
    assert(r('GET', 'b') == value)
  end)

  it('sets, reads and deletes as many keys as it may write', function()
    assert.equal('OK', at_once(with_numbers({ 'MSET' }, 1, WRITES, 'key:#', '#')))
    assert.equal(tostring(WRITES), at_once(with_numbers({ 'MGET' }, 1, WRITES, 'key:#'))[WRITES])
    assert.equal(WRITES, at_once(with_numbers({ 'DEL' }, 1, WRITES, 'key:#')))
    local block = {}
    for i = 1, WRITES do block[i] = { 'SET', 'key:' .. i, 'v' } end
    assert.equal(WRITES, #r:exec_list(nil, block))
    assert.equal(WRITES, #r('KEYS', '*'))
  end)

  it('changes a collection without storing it anew', function()
    for _, command in ipairs {
      with_numbers({ 'RPUSH', 'l' }, 1, WRITES - 1, '#'),
      with_numbers({ 'HSET', 'h' }, 1, WRITES - 1, '#', 'v'),
      with_numbers({ 'SADD', 's' }, 1, WRITES / 2 - 1, '#'),
      with_numbers({ 'SREM', 's' }, 1, WRITES / 4, '#'),
      with_numbers({ 'ZADD', 'z' }, 1, MEMBERS, '#', 'm#'),
      with_numbers({ 'ZADD', 'z' }, WRITES + 1, WRITES + MEMBERS, '#', 'm#'),
      { 'ZREMRANGEBYSCORE', 'z', '-inf', WRITES },
    } do
      local before = r.app:get(command[2] .. '\0\0')
      at_once(command)
      assert(not before or before:match '%S+' == r.app:get(command[2] .. '\0\0'):match '%S+', command[1])
    end
  end)

  it('moves the jobs that are due, as queues do', function()
    fill('ZADD', 'delayed', 40000, '#', 'job-#')
    assert.equal(30000, at_once { 'EVAL', [[
      local due = redis.call('ZRANGEBYSCORE', 'delayed', '-inf', 30000)
      redis.call('ZREMRANGEBYRANK', 'delayed', 0, #due - 1)
      for at = 1, #due, 100 do redis.call('RPUSH', 'ready', unpack(due, at, math.min(at + 99, #due))) end
      return #due]], 0 })
    assert.same({ 10000, 'job-30000' }, { r('ZCARD', 'delayed'), r('LINDEX', 'ready', -1) })
  end)

  it('invalidates a tag, as caches do', function()
    fill('SADD', 'tag', 15000, 'item:#')
    at_once(with_numbers({ 'MSET' }, 1, 15000, 'item:#', 'v'))
    assert.equal(15000, at_once { 'EVAL', [[
      redis.call('RENAME', 'tag', '{tag}old')
      local cursor, count = '0', 0
      repeat
        local page = redis.call('SSCAN', '{tag}old', cursor, 'COUNT', 5000)
        cursor, count = page[1], count + redis.call('DEL', unpack(page[2]))
      until cursor == '0'
      redis.call('DEL', '{tag}old')
      return count]], 0 })
    assert.equal(0, r:rows())
  end)

  it('reads nearly as many rows as it may, also for a script', function()
    local count = READS - 1000 -- each page counts as one more
    fill('HSET', 'k', count, 'f:#', 'v:#')
    assert.equal(2 * count, at_once { 'EVAL', 'return #redis.call("HGETALL", "k")', 0 })
  end)
end)

it('reads a list, a set and a sorted set across the ends of their pages', function()
  local count = 9000
  fill('RPUSH', 'l', count, '#')
  fill('SADD', 's', count, '#')
  fill('ZADD', 'z', count, '#', '#')
  r('LINSERT', 'l', 'AFTER', 1, 'gap')
  r('LREM', 'l', 1, 'gap')
  local all = with_numbers({}, 1, count, '#')
  assert.same({ all, all, all }, { r('LRANGE', 'l', 0, -1), r('SMEMBERS', 's'), r('ZRANGE', 'z', 0, -1) })
  assert.same({ '4400', '4700', 4699 }, { r('LINDEX', 'l', 4399), r('LRANGE', 'l', 4699, -1)[1], r('ZRANK', 'z', 4700) })
  assert.same({ '1', count - 1 }, { r('RPOP', 'l', count)[count], r('ZCOUNT', 'z', 2, '+inf') })
end)

it('stores a collection anew if a change is too large for one call', function()
  r('SADD', 's', 'old')
  assert.equal(60000, r:finish(with_numbers({ 'SADD', 's' }, 1, 60000, '#')))
  assert.same({ 'OK', 60001, 1 }, { r('RENAME', 's', 't'), r('SCARD', 't'), r('SISMEMBER', 't', 'old') })
  assert.equal(1 + 2 * 60001, r:rows(61))
end)

it('stores the rest anew in a script that removes most of a collection, unless that is large', function()
  fill('ZADD', 'small', 60000, '#', 'm#')
  fill('ZADD', 'large', 8000, '#', 'm#')
  for i = 1, 40 do r('ZADD', 'large', 9000, i .. ('x'):rep(900000)) end
  assert.same({ 59990, 8000 }, r:exec(nil, { 'ZREMRANGEBYSCORE', 'small', '11', '+inf' }, { 'ZREMRANGEBYSCORE', 'large', '1', '8000' }))
end)
