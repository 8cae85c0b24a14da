-- Options that the model lacks, with known replies; and cursors, which must show each element.
local model = require 'sim.redis.model'
local scene = require 'sim.redis.scene'

local random, ANY, ERR = math.random, model.anything, { err = 'ERR' }

-- Each list runs in one MULTI, so that no flush comes between its commands. @ is the beginning of its keys.
local BLOCKS = {
  {
    { 'RPUSH @ 1 2 3', 3 }, { 'MSET @1 30 @2 10', 'OK' }, { 'HSET @3 f 5', 1 },
    { 'SORT @ BY @*', { '3', '2', '1' } }, { 'SORT @ BY @* DESC LIMIT 0 2 GET # GET @*', { '1', '30', '2', '10' } },
    { 'SORT_RO @ BY nosort DESC GET @*->f', { '5', false, false } },
    { 'SORT @ GET @* STORE @', 3 }, { 'LRANGE @ 0 -1', { '30', '10', '' } },
  }, {
    { 'SET @ 9223372036854775805', 'OK' }, { 'INCRBY @ 2', ANY }, { 'INCR @', ERR }, { 'GET @', '9223372036854775807' },
    { 'HSET @1 f -9223372036854775807', 1 }, { 'HINCRBY @1 f -2', ERR }, { 'HINCRBY @1 f -1', ANY },
    { 'HGET @1 f', '-9223372036854775808' },
    { 'BITFIELD @2 SET i64 0 -2 INCRBY i64 0 1 GET u8 #7', { 0, -1, 255 } },
  }, {
    { 'HSET @ f v', 1 }, { 'HRANDFIELD @', 'f' }, { 'HRANDFIELD @ -2 WITHVALUES', { 'f', 'v', 'f', 'v' } },
    { 'HSCAN @ 0 MATCH g*', { '0', {} } }, { 'SADD @1 m', 1 }, { 'SRANDMEMBER @1', 'm' },
    { 'ZADD @2 -inf m', 1 }, { 'ZRANDMEMBER @2 2 WITHSCORES', { 'm', '-inf' } }, { 'ZINCRBY @2 inf m', ERR },
    { 'ZUNION 3 @2 @1 @1 WEIGHTS 0 -2 5 WITHSCORES', { 'm', '3' } }, { 'ZINTER 2 @2 @2 WEIGHTS 1 -1 WITHSCORES', { 'm', '0' } },
  }, {
    { 'MSET @1 abcxde @2 abcde', 'OK' }, { 'LCS @1 @2', 'abcde' },
    { 'LCS @1 @2 IDX MINMATCHLEN 3 WITHMATCHLEN', { 'matches', { { { 0, 2 }, { 0, 2 }, 3 } }, 'len', 5 } },
    { 'GETRANGE @1 -100 -5', 'ab' }, { 'GETRANGE @1 -1 -2', '' },
  }, {
    { 'XADD @ 1-1 a b c d', '1-1' }, { 'XADD @ 1-2 f v', '1-2' }, { 'XADD @ 2 f v', '2-0' },
    { 'XRANGE @ 1 1', { { '1-1', { 'a', 'b', 'c', 'd' } }, { '1-2', ANY } } }, { 'XGROUP CREATE @ g 0 ENTRIESREAD 0', 'OK' },
    { 'XREADGROUP GROUP g x COUNT 2 STREAMS @ >', ANY },
    { 'XINFO GROUPS @', { { 'name', 'g', 'consumers', 1, 'pending', 2, 'last-delivered-id', '1-2', 'entries-read', 2, 'lag', 1 } } },
    { 'XCLAIM @ g y 5000 1-1 JUSTID', {} }, { 'XCLAIM @ g y 0 1-2 IDLE 5000 JUSTID LASTID 2-0', { '1-2' } },
    { 'XPENDING @ g IDLE 5000 - + 9', { { '1-2', 'y', 5000, 1 } } }, { 'XREADGROUP GROUP g x STREAMS @ >', false },
    { 'XAUTOCLAIM @ g x 5000 0 JUSTID', { '0-0', { '1-2' }, {} } }, { 'XPENDING @ g IDLE 1 - + 9', {} },
    { 'XSETID @ 9-0 ENTRIESADDED 2', ERR }, { 'XSETID @ 9-0 ENTRIESADDED 7 MAXDELETEDID 8-0', 'OK' }, { 'XADD @ 9-* f v', '9-1' },
  },
}

---@param s sim.Scene
---@param line sim.Line
---@param cases { [1]: string, [2]: any }[]
local function run_block(s, line, cases)
  local key = s:key() .. '.'
  local function command(text) return scene.words((text:gsub('@', key))) end
  line:send({ 'MULTI' }, unpack(model.map(cases, 1, function(case) return command(case[1]) end)))
  for _ = 0, #cases do line:receive() end
  local replies = line:ask(command 'DEL @ @1 @2 @3', { 'EXEC' })
  for i, case in ipairs(cases) do scene.same(case[1], replies.err and replies or replies[i], case[2]) end
end

--- A member of each page is removed, so a cursor that counts elements would skip some.
---@param s sim.Scene
---@param line sim.Line
local function follow_cursor(s, line)
  local add, scan, remove = unpack(scene.words(scene.any { 'HSET HSCAN HDEL', 'SADD SSCAN SREM', 'ZADD ZSCAN ZREM' }))
  local key, prefix, digit = s:key 'g-', scene.any { '', ('0'):rep(70) }, scene.any { '[0-9]', '[1-4]', '[^7]' }
  local args, missing, cursor = { add, key }, {}, '0'
  for i = 1, 140 do
    args[#args + 1], args[#args + 2] = prefix .. i, prefix .. i
    missing[prefix .. i] = tostring(i):find(digit .. '$')
  end
  line:ask(args)
  repeat
    local reply = line:ask { scan, key, cursor, 'MATCH', '*' .. digit, 'COUNT', random(10, 60) }
    if reply.err then s:give_up(reply.err) end -- a flush also removes cursors
    cursor = reply[1]
    for i = 1, #reply[2], add == 'SADD' and 1 or 2 do
      scene.check(reply[2][i]:find(digit .. '$'), '%s shows %s, which does not match', scan, reply[2][i])
      missing[reply[2][i]] = nil
    end
    if reply[2][1] then line:ask { remove, key, reply[2][1] } end
  until cursor == '0'
  if line:ask { 'DEL', key } == 0 then s:give_up 'the keys were flushed' end
  scene.check(not next(missing), '%s skips %s', scan, model.sorted_keys(missing))
end

---@param s sim.Scene
return function(s)
  local line = s:connect(nil, 2)
  for _, cases in ipairs(BLOCKS) do run_block(s, line, cases) end
  if s.is_calm then follow_cursor(s, line) end
end
