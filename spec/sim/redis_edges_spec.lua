-- The Redis commands with very long names, very many rows, and changes between two commands.
local connect = dofile 'spec/sim/redis_client.lua'

local r
before_each(function() r = connect() end)

local function with_numbers(command, first, last, value)
  for i = first, last, first < last and 1 or -1 do
    command[#command + 1] = i
    command[#command + 1] = value
  end
  return r:finish(command)
end

it('reads and deletes each key that it has written, however long its name is', function()
  for length = 3700, 4094 do
    local key = ('k'):rep(length)
    for _, pair in ipairs {
      { { 'SET', key, '\255' }, { 'GET', key } },
      { { 'XADD', key, '*', 'f', 'v' }, { 'XRANGE', key, '-', '+' } },
      { { 'ZADD', key, 1, 'm' }, { 'ZPOPMAX', key } },
    } do
      local is_written, why = pcall(r.finish, r, pair[1])
      assert(is_written or length > 3700 and why:find 'at most', why)
      if is_written then assert(r:finish(pair[2]) and r('DEL', key)) end
    end
  end
  assert.equal(0, r:rows())
end)

it('deletes as many strings that look like heads as others', function()
  with_numbers({ 'MSET' }, 1, 8000, '\255')
  assert.equal(8000, with_numbers({ 'DEL' }, 1, 8000))
  assert.same({}, r.app:timers())
end)

it('misses no member in a scan of a set that a large SADD stores anew', function()
  r = connect { has_small_calls = true }
  with_numbers({ 'SADD', 's' }, 1, 300)
  local reply, seen = r('SSCAN', 's', '0'), {}
  assert.equal(6700, with_numbers({ 'SADD', 's' }, 7000, 1))
  for _, page in ipairs { reply, r('SSCAN', 's', reply[1], 'COUNT', 1000) } do
    for _, member in ipairs(page[2]) do seen[member] = true end
  end
  for i = 1, 300 do assert(seen[tostring(i)], i) end
end)

it('counts keys without reading their elements', function()
  for i = 1, 51 do with_numbers({ 'RPUSH', 'list' .. i }, 1, 5000) end
  assert.same({ 51 }, r:exec(nil, { 'DBSIZE' }))
end)

it('flushes keys with long names', function()
  for i = 1, 400 do r('SET', ('k'):rep(3997) .. i, '\255', 'EX', 100) end
  assert.equal('OK', r('FLUSHDB'))
  assert.equal(0, r:rows())
end)

it('notices that a watched key has come and gone', function()
  for _, changes in ipairs {
    { { 'SET', 'a', '1' }, { 'DEL', 'a' } },
    { { 'RPUSH', 'a', '1' }, { 'LPOP', 'a' } },
    { { 'SET', 'a', '1', 'PX', '5' } },
    { { 'DEL', 'a' }, is_harmless = true },
  } do
    for _, is_block in ipairs { true, false } do
      r('WATCH', 'a')
      local watched = r.more.watch
      if is_block then r:exec(nil, unpack(changes)) end
      for _, change in ipairs(is_block and {} or changes) do r:finish(change) end
      r.app:run(0.01)
      assert.same(changes.is_harmless and { 0 } or false, r:exec(watched, { 'EXISTS', 'a' }), changes[1][1])
    end
  end
end)

it('takes an absent key for changed once its tombstone could be gone', function()
  local function exec(key, until_ms)
    r('WATCH', key)
    return (r.app:call('.redis', { multi = true, watched = r.more.watch, watched_until = until_ms }, { { 'EXISTS', key } }))
  end
  r('SET', 'present', '1')
  assert.same({ '*1\r\n:0\r\n', '*-1\r\n', '*1\r\n:1\r\n' }, { exec('absent', 2 ^ 50), exec('absent', 1), exec('present', 1) })
end)

it('removes trimmed rows at once, even if the key then gets an expiry', function()
  with_numbers({ 'RPUSH', 'list' }, 1, 1000)
  for i = 1, 300 do r('XADD', 'stream', i, 'f', 'v') end
  r:exec(nil, { 'LTRIM', 'list', '0', '0' }, { 'EXPIRE', 'list', '100' })
  r:exec(nil, { 'EXPIRE', 'stream', '200' }, { 'XTRIM', 'stream', 'MAXLEN', '1' }, { 'EXPIRE', 'stream', '100' })
  assert.equal(4, r:rows())
  assert.equal(0, r:rows(100))
end)

it('compares a long string with a very short one', function()
  r('SETRANGE', 'long', 999999, 'x')
  r('SETRANGE', 'longer', 20e6, 'x')
  r('SET', 'short', 'x')
  assert.same({ 'x', 'x' }, { r('LCS', 'long', 'short'), r('LCS', 'short', 'long') })
  assert.same({ '', '' }, { r('LCS', 'longer', 'absent'), r('LCS', 'absent', 'longer') })
  r('MSET', 'a', 'a long river', 'b', 'along the rim')
  assert.equal('along er', r('LCS', 'a', 'b'))
end)

it('adds to each sum that it has written', function()
  assert.equal(401, #r('INCRBYFLOAT', 'sum', '2e400'))
  assert.equal('0', r('INCRBYFLOAT', 'sum', '-2e400'))
end)

it('counts with all 64 bits of an id', function()
  for _, id in ipairs { '1-99999999999999', '1-*', '1-18446744073709551614', '1-*' } do r('XADD', 's', id, 'f', 'v') end
  assert.equal('1-99999999999999', r('XREVRANGE', 's', '(1-100000000000000', '-')[1][1])
  assert.equal(4, r('XTRIM', 's', 'MINID', '2'))
end)

it('lists the subcommands of XINFO and XGROUP', function()
  assert.same({ 'XINFO CONSUMERS key group', 'XINFO GROUPS key', 'XINFO HELP', 'XINFO STREAM key [FULL [COUNT n]]' }, r('XINFO', 'HELP'))
  assert.equal(6, #r('XGROUP', 'HELP'))
end)
