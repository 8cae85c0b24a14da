-- cli/lua/import/redis_import.lua with a scripted source, for what tests/redis/import.sh cannot make a redis-server do.
describe('`flotilla redis import`', function()
  local EMPTY_TARGET = { ['SCAN 0'] = { '0', {} }, ['TIME nil'] = { '1', '0' }, ['SELECT 1'] = { error = 'ERR DB index is out of range' } }

  --- Returns the commands that the target has got, and the warnings. `replies` has the source's, by command, and
  --- `own` some of the target's, by the beginning of the command.
  local function import(replies, own, match)
    local written, warnings = {}, {}
    local function nothing() end
    local cli = { OK = 0, NO = 1, progress = nothing, show = nothing, record = nothing }
    function cli.primitive(name) return name == 'login' and {} or nil end
    function cli.fail(_, ...) error(string.format(...), 0) end
    function cli.warn(...) warnings[#warnings + 1] = string.format(...) end
    function cli.attempt(run) return run() or cli.OK end
    local modules = { cli = cli }
    local globals = setmetatable({}, { __index = _G })
    function globals.require(name)
      modules[name] = modules[name] or setfenv(assert(loadfile('cli/lua/' .. name:gsub('%.', '/') .. '.lua')), globals)()
      return modules[name]
    end
    globals.require 'import.redis_import'
    modules['import.redis_client'].send = function(self, words)
      local is_target = self.address == 'new:1'
      local start = words[1] .. ' ' .. tostring(words[2])
      if is_target and not EMPTY_TARGET[start] then written[#written + 1] = table.concat(words, ' ') end
      local reply = is_target and ((own or {})[start] or EMPTY_TARGET[start] or '\nflotilla_version:1') or replies[words[1]]
      table.insert(self.output, reply or (words[1] == 'FUNCTION' or words[1] == 'CONFIG') and {} or 'OK')
    end
    modules['import.redis_client'].receive = function(self) return table.remove(self.output, 1) end
    local code = modules['import.redis_import'].run({ to = 'new:1', match = match }, 'old:1')
    return written, warnings, code
  end

  it('goes on after a stream that expires while it is copied', function()
    local replies = {
      INFO = '\ndb0:keys=1', SCAN = { '0', { 's' } }, TYPE = 'stream', XRANGE = { { '1-0', { 'f', 'v' } } }, PEXPIRETIME = '5',
      XINFO = { error = 'ERR no such key' }, EXISTS = '0',
    }
    assert.matches('XADD s 1%-0 f v,DEL s$', table.concat(import(replies), ','))
    replies.XINFO, replies.EXISTS = { error = 'NOPERM' }, '1'
    assert.error_matches(function() import(replies) end, 'refuses XINFO for "s": NOPERM')
  end)

  it('copies the expiry of fields, and no field that has expired meanwhile', function()
    for _, count in ipairs { 'subexpiry=1', 'keys_with_volatile_items=1' } do
      local written = import {
        INFO = '\ndb0:keys=1,expires=0,avg_ttl=0,' .. count, SCAN = { '0', { 'h' } }, TYPE = 'hash', PEXPIRETIME = '-1',
        HSCAN = { '0', { 'a', '1', 'b', '2', 'c', '3' } }, HPEXPIRETIME = { '-1', '1900000000000', '-2' },
      }
      assert.matches('HSET h a 1 b 2 c 3,HPEXPIREAT h 1900000000000 FIELDS 1 b,HDEL h c$', table.concat(written, ','))
    end
  end)

  it('copies hashes without the expiry of their fields if a server refuses that, and says so once', function()
    local refusal = { error = 'ERR not yet' }
    for _, case in ipairs { { { '1900000000000' }, { ['HPEXPIREAT g'] = refusal, ['HPEXPIREAT h'] = refusal } }, { refusal } } do
      local written, warnings, code = import({
        INFO = '\ndb0:keys=2,subexpiry=2', SCAN = { '0', { 'g', 'h' } }, TYPE = 'hash', PEXPIRETIME = '-1',
        HSCAN = { '0', { 'a', '1' } }, HPEXPIRETIME = case[1],
      }, case[2])
      assert.same({ 1, 'the copy is incomplete: it lacks the expiry of fields' }, { code, unpack(warnings, 2) })
      assert.matches('such as "g".*never expire.*ERR not yet', warnings[1])
      assert.matches('HSET h a 1', table.concat(written, '\n'))
      assert.not_matches('HSET h.*DEL', table.concat(written, '\n'))
    end
  end)

  it('skips a key that the source cannot send, and goes on', function()
    local _, warnings, code = import {
      INFO = '\ndb0:keys=2', SCAN = { '0', { 'a', 'b' } }, TYPE = 'list', PEXPIRETIME = '-1', LRANGE = { error = 'ERR reply too large' },
    }
    assert.same({ 1, '"a" is not copied: ERR reply too large', '"b" is not copied: ERR reply too large' }, { code, unpack(warnings) })
  end)

  it('names the reason if the target takes no write at all', function()
    local keys, own = {}, { ['SET flotilla-import:probe'] = { error = 'OOM the quota is full' } }
    for i = 1, 20 do keys[i], own['RPUSH k' .. i] = 'k' .. i, own['SET flotilla-import:probe'] end
    local replies = { INFO = '\ndb0:keys=20', SCAN = { '0', keys }, TYPE = 'list', PEXPIRETIME = '-1', LRANGE = { 'a' } }
    assert.error_matches(function() import(replies, own) end, 'refuses even a small write: OOM the quota is full$')
  end)

  local WITH_REST = {
    INFO = '\ndb0:keys=1\ndb2:keys=1', SCAN = { '0', {} }, CONFIG = { 'notify-keyspace-events', 'xE' },
    FUNCTION = { { 'library_name', 'shop', 'library_code', 'code' } },
  }

  it('loads a library into each database, and adds to the notifications of the target', function()
    local written, warnings, code = import(WITH_REST, { ['CONFIG GET'] = { 'notify-keyspace-events', 'K$' } })
    assert.same({ 'SELECT 0', 'FUNCTION LOAD REPLACE code', 'SELECT 2', 'FUNCTION LOAD REPLACE code', 'CONFIG GET notify-keyspace-events',
      'CONFIG SET notify-keyspace-events K$xE' }, { unpack(written, #written - 5) })
    assert.same({ {}, 0 }, { warnings, code })
  end)

  it('says what the target refuses, what the source hides, and what --match leaves out', function()
    local refusal = { error = 'NOPERM' }
    local function says(has_tried, about_libraries, about_events, written, warnings, code)
      assert.equal(has_tried and 1 or 0, code)
      assert.matches(about_libraries, table.concat(warnings))
      assert.matches(about_events, table.concat(warnings))
      assert(has_tried or not table.concat(written):find 'FUNCTION' and not table.concat(written):find 'CONFIG')
    end
    says(true, '"shop" is not copied', '"xE" is not copied', import(WITH_REST, { ['FUNCTION LOAD'] = refusal, ['CONFIG SET'] = refusal }))
    says(false, 'has libraries of functions', 'does not show that option', import { INFO = '', FUNCTION = refusal, CONFIG = refusal })
    says(false, 'no libraries of functions', 'run CONFIG SET', import(WITH_REST, nil, 'a*'))
  end)
end)
