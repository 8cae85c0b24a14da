-- Long replies, which are written straight from the rows (lua/redis/columns.lua). A script gets the same replies as Lua
-- values, and passes them on unchanged. So each command is sent both ways.
local connect = dofile 'spec/sim/redis_client.lua'

local COUNT = 5000 -- more than a page
local LONG = ('x'):rep(256) -- as much as a row's key has of a name
local PASS_ON = 'redis.setresp(ARGV[1] + 0) return redis.call(unpack(ARGV, 2))'

local r
before_each(function() r = connect() end)

-- Sends the arguments that `make` returns for each number.
local function fill(name, count, make)
  local command = { name, 'k' }
  for i = 1, count do
    for _, text in ipairs { make(i) } do command[#command + 1] = text end
  end
  assert.equal(count, r:finish(command))
end

-- Checks a reply that has so many elements: alone and in MULTI, in both protocols.
local function check(count, line)
  local command = {}
  for word in line:gmatch '%S+' do command[#command + 1] = word end
  assert.equal(count, #r:finish(command), line)
  for protocol = 2, 3 do
    local reply = r.app:call('.redis', { protocol = protocol }, command)
    local is_unordered = reply:find '^[%%~]' -- a script gets a table without an order, so RESP2 stands in
    local expected = r.app:call('.redis', { protocol = protocol }, { 'EVAL', PASS_ON, '0', is_unordered and '2' or tostring(protocol),
      unpack(command) })
    if is_unordered then expected = expected:gsub('^%*%d+', command[1] == 'HGETALL' and '%%' .. count / 2 or '~' .. count) end
    assert.is_true(reply == expected, line)
    assert.is_true(r.app:call('.redis', { protocol = protocol, multi = true }, { command }) == '*1\r\n' .. expected, line)
  end
end

describe('a long reply', function()
  it('has the members of a sorted set, with scores of all kinds', function()
    local SCORES = { '-inf', '-1e300', '-0', '5e-324', '0.1', '9007199254740992', '9007199254740994', '1e17', 'inf' }
    fill('ZADD', COUNT, function(i) return SCORES[i] or (i - 2000) / 3, i == 1 and '' or 'm\0\r\n' .. i end)
    check(COUNT, 'ZRANGE k 0 -1')
    check(2 * COUNT, 'ZRANGE k 0 -1 WITHSCORES')
    check(2 * 4096, 'ZREVRANGE k 0 4095 WITHSCORES')
    check(2 * 4097, 'ZRANGE k 300 4396 WITHSCORES')
    check(2 * 100, 'ZREVRANGEBYSCORE k 500 -500 WITHSCORES LIMIT 1000 100')
    check(3, 'ZRANGEBYSCORE k 1 (2')
    check(0, 'ZREVRANGEBYSCORE k 1.2 1.1')
  end)

  for _, first in ipairs { 1, 500, 4097, 4500, COUNT - 2 } do
    it('has long names from place ' .. first .. ' on', function()
      local function name(i) -- the last one that fits into a key, and two that do not
        if i < first or i > first + 2 then return ('%05d'):format(i) end
        return (('%05d'):format(first) .. LONG):sub(1, 256) .. ({ '', 'a', 'b' })[i - first + 1]
      end
      fill('ZADD', COUNT, function(i) return 7, name(i) end)
      check(2 * COUNT, 'ZRANGE k 0 -1 WITHSCORES')
      check(2 * COUNT, 'ZREVRANGE k 0 -1 WITHSCORES')
      check(first + 1, 'ZRANGE k 0 ' .. first)
      check(COUNT - first + 1, ('ZREVRANGEBYLEX k + [%05d'):format(first))
      r('DEL', 'k')
      fill('HSET', COUNT, function(i) return name(i), i % 7 == 0 and '' or i end)
      check(2 * COUNT, 'HGETALL k')
      check(COUNT, 'HKEYS k')
    end)
  end

  it('has the values of a list or set, also if their bytes end a page', function()
    local function value(i) return i == 2 and '' or i .. ('v'):rep(i % 1000 == 0 and 300000 or 0) end
    fill('RPUSH', COUNT, value)
    check(COUNT, 'LRANGE k 0 -1')
    assert.equal(1, r('LREM', 'k', 1, 100))
    check(4001, 'LRANGE k 500 4500')
    r('LSET', 'k', 700, ('v'):rep(1000000)) -- its row is empty
    check(501, 'LRANGE k 500 1000')
    r('DEL', 'k')
    fill('SADD', COUNT, value)
    check(COUNT, 'SMEMBERS k')
  end)
end)
