-- What the replies of the Redis commands do not show: their rows, their timers, and their steps.
local connect = dofile 'spec/sim/redis_client.lua'

local r
before_each(function() r = connect() end)

local function fill(key, count)
  for first = 1, count, 1000 do
    local command = { 'RPUSH', key }
    for i = first, math.min(first + 999, count) do command[#command + 1] = i end
    r:finish(command)
  end
end

local function scan_all(command, cursor_at)
  local found = {}
  repeat
    local reply = r(unpack(command))
    command[cursor_at] = reply[1]
    assert(tonumber(reply[1]) < 2 ^ 53)
    for _, text in ipairs(reply[2]) do found[#found + 1] = text end
  until reply[1] == '0'
  return found
end

describe('the rows of a key', function()
  it('are its own, whichever bytes its name has', function()
    local names = { '', '\0', '\0\0', '\0\1', 'a', 'a\0', 'a\0\0', 'a\0\255', 'a\1', 'a\255' }
    for i, name in ipairs(names) do r('HSET', name, '', i) end
    assert.same(names, r('KEYS', '*'))
    assert.same({ 'a\0', 'a\0\0', 'a\0\255' }, r('KEYS', 'a\0*'))
    for i, name in ipairs(names) do assert.same({ '', tostring(i) }, r('HGETALL', name)) end
  end)

  it('hold a string as it is, unless it looks like a head', function()
    r('MSET', 'a', 'text', 'b', '\255h1 0 1 ')
    assert.equal('text', r.app:get 'a\0\0')
    assert.same({ 'string', '\255h1 0 1 ' }, { r('TYPE', 'b'), r('GET', 'b') })
  end)

  it('go with the head if they are few, else in steps that spare a new key of that name', function()
    fill('small', 5)
    fill('large', 3000)
    r('EXPIRE', 'small', 100)
    r('DEL', 'small')
    assert.same({}, r.app:timers())
    r('DEL', 'large')
    assert.equal(3000, r:rows(0))
    r('RPUSH', 'large', 'new')
    assert.same({ 'new' }, r('LRANGE', 'large', 0, -1))
    assert.equal(2, r:rows())
    assert.same({}, r.app:timers())
  end)

  it('are removed however large their values are', function()
    for i = 1, 150 do r('HSET', 'h', i, ('x'):rep(900000)) end
    r('SET', 'h', 'now a string')
    assert.equal(1, r:rows())
  end)

  it('expire with it, also after its life was changed', function()
    for _, key in ipairs { 'longer', 'shorter', 'kept' } do
      fill(key, 100)
      r('EXPIRE', key, 10)
    end
    r('EXPIRE', 'longer', 20)
    r('EXPIRE', 'shorter', 2)
    r('PERSIST', 'kept')
    assert.equal(202, r:rows(3))
    assert.equal(202, r:rows(16))
    assert.equal(101, r:rows(2))
    assert.same({ 'kept' }, r('KEYS', '*'))
  end)

  it('are all removed if it expires while the timer is busy with a part of them', function()
    fill('l', 5000)
    r('PEXPIRE', 'l', 3)
    r('LTRIM', 'l', 0, 9)
    assert.equal(0, r:rows())
  end)

  it('can expire later than a row can', function()
    r('SET', 'a', '1', 'EXAT', 9999999999)
    r('INCR', 'a')
    assert.same({ '2', 9999999999 }, { r('GET', 'a'), r('EXPIRETIME', 'a') })
    r('PEXPIRE', 'a', 100)
    assert.equal(0, r:rows())
  end)

  it('keep long fields apart', function()
    local long = ('f'):rep(5000)
    assert.equal(2, r('HSET', 'h', long .. 'a', '1', long .. 'b', '2'))
    assert.equal(3, r('HINCRBY', 'h', long .. 'b', 1))
    assert.same({ long .. 'b', '3' }, scan_all({ 'HSCAN', 'h', '0', 'MATCH', long .. 'b*' }, 3))
  end)
end)

describe('a write that is too large for one call', function()
  local large = ('0123456789'):rep(300000)
  before_each(function() r = connect { has_small_calls = true } end)

  -- The first call finds out that the command is too large, and writes nothing.
  local function begin(command) return select(2, r:step(select(2, r:step(command)))) end

  it('shows the old value until its last step', function()
    r('SET', 'a', 'old')
    local reply, command = nil, { 'SET', 'a', large, 'EX', 100 }
    while not reply do
      assert.equal('old', r('GET', 'a'))
      reply, command = r:step(command)
    end
    assert(r('GET', 'a') == large)
    assert.equal(0, r:rows(101))
  end)

  it('leaves nothing if its client goes away, and begins anew if that comes back', function()
    local command = begin { 'SET', 'a', large }
    assert(r:rows(0) > 0)
    assert.equal(0, r:rows(61))
    command = select(2, r:step(command))
    assert.equal(0, r:rows())
    assert.equal('OK', r:finish(command))
    assert(r('GET', 'a') == large)
  end)

  it('may add to a key that exists', function()
    local push, set = { 'LPUSH', 'l' }, { 'HSET', 'h' }
    for i = 1, 13000 do push[i + 2], set[2 * i + 1], set[2 * i + 2] = i, i % 12500, i end
    r('RPUSH', 'l', 'old')
    r('HSET', 'h', 'old', 'kept', 1, 'replaced')
    r('SET', 'a', 'old', 'EX', 100)
    assert.same({ 13001, 12499, #large + 3 }, { r:finish(push), r:finish(set), r('APPEND', 'a', large) })
    assert.same({ '1', 'old' }, r('LRANGE', 'l', -2, -1))
    assert.same({ 'kept', '12501' }, r('HMGET', 'h', 'old', 1))
    assert(r('GET', 'a') == 'old' .. large and r('TTL', 'a') == 100)
  end)

  it('writes nothing in MULTI', function()
    local ok, why = pcall(r.exec, r, nil, { 'SET', 'b', '1' }, { 'SET', 'a', large })
    assert.is_false(ok)
    assert.matches('TOO_LARGE', why)
    assert.equal(0, r:rows())
  end)

  it('has the changes that its source has had between the steps', function()
    for _, command in ipairs { { 'RENAME', 'from', 'to' }, { 'SORT', 'from', 'STORE', 'to' } } do
      r('FLUSHDB')
      fill('from', 13000)
      local rest = begin(command)
      r('LSET', 'from', 0, '0')
      r:finish(rest)
      assert.same({ 13000, '0', '13000' }, { r('LLEN', 'to'), r('LINDEX', 'to', 0), r('LINDEX', 'to', -1) })
      r('DEL', 'from')
      assert.equal(13001, r:rows(61))
    end
  end)

  it('gives up if its source keeps changing', function()
    fill('from', 13000)
    local reply, command = nil, { 'COPY', 'from', 'to' }
    while not reply do
      reply, command = r:step(command)
      r('LSET', 'from', 0, '0')
    end
    assert.matches('^TRYAGAIN', reply.err)
    assert.equal(13001, r:rows(61))
  end)
end)

it('changes parts of a large string as of a small one', function()
  local model = ''
  math.randomseed(1)
  for round = 1, 40 do
    local offset = math.max(0, math.random(0, math.min(round, 6)) * 262144 + math.random(-2, 2))
    local part = string.char(64 + round):rep(({ 1, 3, 262144, 300000 })[math.random(4)])
    model = (model .. ('\0'):rep(offset - #model)):sub(1, offset) .. part .. model:sub(offset + #part + 1)
    assert.equal(#model, r('SETRANGE', 'a', offset, part))
    assert(r('GETRANGE', 'a', offset, offset + 270000) == model:sub(offset + 1, offset + 270001))
  end
  r('APPEND', 'a', '!')
  r('RENAME', 'a', 'b')
  assert(r('GET', 'b') == model .. '!')
end)

describe('a list', function()
  it('stays like a table through gaps, fractions and trims whose rows are still there', function()
    local model, last = {}, 0
    local function fresh()
      last = last + 1
      return tostring(last)
    end
    local changes = {
      function()
        local side, command = math.random(2), {}
        for i = 1, math.random(400) do
          command[i] = fresh()
          table.insert(model, side == 1 and 1 or #model + 1, command[i])
        end
        r(side == 1 and 'LPUSH' or 'RPUSH', 'l', unpack(command))
      end,
      function() assert.equal(table.remove(model, 1), r('LPOP', 'l')) end,
      function() assert.equal(table.remove(model), r('RPOP', 'l')) end,
      function(at) r('LREM', 'l', math.random(-1, 1), table.remove(model, at)) end,
      function(at)
        local after, value = math.random(0, 1), fresh()
        r('LINSERT', 'l', after == 1 and 'AFTER' or 'BEFORE', model[at], value)
        table.insert(model, at + after, value)
      end,
      function(at)
        local stop = math.random(at, #model)
        r('LTRIM', 'l', at - 1, stop - 1)
        model = { unpack(model, at, stop) }
      end,
      function(at) assert.equal(model[at], r('LINDEX', 'l', at - 1)) end,
    }
    math.randomseed(2)
    for round = 1, 600 do
      if round % 15 == 0 then model = r('DEL', 'l') and {} end
      local at = #model > 0 and ({ 1, math.min(2, #model), #model, math.random(#model) })[math.random(4)]
      changes[at and math.random(#changes) or 1](at)
      assert.equal(table.concat(model, ' '), table.concat(r('LRANGE', 'l', 0, -1), ' '))
      if round % 40 == 0 then assert.equal(#model + math.min(#model, 1), r:rows()) end
    end
  end)

  it('takes any number of inserts at one place', function()
    r('RPUSH', 'l', 'first', 'last')
    r('EXPIRE', 'l', 100)
    for i = 1, 1200 do r('LINSERT', 'l', 'AFTER', 'first', i) end
    local values = r('LRANGE', 'l', 1, -2)
    for i = 1, 1200 do assert.equal(tostring(1201 - i), values[i]) end
    assert.equal(0, r:rows(101))
  end)

  it('loses more elements at once than a call can write', function()
    r = connect { has_small_calls = true }
    fill('l', 13000)
    r('LREM', 'l', 1, '11000')
    r('LTRIM', 'l', -3, -2)
    for _ = 1, 12 do r('RPUSH', 'l', unpack { ('x'):rep(1000):byte(1, -1) }) end
    assert.equal(12000, r('LREM', 'l', 0, ('x'):byte()))
    assert.same({ '12998', '12999' }, r('LRANGE', 'l', 0, -1))
    assert.equal(3, r:rows())
  end)

  it('is awaited through a key of another type', function()
    r:step { 'BLPOP', 'l', '1.5' }
    assert.equal(1500, r.more.wait_ms)
    local waiter = r.app:start('.redis', { may_wait = true }, { 'BLPOP', 'l', '1.5' })
    r('SET', 'l', 'text')
    r('DEL', 'l')
    assert.is_false(waiter.ended)
    r('RPUSH', 'l', 'a')
    assert.equal('*2\r\n$1\r\nl\r\n$1\r\na\r\n', (waiter:wait()))
  end)
end)

describe('going through all keys', function()
  it('counts keys for a page of SCAN, and not their elements', function()
    for i = 1, 300 do fill('list' .. i, i % 10 == 0 and 50 or 10) end
    assert.same({ 100, 250, 300 }, { #r('SCAN', 0)[2], #r('SCAN', 0, 'COUNT', 250)[2], #scan_all({ 'SCAN', '0' }, 2) })
  end)

  it('passes large collections, and takes steps', function()
    for i = 1, 3 do fill('list' .. i, 2000) end
    for i = 1, 60 do
      local command = { 'MSET' }
      for j = 1, 100 do command[2 * j], command[2 * j + 1] = i .. ':' .. j, '' end
      r:finish(command)
    end
    assert.equal(6003, #scan_all({ 'SCAN', '0' }, 2))
    assert.same({ 'list1', 'list2', 'list3' }, scan_all({ 'SCAN', '0', 'TYPE', 'list' }, 2))
    r.calls = 0
    assert.same({ 6003, 6003 }, { r('DBSIZE'), #r('KEYS', '*') })
    assert(r.calls > 2)
    assert.same({ 6003 }, r:exec(nil, { 'DBSIZE' }))
    assert.equal(1, r('EXISTS', r('RANDOMKEY')))
    r('FLUSHDB')
    assert.is_false(r('RANDOMKEY'))
    assert.equal(0, r:rows(3601))
  end)

  it('matches patterns', function()
    r('MSET', 'a', '', 'ab', '', 'aba', '', 'a*', '', 'b]', '', '%', '', ('a'):rep(200), '')
    for pattern, keys in pairs {
      ['a?'] = { 'a*', 'ab' }, ['a\\*'] = { 'a*' }, ['ab*ba'] = {}, ['*b*a'] = { 'aba' }, ['[^a]*'] = { '%', 'b]' },
      ['[c-b][\\]]'] = { 'b]' }, ['[]*'] = {}, ['a[ab'] = { 'ab' }, ['%'] = { '%' }, [('a*'):rep(50) .. 'b'] = {},
      ['[%-%]'] = { '%' }, ['?[Z-^]'] = { 'b]' }, ['?[^^-b]'] = { 'a*', 'b]' }, ['[^]'] = { '%', 'a' },
      [('[^a]'):rep(30000)] = {},
    } do
      assert.same(keys, r('KEYS', pattern), pattern)
    end
  end)
end)

it('tells about how large a key is', function()
  fill('l', 1000)
  assert.near(45000, r('MEMORY', 'USAGE', 'l'), 5000)
  assert.is_false(r('MEMORY', 'USAGE', 'none'))
end)

it('draws different fields from a large hash, and each of them in time', function()
  for i = 1, 300 do r('HSET', 'h', i, '') end
  local seen, count = {}, 0
  for _ = 1, 200 do
    local fields, is_drawn = r('HRANDFIELD', 'h', 70), {}
    assert.equal(70, #fields)
    for _, field in ipairs(fields) do
      assert(not is_drawn[field])
      is_drawn[field], seen[field], count = true, true, count + (seen[field] and 0 or 1)
    end
    r.app:run(0.001)
  end
  assert.equal(300, count)
end)

describe('WATCH', function()
  it('notices a change of an element, of the expiry, and the end of the key', function()
    for _, change in ipairs { { 'HSET', 'h', 'f', 'new' }, { 'PERSIST', 'h' }, { 'PEXPIRE', 'h', 1 }, { 'HGET', 'h', 'f' } } do
      r('HSET', 'h', 'f', 'old')
      r('EXPIRE', 'h', 100)
      r('WATCH', 'h')
      local watched = r.more.watch
      r:finish(change)
      r.app:run(0.01)
      assert.same(change[1] == 'HGET' and { 1 }, r:exec(watched, { 'HLEN', 'h' }))
    end
  end)

  it('waits for the end of a pipeline that may have written its key', function()
    assert.same({ '+OK\r\n', 1 }, { r.app:call('.redis', nil, { 'SET', 'a', '1' }, { 'WATCH', 'a' }) })
  end)
end)

it('keeps a user to the keys of their rights', function()
  r('MSET', 'mine:a', '1', 'shared:a', '2', 'secret:a', '3')
  r('RPUSH', 'shared:list', 'a')
  r.session = { rights = { read = { 'mine:', 'shared:' }, write = { 'mine:' } } }
  for _, denied in ipairs {
    { 'MGET', 'mine:a', 'secret:a' }, { 'SET', 'shared:a', '0' }, { 'RENAME', 'shared:a', 'mine:b' }, { 'COPY', 'mine:a', 'shared:b' },
    { 'LMPOP', '2', 'mine:l', 'shared:list', 'LEFT' }, { 'SORT', 'shared:list', 'ALPHA', 'GET', 'secret:*' },
    { 'SORT', 'shared:list', 'ALPHA', 'STORE', 'shared:b' }, { 'FLUSHDB' },
  } do
    assert.matches('^NOPERM', r:finish(denied).err)
  end
  assert.equal(1, r('COPY', 'shared:a', 'mine:b'))
  assert.same({ 'mine:a', 'mine:b', 'shared:a', 'shared:list' }, r('KEYS', '*'))

  local read, found, cursor = { 'shared:', 'mine:a', 'mine:' }, {}, '0'
  for i = 1, 1100 do read[#read + 1] = 'none:' .. i end -- more ranges than one step reads
  r.session = { rights = { read = read, write = {} } }
  repeat
    local reply = r('SCAN', cursor)
    cursor = reply[1]
    for _, key in ipairs(reply[2]) do found[#found + 1] = key end
  until cursor == '0'
  assert.same({ 'mine:a', 'mine:b', 'shared:a', 'shared:list' }, found)
end)
