-- A *scene* checks what the serial order of an episode cannot express. It is one function, in scenes/, that uses several
-- connections in turn and judges each reply at once. It runs beside the episodes, with names of its own.
--
-- A lost connection or a refusal ends the scene. After the faults that is a flaw, and the scene is tried again.
local draw = require 'sim.redis.draw'
local front = require 'sim.redis.front'
local model = require 'sim.redis.model'
local show = require('sim.redis.order').show

local random = math.random

---@class sim.Line a connection of a scene
---@field scene sim.Scene
---@field slot integer
---@field node integer
---@field id integer as in CLIENT ID
---@field protocol 2|3
---@field input string
---@field arrived string[] what follows the input
---@field is_lost? boolean
---@field on_message? fun(kind: string, topic: string, channel: string, text: string) the topic is what it has subscribed to
local line = {}
line.__index = line

---@class sim.Scene
---@field host sim.Host
---@field mirror sim.Mirror
---@field name string that no other scene has
---@field is_calm boolean the faults have ended
---@field lines sim.Line[]
---@field keys string[] that it may have written
---@field thread thread
---@field flaw? string what went wrong that only a fault or a new leader may cause
local scene = {}
scene.__index = scene

local ENDED = {}
local MESSAGES = { message = true, pmessage = true, smessage = true }

-- ---- Checks ----

---@param holds any
---@param text string with a %s for each further argument
---@param ... any
function scene.check(holds, text, ...)
  if not holds then error(text:format(unpack(model.map({ ... }, 1, show))), 0) end
end

---@param what any
---@param reply any
---@param expected any as a command of the model returns it
function scene.same(what, reply, expected) scene.check(model.fits(expected, reply), '%s gets %s, not %s', what, reply, expected) end

---@param pattern string
---@return fun(reply: any): boolean
function scene.like(pattern)
  return function(reply) return tostring(type(reply) == 'table' and reply.err or reply):find(pattern) ~= nil end
end

---@param why string
function scene:give_up(why)
  self.flaw = why
  error(ENDED)
end

-- ---- Connections ----

---@param bytes string
function line:write(bytes)
  local host = self.scene.host
  if not self.is_lost then host.send(self.slot, bytes, self.scene.is_calm and 300000 or host.is_short and 8000 or 30000) end
end

---@param ... any[] commands
function line:send(...)
  if self.scene.host.is_traced then self.scene.host.trace(('%d sends %s'):format(self.slot, show { ... })) end
  self:write(table.concat(model.map({ ... }, 1, front.encode)))
end

--- Waits for more input. Returns false if the connection ends first.
---@param bytes integer that the input must have
---@return boolean
function line:fill(bytes)
  local parts, size = { self.input }, #self.input
  while size < bytes and (self.arrived[1] or not self.is_lost) do
    local part = table.remove(self.arrived, 1) or coroutine.yield() or ''
    parts[#parts + 1], size = part, size + #part
  end
  self.input = table.concat(parts)
  return size >= bytes
end

--- Returns the next reply. Messages before it go to `on_message`.
---@return any
function line:receive()
  local at = 1
  local reply = front.parse(self.protocol, function(bytes)
    local from, least = at, at + (bytes or 0)
    while not self.input:find('\r\n', least, true) do
      if not self:fill(math.max(least, #self.input) + 1) then self.scene:give_up 'a connection is lost' end
    end
    at = self.input:find('\r\n', least, true) + 2
    return self.input:sub(from, at - 3)
  end)
  local is_push = self.input:sub(1, 1) == '>'
  self.input = self.input:sub(at)
  if self.scene.host.is_traced then self.scene.host.trace(('%d gets %s'):format(self.slot, show(reply))) end
  if type(reply) ~= 'table' then return reply end
  if reply.err and draw.is_passing(reply.err) then self.scene:give_up(reply.err) end
  if not (self.on_message and MESSAGES[reply[1]]) then return reply end
  scene.check(is_push or self.protocol == 2, 'with RESP3, %s is no push', reply)
  self.on_message(reply[1], reply[2], reply[#reply - 1], reply[#reply])
  return self:receive()
end

--- Sends commands together, and returns the reply of the last one.
---@param ... any[]
---@return any
function line:ask(...)
  self:send(...)
  for _ = 2, select('#', ...) do self:receive() end
  return self:receive()
end

---@param args any[]
---@param expected any
function line:expect(args, expected) scene.same(args, self:ask(args), expected) end

--- Sends commands together, and checks their replies.
---@param cases { [1]: string|any[], [2]: any }[] a command, as words or as a list, and its reply
function line:expect_all(cases)
  self:send(unpack(model.map(cases, 1, function(case) return scene.words(case[1]) end)))
  for _, case in ipairs(cases) do scene.same(case[1], self:receive(), case[2]) end
end

---@param ms integer
function line:sleep(ms) self:expect({ 'BLPOP', 'absent', ms / 1000 }, false) end

---@param node? integer by default any
---@param protocol? 2|3 the same
---@return sim.Line
function scene:connect(node, protocol)
  local new = setmetatable({ scene = self, slot = self.host.slots + #self.lines + 1, node = node or random(self.host.nodes),
    protocol = protocol or random(2, 3), input = '', arrived = {} }, line)
  self.lines[#self.lines + 1] = new
  self.host.open(new.slot, new.node)
  while not (new.arrived[1] or new.is_lost) do coroutine.yield() end
  new.id = new:ask({ 'HELLO', new.protocol })[8]
  return new
end

-- ---- Drawing ----

---@generic T
---@param list T[]
---@return T
function scene.any(list) return list[random(#list)] end

---@param text string|any[]
---@return any[]
function scene.words(text)
  if type(text) ~= 'string' then return text end
  local words = {}
  for word in text:gmatch '%S+' do words[#words + 1] = word end
  return words
end

---@return string key in any region, which nobody writes
function scene.home() return string.char(random(('af'):byte(1, 2))) .. '-' end

--- Returns a new key. An episode may flush it at any time.
---@param prefix? string
---@return string
function scene:key(prefix)
  self.keys[#self.keys + 1] = (prefix or scene.home()) .. self.name .. '-' .. #self.keys
  return self.keys[#self.keys]
end

-- ---- Running ----

--- Returns false if a part of the scene has given up.
---@param part function
---@param ... any its arguments
---@return boolean
function scene.try(part, ...)
  local ok, why = pcall(part, ...)
  if not ok and why ~= ENDED then error(why, 0) end
  return ok
end

---@param clients sim.Clients
---@param kind string a file in scenes/
---@param number integer
---@return sim.Scene
function scene.start(clients, kind, number)
  local self = setmetatable({ host = clients.host, mirror = clients.mirror, name = kind .. number, is_calm = clients.calm_left ~= nil,
    lines = {}, keys = {}, thread = coroutine.create(scene.try) }, scene)
  assert(coroutine.resume(self.thread, require('sim.redis.scenes.' .. kind), self))
  return self
end

--- Like clients:take(). Returns true if the scene has ended.
---@param slot integer
---@param bytes? string
---@return boolean
function scene:take(slot, bytes)
  local its = self.lines[slot - self.host.slots]
  its.arrived[#its.arrived + 1], its.is_lost = bytes, not bytes
  local ok, why = coroutine.resume(self.thread)
  if coroutine.status(self.thread) ~= 'dead' then return false end
  for _, each in ipairs(self.lines) do self.host.close(each.slot) end
  if not ok then error(('scene %s: %s'):format(self.name, why), 0) end
  if self.host.is_traced then self.host.trace(('scene %s ends: %s'):format(self.name, self.flaw or 'whole')) end
  return true
end

return scene
