-- Collections with more elements than an episode can afford, and values that are larger than a row. The model judges the
-- replies. A command that has lost its reply must be done wholly or not at all, although it may take many calls.
local draw = require 'sim.redis.draw'
local model = require 'sim.redis.model'
local order = require 'sim.redis.order'
local scene = require 'sim.redis.scene'

local random = math.random

local LAST = 'g-' -- behind the keys of episodes, which the first step of KEYS or FLUSHDB must all reach

-- Commands are separated by commas, and | separates choices. K and L are keys, V is a large value, and N{...} is repeated N
-- times, with its number for #.
local MANY = {
  'HSET K 135{f# #}, HRANDFIELD K 3, HSET K 9{f#0 x}, COPY K L|HDEL K 110{f#}',
  'SADD K 135{m#}, SRANDMEMBER K 3, SPOP K 105|SREM K 110{m#}, SUNIONSTORE L K',
  'ZADD K 135{# m#}, ZRANDMEMBER K 3, ZREMRANGEBYRANK K 9 119|ZREM K 110{m#}, RENAME K L, ZRANK L m130',
  'RPUSH K 15{# x x x x x x x}, LINSERT K BEFORE 8 y, LREM K 0 x|LTRIM K 55 68, LPUSH K 9{#}',
}
local LARGE = {
  'RPUSH K a V b, LPOS K V|LINDEX K 1, LTRIM K 2 2|LSET K 1 c|LPOP K 2',
  'HSET K a 1 f V, HSTRLEN K f, HGET K f, HDEL K f|HSET K f 2',
  'ZADD K 1 a 2 V, ZRANGE K 0 -1, ZPOPMAX K',
  'SET K V, SETRANGE K 262140 across, GETRANGE K 262130 262150, BITCOUNT K 989990 -1, APPEND K end',
}

---@param text string
---@param names table<string, string>
---@return string[]
local function expand(text, names)
  local choices = {}
  for choice in text:gmatch '[^|]+' do choices[#choices + 1] = choice end
  text = scene.any(choices):gsub('(%d+){(.-)}', function(count, part)
    local parts = {}
    for i = 1, tonumber(count) do parts[i] = part:gsub('#', i) end
    return table.concat(parts, ' ')
  end)
  return model.map(scene.words(text), 1, function(word) return names[word] or word end)
end

---@return string whose parts all differ
local function large_value()
  local parts = {}
  for i = 1, 10 do parts[i] = string.char(96 + i):rep(random(99000, 100000)) end
  return table.concat(parts)
end

---@param s sim.Scene
return function(s)
  local is_large = s.host.allow_megabytes() and random(4) > 1
  local writer, canary, writes, reads = s:connect(nil, 2), s:key(LAST), {}, {}
  local names = { K = s:key(LAST), L = s:key(LAST), V = is_large and large_value() or nil }
  local function perform(line, request, operations)
    operations[#operations + 1], request.sent = request, s.host.clocks()
    request.reply = line:ask(unpack(request.wire))
    request.answered = s.host.clocks()
  end
  if random(8) == 1 then s.host.split(names.L) end
  writer:expect({ 'SET', canary, 1 }, 'OK')
  for text in scene.any(is_large and LARGE or MANY):gmatch '[^,]+' do
    local args = expand(text, names)
    if not scene.try(perform, writer, draw.plain(args), writes) then
      if args[1] == 'SPOP' then return end -- it has too many outcomes
      break
    end
  end
  local reader = s:connect(nil, 2)
  perform(reader, draw.dump { names.K, names.L }, reads)
  if reader:ask { 'DEL', canary } == 0 then s:give_up 'the keys were flushed' end
  local exists, why = order.exists { writes, reads }
  if exists == false then error(why, 0) end
  s.host.count_episode(exists or false)
  reader:ask { 'DEL', names.K, names.L }
end
