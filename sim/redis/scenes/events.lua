-- Keyspace notifications. Each write has a value of its own, and no key gets two events of one name.
--
-- 1. An event arrives at most once, and only for a write that the replicas apply.
-- 2. After the faults all events arrive, those of a key in their order.
local model = require 'sim.redis.model'
local scene = require 'sim.redis.scene'

local check, random = scene.check, math.random

-- The writes of a key: a command without the key and the value, and its events.
local LIVES = {
  { { 'SET', 'set' }, { 'APPEND', 'append' }, { 'SETRANGE 1', 'setrange' } },
  { { 'APPEND', 'append' }, { 'PSETEX 20', 'set expire expired' } },
  { { 'RPUSH', 'rpush' }, { 'LPUSH', 'lpush' } },
  { { 'HSET f', 'hset' } }, { { 'SADD', 'sadd' } }, { { 'XADD * f', 'xadd' } },
}
local OVER_REGIONS = "redis.call('SET', KEYS[1], 1) return redis.call(unpack(ARGV))"

---@class sim.Life of a key
---@field events string[]
---@field values table<string, string> by event: of its write
---@field is_unordered? boolean

--- Returns the events that arrive, by key.
---@param s sim.Scene
---@param line sim.Line
---@param lives table<string, sim.Life>
---@param space 'keyspace'|'keyevent'
---@return table<string, string[]>
local function listen(s, line, lives, space)
  local heard, pattern = {}, ('__%s@0__:*'):format(space)
  function line.on_message(_, _, channel, text)
    local key, event = channel:sub(#pattern), text
    if space == 'keyevent' then key, event = event, key end
    if not lives[key] or event == 'new' or event == 'del' then return end -- these depend on the episodes
    check(lives[key].values[event], 'no write explains the event %s of %s', event, key)
    heard[key] = heard[key] or {}
    for _, earlier in ipairs(heard[key]) do check(earlier ~= event, 'the event %s of %s arrives twice', event, key) end
    table.insert(heard[key], event)
    s.mirror.announced[lives[key].values[event]] = true
  end
  line:expect({ 'PSUBSCRIBE', pattern }, { 'psubscribe', pattern, 1 })
  return heard
end

---@param s sim.Scene
---@param line sim.Line
---@param lives table<string, sim.Life>
local function write_key(s, line, lives)
  local key, life = s:key(), { events = {}, values = {} }
  lives[key] = life
  for i, step in ipairs(scene.any(LIVES)) do
    local args, value, form = scene.words(step[1]), ('<%s %d>'):format(key, i), random(6)
    table.insert(args, 2, key)
    table.insert(args, value)
    for event in step[2]:gmatch '%S+' do life.events[#life.events + 1], life.values[event] = form > 1 and event or nil, value end
    if form == 1 then -- it is undone
      line:ask { 'FCALL', 'run', 1, key, scene.any { 'refuse', 'fail' }, #args, unpack(args) }
    elseif form == 2 then -- its events may come from another node, and the next ones could overtake them
      line:ask { 'EVAL', OVER_REGIONS, 1, s:key(), unpack(args) }
      life.is_unordered = true
    else
      line:ask(args)
    end
  end
end

---@param lives table<string, sim.Life>
---@param heard table<string, string[]>
---@return string?
local function find_flaw(lives, heard)
  for _, key in ipairs(model.sorted_keys(lives)) do
    local got, wanted = heard[key] or {}, lives[key].events
    if #got ~= #wanted or not (lives[key].is_unordered or model.fits(wanted, got)) then
      return ('%s has the events "%s", not "%s"'):format(key, table.concat(got, ' '), table.concat(wanted, ' '))
    end
  end
end

---@param s sim.Scene
return function(s)
  local writer, first, second, lives = s:connect(), s:connect(), s:connect(), {}
  if writer:ask { 'CONFIG', 'SET', 'notify-keyspace-events', 'KEA' } ~= 'OK' then s:give_up 'CONFIG SET fails' end
  local by_key, by_name = listen(s, first, lives, 'keyspace'), listen(s, second, lives, 'keyevent')
  local function read()
    first:ask { 'PING' }
    second:ask { 'PING' }
    s.flaw = find_flaw(lives, by_key) or find_flaw(lives, by_name)
  end
  for _ = 1, random(2, 6) do
    local is_open = scene.try(write_key, s, writer, lives)
    read()
    if not is_open then s:give_up 'a write fails' end
  end
  for doublings = 1, s.is_calm and 8 or 2 do
    if not s.flaw then return end
    writer:sleep(20 * 2 ^ doublings)
    read()
  end
end
