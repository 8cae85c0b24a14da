-- Draws what clients send. A *mix* has a few keys of a few types, and a random part of their commands, so that these meet
-- often. The arguments of a command come from the patterns beside its model:
--
--   $name   a random word, see WORDS      (a|b)   one of them      [a|b]   one of them, or nothing      {a}   once or more
local model = require 'sim.redis.model'
for _, file in ipairs { 'keys', 'strings', 'hashes', 'lists', 'sets', 'zsets', 'streams' } do require('sim.redis.' .. file) end
for _, file in ipairs { 'bitmaps', 'hyperloglog', 'geo' } do require('sim.redis.' .. file) end

local draw = {}
local random = math.random

local LETTERS = 'abcdef' -- with which keys begin

local TYPES = { 'string', 'string', 'hash', 'list', 'list', 'set', 'set', 'zset', 'zset', 'stream', 'stream', 'stream' }
local NEEDED = { SET = 2, HSET = 3, RPUSH = 2, LPUSH = 2, SADD = 3, ZADD = 3, XADD = 6, XGROUP = 2, XREADGROUP = 4, XACK = 1,
  XCLAIM = 1, DEL = 1, PEXPIRE = 2, HPEXPIRE = 2 }
local REFUSALS = { '^TRYAGAIN', 'nothing was done', 'of the disk is free', 'has no room for this write',
  'could not flush, and takes writes again', 'only partly in force' }
local LONG = ('m'):rep(300) -- more than a row's key has of a member

