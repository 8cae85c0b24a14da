-- Sets, sorted sets and streams: their rows, timers and steps. tests/redis/compare.py checks their replies.
local connect = dofile 'spec/sim/redis_client.lua'

local r
before_each(function() r = connect() end)

-- Adds the members m1, m2 ..., in a sorted set with the scores 1, 2 ...
local function fill(name, key, count)
  for first = 1, count, 1000 do
    local command = { name, key }
    for i = first, math.min(first + 999, count) do
      if name == 'ZADD' then command[#command + 1] = i end
      command[#command + 1] = 'm' .. i
    end
    r:finish(command)
  end
end

local function append(key, first, last)
  for i = first, last do r('XADD', key, i, 'n', i) end
end

local function distinct(list)
  local seen, count = {}, 0
  for _, item in ipairs(list) do
    if not seen[item] then seen[item], count = true, count + 1 end
  end
  return count
end

describe('a set', function()
  it('is scanned without a write, and no member is missed while others leave', function()
    fill('SADD', 's', 1000)
    local cursor, seen, removed = '0', {}, 0
    repeat
      local reply = r('SSCAN', 's', cursor)
      assert.equal(1 + 2 * (1000 - removed), r:rows(0))
      for _, member in ipairs(reply[2]) do seen[member] = true end
      for i = removed + 1, removed + 30 do r('SREM', 's', 'm' .. 3 * i) end
      cursor, removed = reply[1], removed + 30
    until cursor == '0'
    for i = 1, 1000 do assert(seen['m' .. i] or i % 3 == 0, i) end
  end)

  it('gives every member the same chance, and pops each once', function()
    fill('SADD', 's', 400)
    local low, popped = 0, {}
    for _ = 1, 200 do
      local drawn = r('SRANDMEMBER', 's', 10)
      assert.equal(10, distinct(drawn))
      for _, member in ipairs(drawn) do low = low + (tonumber(member:sub(2)) <= 100 and 1 or 0) end
    end
    assert.near(500, low, 100)
    for i = 1, 400 do popped[i] = r('SPOP', 's') end
    assert.same({ 400, 0 }, { distinct(popped), r:rows(0) })
  end)

  it('pops more than a call can write, and keeps its expiry', function()
    r = connect { has_small_calls = true }
    fill('SADD', 's', 9000)
    r('EXPIRE', 's', 100)
    local popped = r('SPOP', 's', 6000)
    for _, member in ipairs(r('SMEMBERS', 's')) do popped[#popped + 1] = member end
    assert.same({ 9000, 9000, 100 }, { #popped, distinct(popped), r('TTL', 's') })
    assert.same({ 1 + 2 * 3000, 0 }, { r:rows(90), r:rows(20) })
  end)
end)

describe('a sorted set', function()
  it('keeps every double exactly, and in order', function()
    local sizes = { 2 ^ -1074, 2 ^ -1023, 2 ^ -1022, 0.1, 1, 1 + 2 ^ -52, 2 ^ 32 - 1, 2 ^ 53 + 2, 1.7976931348623157e308, math.huge }
    local scores = { 0 }
    for _, size in ipairs(sizes) do
      table.insert(scores, 1, -size)
      table.insert(scores, size)
    end
    for i, score in ipairs(scores) do r('ZADD', 'z', score, 100 - i) end
    local reply = r('ZRANGE', 'z', 0, -1, 'WITHSCORES')
    for i, score in ipairs(scores) do
      assert.equal(score, tonumber(reply[2 * i]))
      assert.equal(i - 1, r('ZCOUNT', 'z', '-inf', ('(%.17g'):format(score)))
    end
  end)

  it('orders long members by their text, not by their hash', function()
    local members = {}
    for i = 1, 40 do members[i] = ('x'):rep(5000) .. 100 + i end
    for _, member in ipairs(members) do r('ZADD', 'z', 0, member) end
    assert.same({ members[8], members[9] }, r('ZRANGEBYLEX', 'z', '(' .. members[7], '+', 'LIMIT', 0, 2))
    assert.same({ members[39], members[38] }, r('ZREVRANGE', 'z', 1, 2))
    assert.equal(12, r('ZRANK', 'z', members[13]))
    for _, member in ipairs(members) do assert.same({ member, '0' }, r('ZPOPMIN', 'z')) end
    assert.equal(0, r:rows(0))
  end)

  it('has its ends in its head, however they were removed', function()
    fill('ZADD', 'z', 9)
    r('ZPOPMIN', 'z')
    r('ZREM', 'z', 'm2', 'm9')
    r('ZREMRANGEBYSCORE', 'z', 8, 8)
    r('ZADD', 'z', 5, 'm3')
    assert.matches('m4.*m7$', r.app:get 'z\0\0')
  end)

  it('finds ranks from either end', function()
    fill('ZADD', 'z', 3000)
    for _, rank in ipairs { 0, 63, 64, 1500, 2935, 2936, 2999 } do
      assert.equal(rank, r('ZRANK', 'z', 'm' .. rank + 1))
      assert.same({ 'm' .. rank + 1 }, r('ZRANGE', 'z', rank, rank))
    end
  end)

  it('loses a range that is too large for a call at one moment', function()
    r = connect { has_small_calls = true }
    fill('ZADD', 'z', 9000)
    local reply, command = r:step { 'ZREMRANGEBYSCORE', 'z', 1, 6000 }
    assert.same({ nil, 9000 }, { reply, r('ZCARD', 'z') })
    assert.equal(6000, r:finish(command))
    assert.same({ 'm6001' }, r('ZRANGE', 'z', 0, 0))
    assert.equal(2 + 2 * 3000, r:rows(90)) -- with its head, and the root of its tree
  end)
end)

describe('the size of an intersection', function()
  for _, letter in ipairs { 'S', 'Z' } do
    it('is found from a few members if ' .. letter .. 'INTERCARD soon reaches its limit', function()
      fill(letter .. 'ADD', 'a', 2000)
      fill(letter .. 'ADD', 'b', 2001)
      local core, furthest = r.app.core, 0 -- rows in one range that was read
      r.app.core = { call = function(_, ...)
        local outcome = core:call(...)
        for _, span in ipairs(outcome.reads) do
          local count = 0
          for row in pairs(span.from and r.app.values or {}) do count = count + (row >= span.from and row < span.to and 1 or 0) end
          furthest = math.max(furthest, count)
        end
        return outcome
      end }
      assert.equal(3, r(letter .. 'INTERCARD', 2, 'b', 'a', 'LIMIT', 3))
      assert.is_true(furthest > 0 and furthest < 20, furthest)
    end)

    it('is exact if the first members give ' .. letter .. 'INTERCARD too few', function()
      fill(letter .. 'ADD', 'a', 2000)
      local command = { letter .. 'ADD', 'b' }
      for i = 1996, 4000 do
        if letter == 'Z' then command[#command + 1] = i end
        command[#command + 1] = 'm' .. i
      end
      r:finish(command)
      for limit, count in pairs { [0] = 5, [1] = 1, [5] = 5, [6] = 5, [3000] = 5 } do
        assert.equal(count, r(letter .. 'INTERCARD', 2, 'a', 'b', 'LIMIT', limit))
      end
      assert.equal(0, r(letter .. 'INTERCARD', 2, 'a', 'none', 'LIMIT', 1))
    end)
  end
end)

describe('a change with more bytes than a call can write', function()
  for _, letter in ipairs { 'S', 'Z' } do
    it('is made by ' .. letter .. 'ADD and ' .. letter .. 'REM', function()
      r = connect { has_small_calls = true }
      local add, remove = { letter .. 'ADD', 'k' }, { letter .. 'REM', 'k', 'absent' }
      for i = 1, 1700 do
        local member = i % 1600 .. ('x'):rep(300)
        if letter == 'Z' then add[#add + 1] = i end
        add[#add + 1], remove[#remove + 1] = member, member
      end
      fill(add[1], 'k', 2)
      r('EXPIRE', 'k', 1000)
      assert.same({ 1600, 1602 }, { r:finish(add), r(letter .. 'CARD', 'k') })
      assert.same({ 1600, 1000 }, { r:finish(remove), r('TTL', 'k') })
      assert.equal(1 + 2 * 2, r:rows(90))
    end)
  end
end)

describe('a stream', function()
  it('counts in the lag of a group only what it can still deliver', function()
    local function lag_after(...)
      r(...)
      return r('XINFO', 'GROUPS', 's')[1][12]
    end
    local function read(count) return lag_after('XREADGROUP', 'GROUP', 'g', 'c', 'COUNT', count, 'STREAMS', 's', '>') end
    for id = 1, 20 do r('XADD', 's', id, 'f', 'v') end
    assert.same({ 20, 18 }, { lag_after('XGROUP', 'CREATE', 's', 'g', 0), read(2) })
    assert.same({ 10, 7 }, { lag_after('XTRIM', 's', 'MAXLEN', 10), read(3) })
    assert.same({ false, false, 0 }, { lag_after('XDEL', 's', 14), read(1), read(9) })
    assert.same({ 8, 0 }, { lag_after('XGROUP', 'SETID', 's', 'g', 18, 'ENTRIESREAD', 12), read(9) }) -- a wrong counter heals
    for id = 21, 22 do r('XADD', 's', id, 'f', 'v') end
    assert.same({ false, 0 }, { lag_after('XCLAIM', 's', 'g', 'c', 0, 1, 'LASTID', 21), lag_after('XTRIM', 's', 'MAXLEN', 0) })
  end)

  it('hides trimmed entries at once, and their rows go later', function()
    append('x', 1, 1000)
    assert.equal(300, r('XTRIM', 'x', 'MINID', 301))
    assert.equal(690, r('XTRIM', 'x', 'MAXLEN', 10))
    assert.same({ 10, 0 }, { #r('XRANGE', 'x', '-', '+'), r('XDEL', 'x', 500) })
    assert.same({ 1001, 11 }, { r:rows(0), r:rows() })
  end)

  it('does not revive them when its ids go back', function()
    append('x', 1, 300)
    r('XTRIM', 'x', 'MAXLEN', 0)
    r('XSETID', 'x', 5)
    r('XADD', 'x', 6, 'a', 'b')
    r('XADD', 'x', 400, 'a', 'b')
    assert.same({ 2, 3 }, { #r('XRANGE', 'x', '-', '+'), r:rows() })
  end)

  it('is trimmed roughly in blocks, within the limit', function()
    append('x', 1, 450)
    assert.equal(0, r('XTRIM', 'x', 'MAXLEN', '~', 351))
    assert.equal(100, r('XTRIM', 'x', 'MAXLEN', '~', 0, 'LIMIT', 199))
    assert.equal(200, r('XTRIM', 'x', 'MINID', '~', 400))
    assert.equal(150, r('XTRIM', 'x', 'MAXLEN', '~', 0))
  end)

  it('loses the rows of a destroyed group, and no others', function()
    append('x', 1, 400)
    for _, group in ipairs { 'a', 'b', 'c' } do
      r('XGROUP', 'CREATE', 'x', group, 0)
      r('XREADGROUP', 'GROUP', group, 'ada', 'STREAMS', 'x', '>')
    end
    r('XGROUP', 'DESTROY', 'x', 'a')
    r('XGROUP', 'DESTROY', 'x', 'c')
    r('XGROUP', 'CREATE', 'x', 'a', 0)
    assert.same({ 0, 400 }, { r('XPENDING', 'x', 'a')[1], r('XPENDING', 'x', 'b')[1] })
    assert.equal(1 + 400 + 2 + 1 + 2 * 400, r:rows())
    r('DEL', 'x')
    assert.equal(0, r:rows())
  end)

  it('delivers a backlog that is too large for a call in parts', function()
    append('x', 1, 2100)
    r('XGROUP', 'CREATE', 'x', 'g', 0)
    for _, count in ipairs { 2000, 100 } do
      assert.equal(count, #r('XREADGROUP', 'GROUP', 'g', 'ada', 'STREAMS', 'x', '>')[1][2])
    end
  end)

  it('lets a reader wait for what follows the entry that was the last', function()
    append('x', 1, 2)
    local reply, command = r:step { 'XREAD', 'BLOCK', 0, 'STREAMS', 'x', 'y', '$', '$' }
    assert.is_nil(reply)
    append('x', 3, 3)
    assert.same({ { 'x', { { '3-0', { 'n', '3' } } } } }, r:finish(command))
  end)
end)
