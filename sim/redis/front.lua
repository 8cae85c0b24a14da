-- What the front end of a node does without Lua: its own commands, the ways in which a block ends without running, and
-- the two protocols. draw.lua leaves these out, so that it also works without a cluster.
local draw = require 'sim.redis.draw'
local model = require 'sim.redis.model'

local front = {}
local random = math.random

-- ---- Commands ----

local OWN = { 'PING', 'PING $text', 'PUBLISH c $text', 'CLIENT SETNAME $text', 'UNWATCH' }
local SPOILERS = { 'SELECT 0', 'GET', 'UNKNOWN $text' } -- a block refuses them, and then its EXEC

local command = model.group 'none'
command('PING', '', function(_, args) return args[2] or 'PONG' end)
command('PUBLISH', '', function() return 0 end)
command('CLIENT', '', function() return 'OK' end)
command('EXEC', '', function(run) -- of a spoiled block
  run:session().watched = nil
  return model.fail 'EXECABORT'
end)

---@param mix sim.Mix
---@return string[]
function front.command(mix) return draw.command(mix, OWN[random(#OWN)]) end

--- Gives some blocks commands of the front end, and discards or spoils a few.
---@param mix sim.Mix
---@param block sim.Request
local function vary_block(mix, block)
  local kind, commands, wire = random(32), block.commands, block.wire
  if kind == 1 then
    wire[#wire] = { 'DISCARD' }
    block.form, block.commands = 'plain', { { 'UNWATCH' } }
  elseif kind == 2 then
    table.insert(wire, random(2, #wire), draw.command(mix, SPOILERS[random(#SPOILERS)]))
    block.form, block.commands = 'plain', { { 'EXEC' } }
  elseif kind <= 12 then
    for _ = 1, random(3) do
      local at, args = random(commands[1][1] == 'TIME' and 2 or 1, #commands + 1), front.command(mix)
      table.insert(commands, at, args)
      table.insert(wire, at + 1, args)
    end
  end
end

--- Adds the commands of the front end to a round, and returns that.
---@param mix sim.Mix
---@param requests sim.Request[]
---@return sim.Request[]
function front.vary(mix, requests)
  for _, request in ipairs(requests) do
    if request.form == 'multi' then vary_block(mix, request) end
  end
  if requests[2] and random(8) == 1 then table.insert(requests, random(2, #requests), draw.plain(front.command(mix))) end
  return requests
end

---@param args any[]
---@return string
function front.encode(args)
  local parts = { '*' .. #args .. '\r\n' }
  for i, word in ipairs(args) do parts[i + 1] = '$' .. #tostring(word) .. '\r\n' .. word .. '\r\n' end
  return table.concat(parts)
end

-- ---- Replies ----

--- Parses a reply. A map becomes a list of names and values, and a double its text. Raises an error for a type of the
--- other protocol.
---@param protocol 2|3
---@param take fun(bytes?: integer): string returns the next line, or so many bytes, and drops the line break
---@return any
function front.parse(protocol, take)
  local line = take()
  local kind, text = line:sub(1, 1), line:sub(2)
  local number, list = tonumber(text), {}
  if kind == '+' or kind == '-' or kind == ':' then return kind == '+' and text or kind == '-' and { err = text } or number end
  if not line:find(protocol == 2 and '^[$*]' or '^[$*%%~,_>]') or protocol == 3 and kind ~= ',' and number == -1 then
    error(('a connection with RESP%d gets %q'):format(protocol, line), 0)
  end
  if kind == ',' then return text end
  if kind == '_' or number == -1 then return false end
  if kind == '$' then return take(number) end
  for i = 1, kind == '%' and 2 * number or number do list[i] = front.parse(protocol, take) end
  return list
end

--- RESP3 has pairs where RESP2 has a flat list, and a map of streams where that has pairs.
---@param args string[]
---@param reply any
---@return any
local function reshape(args, reply)
  if type(reply) ~= 'table' or reply.err then return reply end
  local name, list = args[1], {}
  if name:find '^XREAD' then
    for i = 1, #reply, 2 do list[#list + 1] = { reply[i], reply[i + 1] } end
    return list
  end
  if not (args[#args] == 'WITHSCORES' or args[#args] == 'WITHVALUES' or name:find '^ZPOP' and args[3]) then return reply end
  for i, pair in ipairs(reply) do
    if type(pair) ~= 'table' or #pair ~= 2 then error(name .. ' gets no pairs with RESP3', 0) end
    list[2 * i - 1], list[2 * i] = pair[1], pair[2]
  end
  return list
end

--- Returns the reply that a request with RESP3 would have got with RESP2, which the model knows.
---@param request sim.Request
---@return any
function front.as_resp2(request)
  local reply = request.reply
  if request.form == 'plain' then return reshape(request.commands[1], reply) end
  if request.form ~= 'multi' or type(reply) ~= 'table' or #reply ~= #request.commands then return reply end
  return model.map(reply, 1, function(each, i) return reshape(request.commands[i], each) end)
end

return front
