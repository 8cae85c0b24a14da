-- The clients of a simulated cluster, one coroutine for each connection. sim/cluster/loads/side_redis.c carries their bytes.
--
--   an episode: a new mix --> bursts of rounds --> all keys are read --> order.exists() --> the keys are deleted
--
-- An operation without a reply may take effect at any later time. So the next episode then has keys with other names.
local draw = require 'sim.redis.draw'
local front = require 'sim.redis.front'
local mirror = require 'sim.redis.mirror'
local model = require 'sim.redis.model'
local order = require 'sim.redis.order'
local scene = require 'sim.redis.scene'
local tour = require 'sim.redis.tour'

local random = math.random

local OPERATIONS_MAX, DOUBTS_MAX = 120, 3 -- of an episode; about
local QUICK_MS = 100 -- for so long the clocks are known from their readings before and after
local ASIDES = { -- must change no reply of the other commands
  { 'INFO', 'keyspace' }, { 'CONFIG', 'SET', 'notify-keyspace-events', 'KEAnm' }, { 'CONFIG', 'SET', 'notify-keyspace-events', '' },
}
local CALM_EPISODES, CALM_ROUNDS, TOURS = 3, 6, 3 -- after the faults; the rounds are of each connection
local TOURS_ALONE, SCENES_ALONE = 24, 5 -- in a run without other loads
local CALM_PATIENCE_MS = 150000 -- more than all waits of a pipeline
local TIMEOUT_MS, GATHER_MS_MAX = 30000, 200 -- see host.set_times()
local STALE_MS_MAX = 2000
local SCENES = { 'pubsub', 'pubsub', 'events', 'events', 'libraries', 'large', 'reads', 'sessions', 'answers', 'options' }
local CALM_TRIES = 3 -- of a scene: leaders also change without faults
local ADDS = { SET = true, HSET = true, LPUSH = true, RPUSH = true, SADD = true, ZADD = true, XADD = true }
-- With the sizes of an episode, these commands and those with STORE may work in steps (lua/redis/stage.lua).
local STAGED = { RENAME = true, RENAMENX = true, COPY = true, HSET = true, HMSET = true, LPUSH = true, RPUSH = true, LPUSHX = true,
  RPUSHX = true, LTRIM = true, LREM = true, SADD = true, SREM = true, ZADD = true, GEOADD = true }

---@class sim.Host
---@field slots integer for the connections of episodes. Four more follow, for a scene
---@field nodes integer
---@field seed number
---@field retention_ms integer
---@field open fun(slot: integer, node: integer)
---@field send fun(slot: integer, bytes: string, patience_ms: number) closes the connection unless more is sent in that time
---@field close fun(slot: integer)
---@field clocks fun(): number, number, number the true time, and the lowest and the highest clock of a node; ms
---@field paused_ms fun(sent: number): number for which a clock has recently stood still
---@field split fun(row: string)
---@field set_times fun(timeout_ms: integer, gather_ms: integer) for which the nodes repeat a command, and let it wait for others
---@field set_staleness fun(ms: integer): integer sets redis.stale_ms, and returns hlc.max_offset_ms
---@field set_step_rows fun(rows: integer) see lua/redis/stage.lua
---@field allow_megabytes fun(): boolean true once all nodes take such values
---@field count_episode fun(is_checked: boolean)
---@field is_short boolean the run
---@field is_alone boolean the run has no other load
---@field is_traced boolean
---@field trace fun(text: string)
---@field count fun(operations: integer) that were checked

---@class sim.Episode
---@field mix sim.Mix
---@field connections sim.Operation[][]
---@field count integer of its operations
---@field doubts integer connections that have ended without a reply
---@field is_read boolean all its keys, at its end
---@field needs_look? boolean the keys are read next, before a write hides what an operation without a result has done
---@field has_new_keys boolean that no earlier episode has used
---@field resp3_share number of its connections
---@field crowded_node? integer to which all connections send single commands, so that these share calls

