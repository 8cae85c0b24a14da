-- One connection publishes numbered messages, while subscribers on any nodes change their subscriptions.
--
-- 1. A subscription gets only messages that match it, each at most once, and a connection gets them in their order.
-- 2. None is lost on the publisher's node, nor one that PUBLISH has counted. After the faults none is lost at all.
-- 3. PUBSUB counts at least the subscribers of its node, and after the faults all.
local model = require 'sim.redis.model'
local scene = require 'sim.redis.scene'

local any, check, random = scene.any, scene.check, math.random

-- Names follow that of the scene. `kind` is the first letter of the commands, and `gets` has the last letters of channels.
local TOPICS = {
  { kind = '', name = '.a', gets = 'a' }, { kind = '', name = '.b', gets = 'b' }, { kind = 's', name = '.a', gets = 'a' },
  { kind = 'p', name = '.*', gets = 'abc' }, { kind = 'p', name = '.[b-c]', gets = 'bc' }, { kind = 'p', name = '\\.[^b]', gets = 'ac' },
}
local CALL = 'return redis.call(unpack(ARGV))'

---@alias sim.Topic { kind: string, name: string, gets: string }
---@alias sim.Message { channel: string, text: string, is_shard: boolean, counted: integer?, heard: table<string, boolean> }
---@alias sim.Subscriber { line: sim.Line, topics: table<string, sim.Topic> } by their kinds and whole names

---@param topic sim.Topic
---@param message sim.Message
---@return boolean
local function matches(topic, message)
  return (topic.kind == 's') == message.is_shard and topic.gets:find(message.channel:sub(-1)) ~= nil
end

---@param line sim.Line
---@param messages sim.Message[]
---@return sim.Subscriber
local function listen(line, messages)
  local topics, latest = {}, 0
  function line.on_message(kind, name, channel, text)
    local id, number = kind:gsub('message', ' ') .. name, tonumber(text:match '^%d+') or 0
    local message = messages[number]
    check(message and message.text == text and message.channel == channel, 'nobody has published %s to %s', text, channel)
    check(topics[id] and matches(topics[id], message), 'a %s of %s arrives without a subscription', kind, channel)
    check(not message.heard[line.slot .. id], 'message %s arrives twice', number)
    check(number >= latest, 'message %s arrives after message %s', number, latest)
    message.heard[line.slot .. id], latest = true, number
  end
  return { line = line, topics = topics }
end

---@param s sim.Scene
---@param subscriber sim.Subscriber
local function change(s, subscriber)
  local topic, joins, count = any(TOPICS), random(4) > 1, 0
  local verb, name = topic.kind .. (joins and 'subscribe' or 'unsubscribe'), s.name .. topic.name
  local reply = subscriber.line:ask { verb, name }
  subscriber.topics[topic.kind .. ' ' .. name] = joins and topic or nil
  for _, each in pairs(subscriber.topics) do count = count + ((each.kind == 's') == (topic.kind == 's') and 1 or 0) end
  scene.same(verb, reply, { verb, name, count })
end

--- Sends a pipeline of messages: plain, in blocks and from scripts.
---@param s sim.Scene
---@param line sim.Line
---@param messages sim.Message[]
local function publish(s, line, messages)
  local commands, counts = {}, {}
  for number = #messages + 1, #messages + random(6) do
    local padding = ('.'):rep(random(60) == 1 and 24000 or 0) -- the subscribers of a node share a large message
    local message = { channel = s.name .. any { '.a', '.a', '.b', '.c' }, text = number .. padding, is_shard = random(5) == 1, heard = {} }
    local args, form = { message.is_shard and 'SPUBLISH' or 'PUBLISH', message.channel, message.text }, random(8)
    local wire = form == 1 and { { 'EVAL', CALL, 1, scene.home(), unpack(args) } } or form == 2 and { { 'MULTI' }, args, { 'EXEC' } }
    for _, command in ipairs(wire or { args }) do commands[#commands + 1] = command end
    messages[number], counts[#commands] = message, form > 1 and message
  end
  commands[#commands + 1] = { 'PING' } -- the message of a script leaves after its reply
  line:send(unpack(commands))
  for i = 1, #commands do
    local reply = line:receive()
    if counts[i] then counts[i].counted = type(reply) == 'table' and reply[1] or reply end
  end
end

---@param s sim.Scene
---@param node integer of the publisher
---@param subscribers sim.Subscriber[]
---@param message sim.Message
local function check_arrival(s, node, subscribers, message)
  local near, all, heard = 0, 0, #model.sorted_keys(message.heard)
  for _, subscriber in ipairs(subscribers) do
    for id, topic in pairs(subscriber.topics) do
      if matches(topic, message) then
        local is_near = subscriber.line.node == node
        check(message.heard[subscriber.line.slot .. id] or not is_near, 'message %s is lost on its own node', message.text)
        near, all = near + (is_near and 1 or 0), all + 1
      end
    end
  end
  local counted = message.counted or heard
  check(model.between(near, heard)(counted), 'PUBLISH counts %s receivers of message %s, and %s got it', counted, message.text, heard)
  if counted < all then s.flaw = 'a message is lost' end
end

---@param s sim.Scene
---@param line sim.Line
---@param subscribers sim.Subscriber[]
local function count_subscribers(s, line, subscribers)
  local topic, lists, near, all = TOPICS[random(3)], random(2) == 1, 0, 0
  local name = s.name .. topic.name
  for _, subscriber in ipairs(subscribers) do
    if subscriber.topics[topic.kind .. ' ' .. name] then near, all = near + (subscriber.line.node == line.node and 1 or 0), all + 1 end
  end
  local args = { 'PUBSUB', (topic.kind == 's' and 'SHARD' or '') .. (lists and 'CHANNELS' or 'NUMSUB'), name }
  local reply = line:ask(random(4) == 1 and { 'EVAL', CALL, 1, scene.home(), unpack(args) } or args)
  if lists then reply = { reply[1] or reply.err or name, #reply * math.max(all, 1) } end
  scene.same(args, reply, { name, model.between(near, all) })
  if reply[2] < all then s.flaw = 'PUBSUB misses a subscriber' end
end

---@param s sim.Scene
return function(s)
  local publisher, messages, subscribers = s:connect(), {}, {}
  for i = 1, random(2, 3) do
    subscribers[i] = listen(s:connect(), messages)
    for _ = 1, 3 do change(s, subscribers[i]) end
  end
  for _ = 1, s.is_calm and 3 or random(16) do
    local first = #messages + 1
    publish(s, publisher, messages)
    for _, it in ipairs(subscribers) do
      it.line:expect({ 'PING', 'x' }, it.line.protocol == 2 and next(it.topics) and { 'pong', 'x' } or 'x')
    end
    for number = first, #messages do check_arrival(s, publisher.node, subscribers, messages[number]) end
    change(s, any(subscribers))
    count_subscribers(s, publisher, subscribers)
  end
end
