-- Reads that the front end answers without a call, on a node that leads the keys: runtime/node/redis/mget.c and dbsize.c.
local model = require 'sim.redis.model'
local scene = require 'sim.redis.scene'

local random = math.random

local LAST = 'g-' -- behind the keys of episodes, which the first step of DBSIZE must all reach
local LISTS, ELEMENTS = 40, 33 -- each of them ends a page (lua/redis/keyspace.lua)

--- DBSIZE needs several steps for these lists. Other keys come and go meanwhile.
---@param s sim.Scene
---@param writer sim.Line
---@param readers sim.Line[]
local function count_keys(s, writer, readers)
  local prefix, commands, removal, least = s:key(LAST) .. '.', {}, { 'DEL' }, math.huge
  for i = 1, LISTS do commands[i], removal[i + 1] = { 'RPUSH', prefix .. i, ('x'):rep(ELEMENTS):byte(1, -1) }, prefix .. i end
  writer:ask(unpack(commands))
  if random(4) == 1 then s.host.split(prefix .. random(LISTS)) end
  for _, reader in ipairs(readers) do
    local size = reader:ask { 'DBSIZE' }
    scene.same('DBSIZE', size, model.between(0, math.huge))
    least = math.min(least, size)
  end
  scene.same('the DEL after DBSIZE', writer:ask(removal), model.between(0, least))
end

--- All keys get the same rising numbers, perhaps together with a key of another region. A flush may delete any of them.
--- MGET waits only for the lock of its first key, and a commit unlocks its own first key last. So both orders vary.
---@param s sim.Scene
---@param writer sim.Line
---@param readers sim.Line[]
local function get_keys(s, writer, readers)
  local prefix, far, is_stale = s:key(LAST) .. '.', s:key 'a-', random(3) == 1
  local get = { 'MGET', prefix .. 1, prefix .. 2, prefix .. 3 }
  local absent = random(2) == 1 and 1 or random(2, 4)
  table.insert(get, absent + 1, prefix .. 'absent')
  s.host.split(random(4) == 1 and prefix .. 2 or LAST)
  for _, reader in ipairs(readers) do reader:expect({ is_stale and 'READONLY' or 'READWRITE' }, 'OK') end
  for number = 1, 8 do
    local command, keys = { 'MSET' }, { prefix .. 1, prefix .. 2, prefix .. 3 }
    if random(3) > 1 then table.insert(keys, random(4), far) end
    for i, key in ipairs(keys) do command[2 * i], command[2 * i + 1] = key, tostring(number) end
    writer:send(command)
    for answered = number - 1, number do
      for _, reader in ipairs(readers) do reader:send(get) end
      for _, reader in ipairs(readers) do
        local values = reader:receive()
        scene.check(#values == 4 and not table.remove(values, absent), 'MGET gets %s', values)
        local any = values[1] or values[2] or values[3]
        scene.check((values[2] or any) == any and (values[3] or any) == any, 'MGET gets %s', values)
        scene.check(is_stale or not any or tonumber(any) >= answered, 'MGET gets %s after the write of %s', values, answered)
      end
      if answered < number then scene.same(command, writer:receive(), 'OK') end
    end
  end
  writer:ask { 'DEL', far, unpack(get, 2) }
end

---@param s sim.Scene
return function(s)
  local writer, readers, first = s:connect(), {}, random(s.host.nodes)
  for i = 1, 3 do readers[i] = s:connect((first + i) % s.host.nodes + 1) end
  if random(3) == 1 then count_keys(s, writer, readers) end
  for _ = 1, s.is_calm and 3 or 1 do get_keys(s, writer, readers) end
end