---@class sim.Clients
---@field host sim.Host
---@field mirror sim.Mirror
---@field has_small_steps boolean see host.set_step_rows()
---@field stale_ms integer
---@field offset_ms integer by which clocks may differ
---@field past { time: number, clock: number }[] for each reply: the true time, and the highest clock so far
---@field episode? sim.Episode
---@field threads table<integer, thread> by slot
---@field rounds integer that the burst may still send
---@field suffix integer of the keys
---@field used_suffix? integer by the last episode
---@field garbage table<string, boolean> keys of earlier episodes that may be left
---@field flushes sim.Operation[] that have had no reply
---@field calm_left? integer episodes, of which the last are tours; nil: there are still faults
---@field tours integer
---@field was_watched table<string, boolean> see tour.rounds()
---@field scene? sim.Scene that runs
---@field scenes integer so far
---@field calm_kind string of the scene after the faults
---@field more_scenes integer after that one. The last is `reads`: episodes seldom meet the reads of the front end
---@field flaws (string|false)[] of its tries
---@field has_strays? boolean a scene has had keys
---@field left? any the first row after all keys were deleted; 'none'
local clients = { PROCEDURE = draw.PROCEDURE }
clients.__index = clients

-- ---- One connection ----

---@class sim.Connection
---@field slot integer
---@field number integer in its episode
---@field protocol 2|3
---@field input string
---@field operations sim.Operation[]
---@field watched_since number
---@field sent number what host.clocks() has said when it last sent
---@field earliest number
---@field latest number

---@param slot integer
---@return sim.Connection
local function new_connection(slot)
  return { slot = slot, number = 0, protocol = 2, input = '', operations = {}, watched_since = math.huge, sent = 0, earliest = 0,
    latest = 0 }
end

--- True if the node has given up, and closes the connection.
---@param reply any
---@return boolean
local function is_last(reply)
  local text = type(reply) == 'table' and reply.err or ''
  return text:find '^TRYAGAIN' ~= nil and not text:find 'its source keeps changing'
end

