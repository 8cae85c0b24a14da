-- `flotilla redis import --follow` and `--verify` between two servers in memory, for timing and sizes that real ones cannot cheaply show.
describe('`flotilla redis import --follow`', function()
  --- Returns a server with strings and hashes in one database. Its fields are its commands.
  local function server(info, keys)
    local s = { keys = keys, names = {} }
    function s.INFO() return '\ncmdstat_info:calls=1\ndb0:keys=9' .. info end
    function s.SELECT(number) return number == '0' and 'OK' or { error = 'ERR DB index is out of range' } end
    function s.TIME() return { '1', '0' } end
    function s.FUNCTION() return {} end
    function s.CONFIG() return {} end
    function s.TYPE(key) return ({ string = 'string', table = 'hash' })[type(keys[key])] or 'none' end
    function s.EXISTS(key) return keys[key] and '1' or '0' end
    function s.PEXPIRETIME(key) return keys[key] and '-1' or '-2' end
    function s.STRLEN(key) return tostring(#keys[key]) end
    function s.GETRANGE(key) return keys[key] or '' end
    function s.SET(key, value) keys[key] = value end
    function s.HDEL(key, field) keys[key][field] = nil end
    function s.HPEXPIRETIME() return {} end
    function s.PING() return 'PONG' end
    s.PTTL = s.PEXPIRETIME
    function s.HMGET(key, ...)
      local values = {}
      for i, field in ipairs { ... } do values[i] = keys[key][field] or false end
      return values
    end
    function s.DEL(key)
      keys[key] = nil
      return '1'
    end
    function s.HLEN(key) return tostring(#s.HSCAN(key)[2] / 2) end
    function s.HSCAN(key)
      local items = {}
      for field, value in pairs(keys[key]) do items[#items + 1], items[#items + 2] = field, value end
      return { '0', items }
    end
    function s.SCAN(cursor) -- one key a page
      local least
      for key in pairs(keys) do least = key > cursor and key < (least or '~') and key or least end
      return { least or '0', { least } }
    end
    return s
  end

  local function pair(source_keys, target_keys, info)
    return server(info or '\nrdb_changes_since_last_save:0', source_keys), server('\nflotilla_version:1', target_keys)
  end

  --- Follows, and finishes as soon as it has caught up. Tracking reports `source.names`. Returns the exit code and the messages.
  --- With an answer for its question, it runs without --yes. `options` replace those of --follow.
  local function follow(source, target, answer, options)
    local said, now = '', 0
    local function nothing() end
    local cli = { OK = 0, NO = 1, progress = nothing, show = nothing, record = nothing, sleep = nothing, is_interrupted = nothing }
    function cli.primitive(name) return name == 'login' and {} or nil end
    function cli.read_line() return answer end
    function cli.note(text) said = said .. text end
    function cli.warn(...) cli.note(string.format(...)) end
    function cli.fail(code, ...)
      local text = string.format(...)
      error(setmetatable({ code = code }, { __tostring = function() return text end }))
    end
    function cli.attempt(run)
      local ok, result = pcall(run)
      return ok and 0 or assert(result.code, result)
    end
    cli.quietly = cli.attempt
    function cli.finally(_, run, ...) return run(...) end
    local posix = { has_file = function() return said:find 'caught up' or said:find 'everything again' end }
    function posix.now()
      now = now + 100
      return now
    end
    local modules, globals = { cli = cli, posix = posix, ['redis.glob'] = dofile 'lua/redis/glob.lua' }, setmetatable({}, { __index = _G })
    function globals.require(name)
      modules[name] = modules[name] or setfenv(assert(loadfile('cli/lua/' .. name:gsub('%.', '/') .. '.lua')), globals)()
      return modules[name]
    end
    globals.require('import.redis_names').BYTES_MAX = 13000 -- about 120 names
    local client = globals.require 'import.redis_client'
    function client:send(words)
      local command = (self.address == 'new:1' and target or source)[words[1]]
      if self.is_subscribed and source.names[1] then table.insert(self.output, { 'message', '', source.names }) end
      if self.is_subscribed then source.names = {} end
      self.is_subscribed = self.is_subscribed or words[1] == 'SUBSCRIBE'
      table.insert(self.output, command and command(unpack(words, 2)) or 'OK')
    end
    function client:receive() return table.remove(self.output, 1) end
    function client.parsed_bytes() return 0 end
    local given = { to = 'new:1', follow = true, yes = not answer, finish_file = 'f' }
    return globals.require('import.redis_import').run(options or given, 'old:1'), said
  end

  --- Calls `act` before each call of a command.
  local function before(s, name, act)
    local command = s[name]
    s[name] = function(...)
      act(...)
      return command(...)
    end
  end

  it('catches up although more keys change during a scan than its backlog holds, and deletes only after the scan', function()
    local source, target = pair({ a = '1', b = '1', c = '1', d = '1' }, { a = '1', b = '1', c = '1', d = '1' })
    local changes, is_scanned = 0, false
    local function write()
      for i = 1, 45 do table.insert(source.names, 'job' .. changes + i) end
      changes = changes + 45
    end
    before(target, 'SCAN', write)
    before(source, 'SCAN', function(cursor)
      write()
      if cursor == 'a' then source.keys.a, source.keys.new = nil, '2' end
      for _, name in ipairs(cursor == 'a' and { 'a', 'new' } or {}) do table.insert(source.names, name) end
      is_scanned = cursor == 'new'
    end)
    before(target, 'DEL', function(key) assert(key ~= 'a' or is_scanned) end)
    local code, said = follow(source, target)
    assert.not_matches('everything again', said)
    assert.same({ 0, { b = '1', c = '1', d = '1', new = '2' } }, { code, target.keys })
  end)

  it('names a key that was written during the last step', function()
    local source, target = pair({ a = '1' }, {})
    local looks = 0
    function source.INFO()
      looks = looks + 1
      source.names[1] = 'a'
      return '\ncmdstat_info:calls=1\ndb0:keys=1\nrdb_changes_since_last_save:' .. looks
    end
    local code, said = follow(source, target)
    assert.equal(1, code)
    assert.matches('finishing: 1 key left.*a program still writes to it %("a" has changed%)', said)
  end)

  it('fails while the target has keys in a database that is empty in the source', function()
    for _, is_deleted in ipairs { false, true } do
      local source, target = pair({ a = '1' }, {})
      local selected, scan, searches = '0', target.SCAN, 0
      function source.SELECT() return 'OK' end
      function target.SELECT(number)
        if tonumber(number) > 1 then return { error = 'ERR DB index is out of range' } end
        selected = number
        return 'OK'
      end
      function target.SCAN(cursor, option)
        if selected == '0' then return scan(cursor) end
        searches = searches + (option == 'MATCH' and 1 or 0)
        return { '0', is_deleted and searches > 1 and {} or { 'job' } }
      end
      function target.PTTL() return '-1' end
      local code, said = follow(source, target)
      assert.matches('database 1 of Flotilla has 1 surplus key, "job"', said)
      assert.equal(is_deleted and 0 or 1, code)
    end
  end)

  it('fails if the target refuses the notifications of the source', function()
    local source, target = pair({ a = '1' }, {})
    function source.CONFIG() return { 'notify-keyspace-events', 'KEA' } end
    function target.CONFIG() return { error = 'NOPERM no' } end
    assert.equal(1, (follow(source, target)))
  end)

  it('speaks of one surplus key in the singular', function()
    local source, target = pair({ a = '1' }, { a = '1', b = '1' })
    assert.matches('1 surplus key, "b": %-%-mirror deletes it$', (select(2, follow(source, target, nil, { to = 'new:1', verify = true }))))
  end)

  it('copies no backlog before the user has agreed', function()
    local source, target = pair({ a = 'new' }, { a = 'old', surplus = '1' })
    before(target, 'SCAN', function()
      for i = 1, 90 do source.names[i] = i == 1 and 'a' or 'job' .. i end
    end)
    assert.error_matches(function() follow(source, target, 'n') end, 'Nothing was changed')
    assert.same({ a = 'old', surplus = '1' }, target.keys)
  end)

  it('does not say that it has caught up if the scan must be repeated', function()
    local source, target = pair({ a = '1' }, {})
    local info, swaps = source.INFO, 0
    function source.INFO() return info() .. '\ncmdstat_swapdb:calls=' .. swaps end
    before(source, 'SCAN', function() swaps = 1 end)
    local _, said = follow(source, target)
    assert.matches('everything again', said)
    assert.not_matches('caught up.*everything again', said)
  end)

  it('scans the target twice for more surplus keys than it can remember', function()
    local source, target = pair({ kept = '1' }, { kept = '1' })
    local scans = 0
    for i = 1, 270 do target.keys['job' .. i] = '1' end
    before(target, 'SCAN', function(cursor) scans = scans + (cursor == '0' and 1 or 0) end)
    assert.equal(0, (follow(source, target)))
    assert.same({ 2, 'kept' }, { scans, next(target.keys), next(target.keys, 'kept') and 'more' })
  end)

  it('deletes a field that expires in the source while its hash is compared', function()
    local source, target = pair({ h = { a = '1', b = '2' } }, { h = { a = '1', b = '2' } }, ',subexpiry=1')
    function source.HLEN() return '2' end -- as in Redis, until it reclaims the field
    function source.HPEXPIRETIME(_, _, _, first)
      source.keys.h.b = nil
      return first == 'a' and { '-1', '-2' } or { '-2', '-1' }
    end
    local code = follow(source, target)
    assert.same({ 0, { h = { a = '1' } } }, { code, target.keys })
  end)

  it('closes its lost connection in the target, whose writes could undo the next comparison', function()
    local source, target = pair({ a = 'new' }, {})
    local connections, is_late = 0, false
    function target.CLIENT(subcommand, ...)
      if subcommand == 'KILL' then is_late = is_late and table.concat({ ... }, ' ') ~= 'ID 1 ADDR here:1' end
      return ('id=%d addr=here:%d laddr=new:1'):format(connections, connections)
    end
    before(target, 'PING', function() connections = connections + 1 end)
    before(target, 'DEL', function()
      if connections > 1 then return end
      is_late = true
      error { code = 4 }
    end)
    before(source, 'CONFIG', function() if is_late then target.keys.a = nil end end)
    local code = follow(source, target)
    assert.same({ 0, { a = 'new' } }, { code, target.keys })
  end)

  it('copies the last write or fails, whenever that write comes', function()
    local function follow_with_write_at(moment)
      local source, target = pair({ a = 'old' }, {}, '')
      local info, looks = source.INFO, 0
      function source.INFO(section)
        looks = looks + 1
        if looks == moment then source.keys.a, source.names = 'new', { 'a' } end
        return info() .. (section and '' or '\nrdb_changes_since_last_save:' .. (looks < moment and 0 or 1))
      end
      return follow(source, target) == 0 and target.keys.a, looks
    end
    local _, looks = follow_with_write_at(math.huge)
    for moment = 1, looks - 2 do -- the last two come after the last step
      assert.not_equal('old', (follow_with_write_at(moment)), moment)
    end
  end)

  it('deletes a key although the target has once refused to tell its expiry', function()
    local source, target = pair({ a = '1', b = '1' }, { a = '1', b = '1' })
    before(source, 'FUNCTION', function()
      if not source.keys.a then return end
      source.keys.a, source.names = nil, { 'a' }
      function target.PEXPIRETIME() return { error = 'ERR overloaded' } end
    end)
    assert.same({ 0, { b = '1' } }, { (follow(source, target)), target.keys })
  end)

  it('fails to verify a source that changes a key after its comparison', function()
    local function verify(match)
      local source, target = pair({ a = 'old' }, { a = 'old' }, '')
      local info = source.INFO
      function source.INFO() return info() .. '\nrdb_changes_since_last_save:' .. (source.keys.a == 'old' and 0 or 1) end
      before(target, 'SCAN', function() source.keys.a = 'new' end)
      local code, said = follow(source, target, nil, { to = 'new:1', verify = true, match = match })
      assert.matches('has changed during the comparison', said)
      return code
    end
    assert.same({ 1, 0 }, { verify(), verify '*' }) -- with a pattern, the write may have gone to other keys
  end)

  describe('with clocks that differ', function()
    --- The source has a key that lives for another minute.
    local function skewed(target_seconds)
      local source, target = pair({ session = '1' }, {}, '\nserver_time_usec:10000000000')
      function source.PEXPIRETIME() return '10060000' end
      function target.TIME() return { tostring(10000 + target_seconds), '0' } end
      return source, target
    end

    it('does not start, because keys would expire at another time', function()
      assert.error_matches(function() follow(skewed(3600)) end, 'is 3600 s ahead of')
      assert.error_matches(function() follow(skewed(-6)) end, 'is 6 s behind')
      assert.equal(0, (follow(skewed(5))))
    end)

    it('verifies by the clock of the source', function()
      local source, target = skewed(3600)
      local code, said = follow(source, target, nil, { to = 'new:1', verify = true })
      assert.equal(1, code)
      assert.matches('3600 s ahead.*"session" in database 0 is missing', said)
    end)
  end)

  it("refuses Valkey's Sentinel, which has another name for its mode", function()
    assert.error_matches(function() follow(pair({}, {}, '\nserver_mode:sentinel\r')) end, 'is a Sentinel')
  end)

  it('does not call a source quiet that saves, and does not tell which of its commands write', function()
    local source, target = pair({ a = '1' }, {})
    local info, looks = source.INFO, 0
    function source.INFO()
      looks = looks + 1
      return ('%s\nrdb_saves:%d\ncmdstat_xack:calls=%d'):format(info(), looks, looks)
    end
    function source.COMMAND() return { error = 'NOPERM' } end
    local code, said = follow(source, target)
    assert.equal(1, code)
    assert.matches('was not quiet', said)
  end)
end)
