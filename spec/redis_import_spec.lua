-- cli/lua/redis_import.lua with a scripted source, for what tests/redis/import.sh cannot make a redis-server do.
describe('`flotilla redis import`', function()
  --- Returns the commands that the target has got, and the warnings. `replies` has the source's, by command.
  local function import(replies)
    local written, warnings = {}, {}
    local function nothing() end
    local cli = { OK = 0, progress = nothing, show = nothing, record = nothing }
    function cli.primitive(name) return name == 'login' and {} or nil end
    function cli.fail(_, ...) error(string.format(...), 0) end
    function cli.warn(...) warnings[#warnings + 1] = string.format(...) end
    function cli.attempt(run) return run() or cli.OK end
    local modules = { cli = cli }
    local globals = setmetatable({ require = function(name) return modules[name] end }, { __index = _G })
    for _, name in ipairs { 'redis_client', 'redis_types', 'redis_import' } do
      modules[name] = setfenv(assert(loadfile('cli/lua/' .. name .. '.lua')), globals)()
    end
    function modules.redis_client:send(words)
      local is_target = self.address == 'new:1'
      if is_target then written[#written + 1] = table.concat(words, ' ') end
      table.insert(self.output, is_target and '\nflotilla_version:1' or replies[words[1]] or 'OK')
    end
    function modules.redis_client:receive() return table.remove(self.output, 1) end
    modules.redis_import.run({ to = 'new:1' }, 'old:1')
    return written, warnings
  end

  it('goes on after a stream that expires while it is copied', function()
    local replies = {
      INFO = '\ndb0:keys=1', SCAN = { '0', { 's' } }, TYPE = 'stream', XRANGE = { { '1-0', { 'f', 'v' } } }, PEXPIRETIME = '5',
      XINFO = { error = 'ERR no such key' }, EXISTS = '0',
    }
    local written = import(replies)
    assert.same({ 'XADD s 1-0 f v', 'DEL s' }, { unpack(written, #written - 1) })
    replies.XINFO, replies.EXISTS = { error = 'NOPERM' }, '1'
    assert.error_matches(function() import(replies) end, 'refuses XINFO for "s": NOPERM')
  end)

  it('says that fields of hashes lose their expiry', function()
    local function warnings(count)
      return (select(2, import { INFO = '\ndb0:keys=1,expires=0,avg_ttl=0,subexpiry=' .. count, SCAN = { '0', {} } }))
    end
    assert.same({}, warnings(0))
    assert.matches('never expire', warnings(1)[1])
  end)
end)