--- True for a command that gives up if its source keeps changing. The commands behind it are still done.
---@param request sim.Request
---@return boolean
local function is_staged(request)
  local args = request.commands[1]
  return request.form == 'plain' and (STAGED[args[1]] or args[1]:find 'STORE$' ~= nil or args[#args - 1] == 'STORE')
end

--- Waits for the next reply. Returns nil if the connection ends first.
---@param c sim.Connection
---@return any
local function receive(c)
  local function need(is_there)
    while not is_there() do c.input = c.input .. (coroutine.yield() or error(c)) end
  end
  local at = 1
  local ok, reply = pcall(front.parse, c.protocol, function(bytes)
    local from = at
    need(function() return c.input:find('\r\n', from + (bytes or 0), true) end)
    at = c.input:find('\r\n', from + (bytes or 0), true) + 2
    return c.input:sub(from, at - 3)
  end)
  if not ok then return reply ~= c and error(reply, 0) or nil end
  c.input = c.input:sub(at)
  return reply
end

---@param c sim.Connection
---@param requests sim.Request[]
function clients:send(c, requests)
  local parts = {}
  c.sent, c.earliest, c.latest = self.host.clocks()
  for _, request in ipairs(requests) do
    request.sent = c.sent
    for _, args in ipairs(request.wire) do parts[#parts + 1] = front.encode(args) end
    if self.host.is_traced then self.host.trace(('%d sends %s %s'):format(c.slot, request.form, order.show(request.commands))) end
  end
  local patience_ms = self.calm_left and 2 * CALM_PATIENCE_MS or random(200) == 1 and random(20) or random(8000, 45000)
  self.host.send(c.slot, table.concat(parts), patience_ms)
end

--- Waits for the reply of a request, and completes it. Returns false if the connection ends first.
---@param c sim.Connection
---@param request sim.Request
---@return boolean
function clients:await(c, request)
  for _ = 1, #request.wire do
    request.reply = receive(c)
    if request.reply == nil or draw.is_refusal(request) then break end
  end
  if self.host.is_traced then self.host.trace(('%d gets %s'):format(c.slot, order.show(request.reply))) end
  local now, earliest, latest = self.host.clocks()
  if self.calm_left and (request.reply == nil or now - c.sent > CALM_PATIENCE_MS or is_last(request.reply)) then
    error(('after all faults ended, %s gets %s'):format(order.show(request.commands[1]), order.show(request.reply or 'nothing in time')), 0)
  end
  if type(request.reply) == 'table' and (request.reply.err or ''):find 'only a part of the keys' then request.reply = nil end
  if request.reply == nil then return false end
  if c.protocol == 3 then request.reply = front.as_resp2(request) end
  request.answered = now
  self.past[#self.past + 1] = { time = now, clock = math.max(latest, self.past[#self.past].clock) }
  if now - c.sent <= QUICK_MS then
    local passed = math.ceil(1.1 * (now - c.sent)) -- on the fastest clock
    request.earliest, request.latest = math.min(c.earliest, earliest - passed), math.max(c.latest + passed, latest)
  end
  if request.commands[1][1] == 'WATCH' then c.watched_since = math.min(c.watched_since, request.earliest) end
  request.may_forget = request.latest - c.watched_since >= self.host.retention_ms
  request.may_doubt = request.latest - c.watched_since >= self.host.retention_ms / 2 - 1000 -- clocks differ
  if request.form == 'multi' then c.watched_since = math.huge end
  return true
end

---@param c sim.Connection
---@param request sim.Request
function clients:record(c, request)
  if request.only_reads and request.reply == nil then return end
  local episode, args = assert(self.episode), request.commands[1]
  local previous = c.operations[#c.operations]
  if not previous then c.number, episode.connections[#episode.connections + 1] = #episode.connections + 1, c.operations end
  request.connection, request.has_strays = c.number, self.suffix > 1 or self.has_strays
  request.may_give_up = self.has_small_steps and request.reply == nil and is_staged(request)
  request.may_be_cut = not self.calm_left
  request.began = self.calm_left and math.max(request.sent, previous and previous.answered or 0)
  if request.form == 'plain' and args[1] == 'XREAD' and args[#args] == '$' then
    local first = model.copy(request)
    first.commands, first.reply = { { '$', args[#args - 1] } }, nil
    if first.began then first.answered = math.min(first.answered, first.began + 1000) end
    c.operations[#c.operations + 1] = first
  end
  c.operations[#c.operations + 1], episode.count = request, episode.count + 1
  local flushes = #self.flushes
  for _, command in ipairs(request.reply == nil and request.commands or {}) do
    if command[1]:find '^FLUSH' then self.flushes[flushes + 1] = draw.plain(command) end
  end
  draw.learn(episode.mix, request)
end

--- Sends requests together, and records what may have been done. Returns false if the connection has ended.
---@param c sim.Connection
---@param requests sim.Request[]
---@return boolean
function clients:exchange(c, requests)
  local is_open = true
  self:send(c, requests)
  for _, request in ipairs(requests) do
    is_open = is_open and self:await(c, request)
    if not draw.is_refusal(request) then
      self:record(c, request)
    elseif is_last(request.reply) then
      self.episode.needs_look = true
      return false -- the node must do none of the others
    elseif request.form == 'multi' then -- a refused block still ends the watches
      request.form, request.commands, request.reply = 'plain', { { 'UNWATCH' } }, 'OK'
      self:record(c, request)
    end
  end
  if not is_open then self.episode.doubts, self.episode.needs_look = self.episode.doubts + 1, true end
  return is_open
end

--- Returns the reply of a request that is not recorded; nil: it has none.
---@param c sim.Connection
---@param request sim.Request
---@return any
function clients:ask(c, request)
  self:send(c, { request })
  self:await(c, request)
  if not draw.is_refusal(request) then return request.reply end
end

-- ---- Episodes ----

---@return boolean
function clients:is_ending() return self.episode.count >= OPERATIONS_MAX or self.episode.doubts >= DOUBTS_MAX end

--- Each flush without a reply burdens all later searches, so there are few.
function clients:begin_episode()
  local crowded_node = not self.calm_left and random(3) == 1 and random(self.host.nodes) or nil
  local mix
  repeat
    mix = draw.mix(':' .. self.suffix, (self.calm_left or 0) >= self.tours)
  until not (self.flushes[2] and table.concat(mix.forms):find 'FLUSH' or crowded_node and mix.keys[3])
  if crowded_node then mix.shapes = { mix.shapes[1] } end
  if self.host.is_short and not self.calm_left then mix.wait_ms = math.min(mix.wait_ms, 100) end
  self.episode = { mix = mix, count = 0, doubts = 0, is_read = false, crowded_node = crowded_node,
    resp3_share = math.max(random(-1, 2) / 2, 0), has_new_keys = self.suffix ~= self.used_suffix,
    connections = { { unpack(self.flushes) } } }
  for _, key in ipairs(mix.keys) do self.garbage[key] = true end
  self.used_suffix = self.suffix
end

--- Chooses the protocol. Returns false if the connection has ended.
---@param c sim.Connection
---@return boolean
function clients:greet(c)
  c.protocol = random() < self.episode.resp3_share and 3 or 2
  return c.protocol == 2 or self:ask(c, draw.plain { 'HELLO', '3' }) ~= nil
end

--- Returns the true time of the oldest state that a read after READONLY may show. Clocks may differ by `offset_ms`, and run
--- 5 % slow, or stand still with their machine. For a quick read it is known what they have shown.
---@param read sim.Request
---@return number
function clients:oldest_moment(read)
  local oldest, at = read.sent - 1.05 * (self.stale_ms + self.offset_ms) - self.host.paused_ms(read.sent), #self.past
  while at > 1 and self.past[at].time > oldest and self.past[at].clock >= read.earliest - self.stale_ms do at = at - 1 end
  return math.min(math.max(oldest, self.past[at].time + 1e-6), read.sent)
end

--- Reads some keys after READONLY. The reply may be of an earlier moment, so it counts as a connection of its own that has
--- been waiting since then. Returns false if the connection has ended.
---@param c sim.Connection
---@param write? sim.Request of this connection, which it must see
---@return boolean
function clients:look_back(c, write)
  local keys = write and { write.commands[1][2] } or assert(self.episode).mix.keys
  local key, kind = keys[random(#keys)], random(5)
  local read = kind == 1 and draw.plain { 'GET', key } or draw.dump(kind <= 3 and keys or { key })
  if self:ask(c, draw.plain { 'READONLY' }) == nil or self:ask(c, read) == nil then return false end
  read.sent, read.follows, read.only_reads = self:oldest_moment(read), write, true
  self:record(new_connection(c.slot), read)
  return self:ask(c, draw.plain { 'READWRITE' }) ~= nil
end

---@param c sim.Connection
function clients:work(c)
  local episode = assert(self.episode)
  if not self:greet(c) then return end
  if episode.has_new_keys and not self.calm_left and random(4) == 1 and not self:look_back(c) then return end
  local burst = self.calm_left and { rounds = CALM_ROUNDS } or self -- so that some go on after a long wait
  local aside = not self.calm_left and random(20) == 1 and ASIDES[random(#ASIDES)]
  if aside and self:ask(c, draw.plain(aside)) == nil then return end
  while burst.rounds > 0 and not self:is_ending() do
    burst.rounds, episode.mix.clock = burst.rounds - 1, select(3, self.host.clocks())
    if episode.needs_look and not self:exchange(c, { draw.dump(episode.mix.keys) }) then return end
    episode.needs_look = false
    local requests = front.vary(episode.mix, draw.round(episode.mix))
    local watch = requests[1].commands[1][1] == 'WATCH' and random(4) > 1 and table.remove(requests, 1)
    if watch and not self:exchange(c, { watch }) or not self:exchange(c, requests) then return end
    local last = requests[#requests]
    local has_added = last.form == 'plain' and ADDS[last.commands[1][1]] and last.reply and last.reply ~= 0 and type(last.reply) ~= 'table'
    if has_added and random(8) == 1 and not self:look_back(c, last) then return end
  end
end

---@param c sim.Connection
function clients:make_tour(c)
  local mix = self.episode.mix
  mix.clock, mix.wait_ms = select(3, self.host.clocks()), 10
  if not self:greet(c) then return end
  local key = mix.keys[random(#mix.keys)]
  if not (self:exchange(c, draw.plain_sets(mix, key)) and self:exchange(c, { draw.dump { key }, draw.plain { 'DEL', key } })) then
    return
  end
  local function takes_steps(request) return self.has_small_steps and is_staged(request) end
  for requests in tour.rounds(mix, self.was_watched, takes_steps) do
    if not self:exchange(c, requests) then return end
    mix.clock = select(3, self.host.clocks())
  end
end

---@param c sim.Connection
function clients:end_episode(c)
  local episode = assert(self.episode)
  if not episode.is_read then
    local dump = draw.dump(episode.mix.keys)
    if self:ask(c, dump) == nil then return end
    self:record(c, dump)
    local exists, why = order.exists(episode.connections)
    if exists == false then error(why, 0) end
    self.host.count(exists and episode.count or 0)
    self.host.count_episode(exists or false)
    episode.is_read = true
  end
  if self:ask(c, draw.plain { 'DEL', unpack(model.sorted_keys(self.garbage)) }) == nil then
    episode.doubts = episode.doubts + 1
  else
    self.garbage = {}
  end
  self.episode, self.suffix = nil, self.suffix + (episode.doubts > 0 and 1 or 0)
end

--- Timers remove the elements of deleted keys, so in the end no row must be left.
---@param c sim.Connection
function clients:clean(c)
  self.left = self:ask(c, draw.plain { 'FLUSHDB' }) and self:ask(c, draw.plain { 'FCALL', 'run', '1', 'a', 'rows' })
end

---@param slot integer
---@param node integer
---@param job fun(self: sim.Clients, c: sim.Connection)
function clients:connect(slot, node, job)
  self.host.open(slot, node)
  self.threads[slot] = coroutine.create(function(is_open)
    if is_open then job(self, new_connection(slot)) end
    return is_open
  end)
end

--- Opens the connections that the episode needs now. Those to one node may share a call.
function clients:go_on()
  local host = self.host
  if not self.episode then self:begin_episode() end
  local crowded_node = self.episode.crowded_node
  local node = crowded_node or random(2) == 1 and random(host.nodes)
  if not self:is_ending() then
    for slot = 1, crowded_node and host.slots or random(2, host.slots) do
      if not self.threads[slot] then self:connect(slot, node or random(host.nodes), self.work) end
    end
  elseif not next(self.threads) then
    self:connect(1, random(host.nodes), self.end_episode)
  end
end

-- ---- Scenes ----

---@param kind string
function clients:begin_scene(kind)
  self.scenes = self.scenes + 1
  self.scene = scene.start(self, kind, self.scenes)
end

---@param slot integer
---@param bytes? string
function clients:continue_scene(slot, bytes)
  local running = assert(self.scene)
  local has_ended = running:take(slot, bytes)
  self.has_strays = self.has_strays or running.keys[1] ~= nil
  if not has_ended then return end
  self.scene = nil
  for _, key in ipairs(running.keys) do self.garbage[key] = true end
  if running.is_calm then table.insert(self.flaws, running.flaw or false) end
  if self.flaws[CALM_TRIES] then error(('after all faults ended, in scene %s %s'):format(running.name, running.flaw), 0) end
end

-- ---- For the host ----

---@param host sim.Host
---@return sim.Clients
function clients.new(host)
  math.randomseed(host.seed)
  local stale_ms = math.ceil(STALE_MS_MAX ^ random())
  local offset_ms = host.set_staleness(stale_ms)
  local has_small_steps = random(4) == 1
  host.set_step_rows(has_small_steps and 2 ^ random(2, 5) or 0)
  return setmetatable({ host = host, threads = {}, rounds = 0, suffix = 1, garbage = {}, flushes = {}, was_watched = {},
    tours = host.is_alone and TOURS_ALONE or TOURS, scenes = 0, calm_kind = scene.any(SCENES), flaws = {},
    more_scenes = host.is_alone and SCENES_ALONE - 1 or 0, has_small_steps = has_small_steps,
    mirror = mirror.new(offset_ms), stale_ms = stale_ms, offset_ms = offset_ms, past = { { time = 0, clock = 0 } } }, clients)
end

--- Takes a change that a replica has applied: see mirror:apply().
---@param ... any
function clients:apply(...) self.mirror:apply(...) end

--- Draws the nodes' times for a burst. Most faults are brief, so only a node with hardly any patience gives up, or leaves an
--- outcome unknown.
function clients:draw_times()
  local is_crowd = self.episode.crowded_node ~= nil
  local timeout_ms = random(4) <= (is_crowd and 3 or 1) and 1 or math.ceil(TIMEOUT_MS ^ random())
  self.host.set_times(timeout_ms, is_crowd and random(3) or random(0, 1) * math.floor(GATHER_MS_MAX ^ random() ^ 2))
end

--- Begins a burst. At times a region is split before a key, or between its head and its elements.
---@param rounds integer
---@return 'lose a response'? what the host must do next
function clients:act(rounds)
  self.rounds = rounds
  self:go_on()
  if not self.calm_left then self:draw_times() end
  if not (self.calm_left or self.scene) and random(4) == 1 then
    self:begin_scene(self.host.allow_megabytes() and random(3) == 1 and 'large' or scene.any(SCENES))
  end
  local keys = self.episode.mix.keys
  if random(20) == 1 then self.host.split(keys[random(#keys)]:gsub('%z', '\0\255') .. (random(3) == 1 and '\0\0\0' or '')) end
  return random(self.episode.crowded_node and 2 or 32) == 1 and 'lose a response' or nil
end

--- Takes what has arrived: '' when the connection is made, and nil when it has ended. Raises an error if a check fails.
---@param slot integer
---@param bytes? string
function clients:take(slot, bytes)
  if slot > self.host.slots then return self:continue_scene(slot, bytes) end
  local ok, was_open = coroutine.resume(self.threads[slot], bytes)
  if not ok then error(was_open, 0) end
  if coroutine.status(self.threads[slot]) ~= 'dead' then return end
  self.threads[slot] = nil
  self.host.close(slot)
  if was_open and bytes and self.rounds > 0 and not next(self.threads) then self:go_on() end
end

--- Takes the next step after the faults, while no connection is open. Returns what is still missing, or nil.
---@return string?
function clients:finish()
  self.rounds = 0
  self.mirror:check()
  self.host.set_times(TIMEOUT_MS, random(0, 1))
  if self.episode then
    self.episode.doubts = DOUBTS_MAX
    self:go_on()
    return 'the keys cannot be read'
  end
  self.calm_left = (self.calm_left or CALM_EPISODES + self.tours) - 1
  if self.calm_left >= self.tours then
    self:act(0)
  elseif self.calm_left >= 0 then
    self:begin_episode()
    self:connect(1, random(self.host.nodes), self.make_tour)
  end
  if self.episode then return 'the keys cannot be used' end
  if self.flaws[#self.flaws] == false and self.more_scenes > 0 then
    self.more_scenes, self.calm_kind, self.flaws = self.more_scenes - 1, self.more_scenes == 1 and 'reads' or scene.any(SCENES), {}
  end
  if self.flaws[#self.flaws] ~= false then
    self:begin_scene(self.calm_kind)
    return 'a scene does not end'
  end
  if self.left == 'none' then return self.mirror:check_announced() end
  self:connect(1, random(self.host.nodes), self.clean)
  return self.left and 'a row is left: ' .. order.show(self.left) or 'the keys cannot be deleted'
end

return clients