-- The body of the script and of the procedure. `words`: for each command the number of its words, and these.
local RUN = [[
local function run(call, words)
  local replies, at = {}, 2
  while words[at] do
    local reply = call(unpack(words, at + 1, at + words[at]))
    replies[#replies + 1], at = type(reply) == 'table' and reply.err or reply, at + words[at] + 1
  end
  return replies
end
]]
local SCRIPT = RUN .. 'return run(redis[ARGV[1]], ARGV)'
-- A function. Its first argument is the number of the last FUNCTION LOAD that was answered before it was sent.
local LIBRARY = '#!lua name=%s\n' .. RUN .. [[
redis.register_function('%s', function(_, words)
  if tonumber(words[1]) > %d then return redis.error_reply 'STALE library' end
  return run(redis.pcall, words)
end)]]
draw.PROCEDURE = RUN .. [[
return function(tx, _, ending, ...)
  if ending == 'rows' then -- not those of cursors, which expire by themselves
    for _, row in ipairs(tx:scan { from = 'a', limit = 24 }) do
      if not (row.key:find '%z%z~%d+$' and tx:expiry(row.key)) then return row.key end
    end
    return 'none'
  end
  local replies = run(redis.pcall, { ending, ... })
  if ending == 'refuse' then return nil, 'as planned' end
  if ending == 'fail' then error 'as planned' end
  return replies
end]]

---@class sim.Mix
---@field keys string[]
---@field by_type table<string, string[]>
---@field suffix string of its keys
---@field forms string[] patterns of whole commands; some are there several times
---@field shapes function[] see SHAPES; the same
---@field members string[]
---@field is_large boolean some commands have many elements
---@field block_max integer commands. Long blocks cost the cluster little more than short ones
---@field is_flat boolean all scores are equal
---@field large_values integer how many more values may be larger than a row
---@field ttl_ms integer about the longest
---@field wait_ms integer the same
---@field new_id string what XADD gets
---@field ids string[] of the latest entries of streams
---@field sha1? string of the script
---@field loads integer of its library that were sent. The next one waits for the answer
---@field loaded integer that were answered
---@field count integer for words that do not repeat
---@field clock number about the time of the nodes; the caller keeps it up to date

---@generic T
---@param list T[]
---@return T
local function any(list) return list[random(#list)] end

---@param max number
---@return integer from 1 to max, mostly small
local function scaled(max) return math.floor((max + 1) ^ random()) end

-- ---- Commands ----

---@type table<string, fun(mix: sim.Mix): string|number>
local WORDS = {
  key = function(mix) return any(mix.keys) end,
  type = function() return any(TYPES) end,
  pattern = function(mix) return '*' .. mix.suffix end,
  member = function(mix) return any(mix.members) end,
  group = function() return random(6) == 1 and 'h' or 'g' end,
  consumer = function() return any { 'x', 'y' } end,
  count = function() return random(0, 3) end,
  integer = function() return random(-3, 4) end,
  float = function() return random(-6, 8) / 2 end,
  index = function(mix) return mix.is_large and random(-20, 20) or random(-4, 4) end,
  offset = function(mix) return random(0, 6) + (mix.large_values > 0 and random(0, 3) * 262140 or 0) end,
  score = function(mix) return mix.is_flat and 0 or random(30) == 1 and 'inf' or random(-4, 6) / 2 end,
  longitude = function(mix) return not mix.is_flat and random(2) == 1 and '-179.999992' or '-180' end,
  latitude = function(mix) return not mix.is_flat and random(2) == 1 and '-85.051125' or '-85.05112878' end,
  limit = function() return any { '(', '' } .. random(-4, 6) / 2 end,
  word = function(mix) return any { '(', '[' } .. any(mix.members) end,
  id = function(mix) return mix.ids[#mix.ids + 1 - scaled(math.min(#mix.ids, 12))] end,
  EX = function(mix) return math.ceil(scaled(mix.ttl_ms) / 1000) end,
  PX = function(mix) return math.ceil(mix.ttl_ms / scaled(16)) end,
  EXAT = function(mix) return math.floor((mix.clock + scaled(mix.ttl_ms)) / 1000) + random(0, 1) end,
  PXAT = function(mix) return math.floor(mix.clock + mix.ttl_ms / scaled(16) * any { 1, 1, 1, 1, 1, -0.001 }) end,
  ms = function(mix) return math.ceil(mix.wait_ms / any { 1, 1, 2, 10 }) end,
}

function WORDS.beyond(mix) return '(' .. WORDS.id(mix) end

function WORDS.seconds(mix) return WORDS.ms(mix) / 1000 end

function WORDS.bit(mix) return 8 * (WORDS.offset(mix) + (mix.is_large and random(0, 3) * 4093 or 0)) + random(0, 7) end

function WORDS.text(mix)
  mix.count = mix.count + 1
  return 'v' .. mix.count
end

function WORDS.value(mix)
  local kind = random(24)
  if kind <= 3 and mix.large_values > 0 then
    mix.large_values = mix.large_values - 1
    return WORDS.text(mix) .. ('x'):rep(any { 600000, 1000000 }) .. mix.count
  end
  return kind <= 8 and random(-2, 20) or kind == 9 and '' or (kind <= 11 and '\255' or '') .. WORDS.text(mix)
end

function WORDS.item(mix) return random(2) == 1 and WORDS.member(mix) or WORDS.value(mix) end

function WORDS.new(mix)
  mix.count = mix.count + 1
  return mix.new_id == '*' and '*' or mix.new_id == '-*' and math.ceil(mix.count / 8) .. '-*' or mix.count .. '-' .. random(0, 1)
end

for _, type in ipairs(TYPES) do
  WORDS[type] = function(mix) return any(random(12) > 1 and mix.by_type[type] or mix.keys) end
end

---@param brackets string
---@param text string
---@return string
local function choose(brackets, text)
  local choices = {}
  for choice in (text .. '|'):gmatch '(.-)|' do choices[#choices + 1] = choice end
  return brackets == '[' and random(2) == 1 and '' or any(choices)
end

---@param mix sim.Mix
---@param form string
---@return string[]
function draw.command(mix, form)
  form = form:gsub('{(.-)}', function(part) return (part .. ' '):rep(mix.is_large and random(3) == 1 and random(40) or scaled(3)) end)
  local args, count = {}, 1
  while count > 0 do form, count = form:gsub('([(%[])([^][()]*)[])]', choose) end
  for word in form:gmatch '%S+' do
    local name = word:match '^%$(.+)'
    args[#args + 1] = name and tostring(WORDS[name](mix)) or word
  end
  return args
end

-- ---- Operations ----

---@class sim.Request: sim.Operation
---@field wire string[][] what the client sends. The last one gets the reply of the operation

--- Returns a request that has no reply yet.
---@param form sim.Form
---@param commands string[][]
---@param wire string[][]
---@return sim.Request
local function request(form, commands, wire)
  return { form = form, commands = commands, wire = wire, connection = 0, sent = 0, answered = math.huge, earliest = 0,
    latest = math.huge, may_forget = true }
end

---@param args string[]
---@return sim.Request
function draw.plain(args) return request('plain', { args }, { args }) end

---@param commands string[][]
---@return sim.Request
local function multi(commands)
  local wire = { { 'MULTI' }, unpack(commands) }
  wire[#wire + 1] = { 'EXEC' }
  return request('multi', commands, wire)
end
draw.multi = multi

local WHOLE = { { 'PEXPIRETIME' }, { 'GET' }, { 'HGETALL' }, { 'HLEN' }, { 'LRANGE', '0', '-1' }, { 'SMEMBERS' }, { 'SCARD' },
  { 'ZRANGE', '0', '-1', 'WITHSCORES' }, { 'XRANGE', '-', '+' }, { 'XLEN' }, { 'XPENDING', 'g' }, { 'XPENDING', 'g', '-', '+', '100' } }

---@param key string
---@param commands string[][] to which those are added that read all that the key has
local function read_whole(key, commands)
  for _, words in ipairs(WHOLE) do commands[#commands + 1] = { words[1], key, unpack(words, 2) } end
end

--- Most blocks begin with TIME, which tells the model their time exactly.
---@param mix sim.Mix
---@param is_script? boolean
---@return string[][]
local function block(mix, is_script)
  local commands = { random(4) > 1 and { 'TIME' } or nil }
  for _ = 0, scaled(mix.block_max) do
    local form = any(mix.forms)
    if not (is_script and (form:find '^B[LRZ]' or form:find 'BLOCK')) then commands[#commands + 1] = draw.command(mix, form) end
  end
  if random(6) == 1 then read_whole(any(mix.keys), commands) end
  return commands[1] and commands or { { 'TIME' } }
end

---@param mix sim.Mix
---@param name string
---@param script string
---@param ending string
---@return sim.Request
local function scripted(mix, name, script, ending)
  local commands, args = block(mix, true), { name, script, '1', any(mix.keys), ending }
  for _, command in ipairs(commands) do
    args[#args + 1] = tostring(#command)
    for _, word in ipairs(command) do args[#args + 1] = word end
  end
  return request(ending == 'call' and 'strict script' or 'script', commands, { args })
end

--- Returns an operation that reads all that some keys have.
---@param keys string[]
---@return sim.Request
function draw.dump(keys)
  local commands = { { 'TIME' } }
  for _, key in ipairs(keys) do read_whole(key, commands) end
  local dump = multi(commands)
  dump.only_reads = true
  return dump
end

---@param mix sim.Mix
---@return sim.Request
local function single(mix) return draw.plain(draw.command(mix, any(mix.forms))) end

--- Each returns operations. A client sends them together, but may wait for the reply of a WATCH.
---@type (fun(mix: sim.Mix): sim.Request[])[]
local SHAPES = {
  function(mix) return { single(mix) } end,
  function(mix) return { single(mix) } end,
  function(mix)
    local pipeline = {}
    for i = 1, random(40) == 1 and 40 or 1 + scaled(6) do pipeline[i] = single(mix) end
    return pipeline
  end,
  function(mix) return { multi(block(mix)) } end,
  function(mix)
    local operations = { draw.plain(draw.command(mix, 'WATCH $key [$key]')) }
    local between = random(8)
    operations[2] = between == 1 and draw.plain(draw.command(mix, '(UNWATCH|WATCH $key)')) or between <= 3 and single(mix)
      or between <= 5 and scripted(mix, 'EVAL', SCRIPT, 'pcall') or nil
    operations[#operations + 1] = multi(block(mix))
    return operations
  end,
  function(mix) return { scripted(mix, 'EVAL', SCRIPT, any { 'pcall', 'pcall', 'call' }) } end,
  function(mix)
    if random(4) > 1 then return { single(mix), scripted(mix, 'FCALL', 'run', any { 'return', 'return', 'refuse', 'fail' }) } end
    return { mix.sha1 and scripted(mix, 'EVALSHA', mix.sha1, 'pcall') or draw.plain { 'SCRIPT', 'LOAD', SCRIPT } }
  end,
  function(mix)
    local name = 'f' .. mix.suffix:sub(2)
    if mix.loads == mix.loaded and (mix.loads == 0 or random(6) == 1) then
      mix.loads = mix.loads + 1
      return { draw.plain { 'FUNCTION', 'LOAD', 'REPLACE', LIBRARY:format(name, name, mix.loads) } }
    end
    return { mix.loaded > 0 and scripted(mix, 'FCALL', name, tostring(mix.loaded)) or single(mix) }
  end,
}

---@param mix sim.Mix
---@return sim.Request[]
function draw.round(mix) return random(24) == 1 and { draw.dump { any(mix.keys) } } or any(mix.shapes)(mix) end

--- Returns a pipeline of only plain SETs, which a node runs without Lua.
---@param mix sim.Mix
---@param key string
---@return sim.Request[]
function draw.plain_sets(mix, key)
  local pipeline = {}
  for i = 1, random(2, 5) do pipeline[i] = draw.plain(draw.command(mix, 'SET ' .. key .. ' $text [EX $EX|PX $PX]')) end
  return pipeline
end

--- Lets later commands name the script, and the entries that were added or delivered.
---@param mix sim.Mix
---@param operation sim.Operation with its reply
function draw.learn(mix, operation)
  local replies = operation.form == 'plain' and { operation.reply } or operation.reply or {}
  local function take_ids(reply)
    if type(reply) == 'table' then model.map(reply, 1, take_ids) end
    mix.ids[#mix.ids + 1] = type(reply) == 'string' and reply:match '^%d+%-%d+$' or nil
  end
  for i, args in ipairs(operation.commands) do
    if args[1] == 'XADD' or args[1] == 'XREADGROUP' then take_ids(replies[i]) end
    if args[1] == 'FUNCTION' and type(replies[i]) == 'string' then mix.loaded = mix.loads end
    if args[1] == 'SCRIPT' then mix.sha1 = replies[i] end
  end
end

--- True for an error that faults may cause.
---@param text string
---@return boolean
function draw.is_passing(text) return model.map(REFUSALS, 1, function(pattern) return text:find(pattern) end)[1] ~= nil end

--- True if the reply says that the operation has done nothing, for a reason that the model does not know.
---@param operation sim.Request
---@return boolean
function draw.is_refusal(operation)
  local text, args = type(operation.reply) == 'table' and operation.reply.err, operation.wire[1]
  if not text then return false end
  local is_procedure = args[1] == 'FCALL' and args[2] == 'run' -- which may not be pushed yet
  return draw.is_passing(text) or args[1] == 'EVALSHA' and text:find '^NOSCRIPT' ~= nil
    or is_procedure and (text:find '^ERR Function not found' ~= nil or args[5] ~= 'return' and text:find 'as planned' ~= nil)
end

-- ---- Mixes ----

---@param mix sim.Mix
---@param is_used table<string, boolean> by the `type` of commands
---@param favours_waits? boolean
local function draw_forms(mix, is_used, favours_waits)
  local share = favours_waits and 0.1 or any { 0.15, 0.3, 0.6, 1 }
  for _, command in ipairs(model.commands) do
    local weight = random() < share * (command.type == 'key' and 0.5 or 1) and scaled(3) or 0
    if favours_waits and (command.name:find '^B[LRZ]' or command.name:find '^XREAD') then weight = 1 end
    if command.type == 'lex' then weight = 2 end
    weight = is_used[command.type] and weight + math.ceil((NEEDED[command.name] or 0) * share * 3) or 0
    for _ = 1, weight do
      for _, form in ipairs(command.forms) do mix.forms[#mix.forms + 1] = command.name .. ' ' .. form end
    end
  end
end

---@param suffix string
---@param waits? boolean most commands that can block do so, and for long
---@return sim.Mix
function draw.mix(suffix, waits)
  local mix = { keys = {}, by_type = {}, suffix = suffix, forms = {}, shapes = { SHAPES[1] }, members = {}, ids = { '1-0' }, count = 0,
    is_large = not waits and random(6) == 1, is_flat = random(3) == 1, large_values = 0, ttl_ms = any { 16, 64, 64, 500, 4000, 1e6, 1e12 },
    wait_ms = waits and 2500 or any { 10, 50, 300, 4000 }, new_id = any { '*', '-*', '' }, clock = 0,
    loads = 0, loaded = 0, block_max = any { 4, 12, 100 } }
  if mix.is_large then mix.block_max = 4 end
  local types, letters = {}, LETTERS
  local is_used = { key = random(3) > 1, expiry = random(2) == 1, keyspace = random(6) == 1 }
  for i = 1, any { 1, 1, 2, 3 } do types[i] = any(waits and { 'list', 'zset', 'stream' } or TYPES) end
  for i = 1, random(#types, #types + 3) do
    local type, letter = types[i] or any(types), random(#letters)
    mix.keys[i] = letters:sub(letter, letter) .. (letter == 1 and '\0' or '') .. suffix
    letters = letters:sub(1, letter - 1) .. letters:sub(letter + 1)
    is_used[type], mix.by_type[type] = true, { mix.keys[i], unpack(mix.by_type[type] or {}) }
  end
  is_used.lex, is_used.group = is_used.zset and mix.is_flat, is_used.stream and random(5) > 1
  is_used.deadline = is_used.hash and random(3) > 1
  local prefixes = any { { '' }, { 'm' }, { 'm' }, { 'm', 'm\0', '\255', LONG } }
  for i = 1, mix.is_large and 60 or any { 2, 4, 8 } do mix.members[i] = any(prefixes) .. i end
  for _, shape in ipairs(random(4) > 1 and SHAPES or {}) do -- else all are single commands, which may share calls
    for _ = 1, waits and random(0, 1) or any { 0, 1, 1, 3 } do mix.shapes[#mix.shapes + 1] = shape end
  end
  draw_forms(mix, is_used, waits)
  return mix
end

return draw
