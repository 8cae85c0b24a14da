-- What one connection of a node sees of another, and does to it: CLIENT, MONITOR, SLOWLOG and the cache of scripts.
local model = require 'sim.redis.model'
local scene = require 'sim.redis.scene'

local check, like, same = scene.check, scene.like, scene.same

---@type table<string, fun(s: sim.Scene, user: sim.Line, operator: sim.Line)>
local PARTS = {}

function PARTS.describe(s, user, operator)
  local described = like(('^id=%d [^\n]* name=%s [^\n]* flags=N db=0 [^\n]* resp=%d\n$'):format(user.id, s.name, user.protocol))
  user:expect_all { { 'CLIENT SETNAME ' .. s.name, 'OK' }, { 'CLIENT GETNAME', s.name }, { 'CLIENT ID', user.id } }
  user:expect({ 'CLIENT', 'INFO' }, described)
  local listed = operator:ask { 'CLIENT', 'LIST', 'ID', user.id }
  user:expect({ 'PING' }, 'PONG') -- so it was still open
  same('CLIENT LIST', listed, described)
  operator:expect({ 'CLIENT', 'LIST', 'TYPE', 'pubsub', 'ID', user.id }, '')
end

function PARTS.reset(s, user, operator)
  same('RESET', user:ask({ 'CLIENT', 'SETNAME', s.name }, { 'SUBSCRIBE', s.name }, { 'RESET' }), 'RESET')
  user.protocol = 2
  user:expect({ 'CLIENT', 'GETNAME' }, false)
  operator:expect({ 'PUBLISH', s.name, 'x' }, 0)
end

function PARTS.silence(_, user)
  user:write 'CLIENT REPLY OFF\r\nPING a\r\nCLIENT REPLY ON\r\nCLIENT REPLY SKIP\nPING b\nPING "c \\x41\\n"\r\n'
  same('CLIENT REPLY', { user:receive(), user:receive() }, { 'OK', 'c A\n' })
end

function PARTS.unblock(s, user, operator)
  local how = scene.any { 'TIMEOUT', 'ERROR' }
  operator:expect({ 'CLIENT', 'UNBLOCK', user.id }, 0)
  user:send { 'BLPOP', scene.home(), 0 }
  for doublings = 1, 10 do
    operator:sleep(2 ^ doublings)
    if operator:ask { 'CLIENT', 'UNBLOCK', user.id, how } == 1 then
      return same('an unblocked BLPOP', user:receive(), how == 'ERROR' and { err = 'UNBLOCKED' })
    end
  end
  s:give_up 'BLPOP does not block'
end

-- A command shows once, even if the node has had to repeat its call.
function PARTS.monitor(s, user, operator)
  local key, shown = scene.home() .. s.name, {}
  operator:expect({ 'MONITOR' }, 'OK')
  user:ask({ 'DEL', key }, { 'GET', key }, { 'PING', s.name .. '\n\255' })
  operator:send { 'RESET' }
  repeat
    local text = operator:receive()
    shown[#shown + 1] = text:find(s.name, 1, true) and text:match '^[%d.]+ %[0 %S+%] (.*)' or nil
  until text == 'RESET'
  operator.protocol = 2
  same('MONITOR', shown, { ('"DEL" "%s"'):format(key), ('"GET" "%s"'):format(key), ('"PING" "%s\\n\\xff"'):format(s.name) })
end

function PARTS.slowlog(s, user, operator)
  operator:expect_all { { 'CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 128', 'OK' }, { 'SLOWLOG RESET', 'OK' } }
  user:ask { 'PING', s.name }
  local entries = operator:ask { 'SLOWLOG', 'GET', -1 }
  local own = model.map(entries, 1, function(entry) return model.fits({ 'PING', s.name }, entry[4]) or nil end)
  check(#own <= 1, 'SLOWLOG has a command twice')
  if not own[1] then s.flaw = 'SLOWLOG lacks a command' end -- others may have displaced it
  operator:expect({ 'CONFIG', 'SET', 'slowlog-log-slower-than', 10000 }, 'OK')
end

-- Only after the faults can no SCRIPT FLUSH of an earlier scene be on its way.
function PARTS.scripts(s, user, operator)
  local sha1 = user:ask { 'SCRIPT', 'LOAD', ('return %q'):format(s.name) }
  operator:expect_all { { { 'SCRIPT', 'EXISTS', sha1 }, { model.between(s.is_calm and 1 or 0, 1) } }, { 'SCRIPT FLUSH', 'OK' } }
  user:expect_all { { { 'SCRIPT', 'EXISTS', sha1 }, { 0 } }, { { 'EVALSHA', sha1, 0 }, { err = 'NOSCRIPT' } } }
end

---@param s sim.Scene
return function(s)
  local operator = s:connect()
  local user = s:connect(operator.node)
  for _, name in ipairs(model.sorted_keys(PARTS)) do
    if math.random(2) == 1 then PARTS[name](s, user, operator) end
  end
  if operator:ask { 'CLIENT', 'KILL', 'ID', user.id } ~= 1 then s:give_up 'CLIENT KILL finds nobody' end
  operator:expect({ 'QUIT' }, 'OK')
  for _, line in ipairs(s.lines) do
    line:send { 'PING' }
    check(not line:fill(1), 'a connection gets %s after its end', line.input)
  end
end
