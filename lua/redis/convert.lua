-- flotilla: redis/convert.lua
-- Between the values of Lua and the commands and replies of Redis.
--
--   RESP     :7    $2 hi   +OK         -ERR no           *2 ...   $-1     only RESP3: _    ,0.5             %...     ~...
--   Lua      7     'hi'    { ok = }    { err = }         list     false               nil  { double = 0.5 } { map }  { set }
--
-- The tables of users are read raw, so none of their code runs in here.
-- luacheck: read globals i64
local commands = require 'redis.commands'
local native = require 'redis.native'
local resp = require 'redis.resp'

local find, format, sub = string.find, string.format, string.sub
local by_name, execute, rawget, tonumber, type = commands.by_name, commands.execute, rawget, tonumber, type

local convert = {}

--- Like pairs(), which has one order on all nodes, but also for keys that have no order.
---@param t table
---@return function, table?
function convert.pairs(t)
  local is_ordered, iterator = pcall(pairs, t)
  if is_ordered then return iterator end
  if type(t) ~= 'table' then error(("%sbad argument #1 to 'pairs' (table expected, got %s)"):format(native.place(), type(t)), 0) end
  return native.next, t
end

-- ---- Replies become values ----

---@param text string the RESP of an array of strings
---@return string[]
local function read_strings(text)
  local strings, at = {}, find(text, '\n', 1, true) + 1
  while at < #text do
    local stop = find(text, '\r\n', at, true)
    local after = stop + 2 + sub(text, at + 1, stop - 1)
    strings[#strings + 1], at = sub(text, stop + 2, after - 1), after + 2
  end
  return strings
end

--- Returns what a script gets for a reply. Its tables are new, since the script may change them.
---@param reply redis.Reply
---@return any
local function for_script(reply)
  if type(reply) ~= 'table' then return reply end
  local kind, line, items = reply.kind, reply.line, {}
  if line then
    if kind == '+' then return { ok = line } end
    if kind == '_' then return nil end
    return kind == ':' and tonumber(line) or kind == ',' and { double = tonumber(line) } or kind == '-' and { err = line }
  elseif reply.text then
    return read_strings(reply.text)
  elseif kind == '%' then
    for i = 1, #reply, 2 do items[for_script(reply[i])] = for_script(reply[i + 1]) end
    return { map = items }
  elseif kind == '~' then
    for i = 1, #reply do items[for_script(reply[i])] = true end
    return { set = items }
  end
  for i = 1, #reply do items[i] = for_script(reply[i]) end
  return items
end

--- Returns the command of a redis.call().
---@param args? string[] from native.to_strings()
---@return redis.Command?
---@return string? error
function convert.command(args)
  if not args then return nil, 'ERR Lua redis lib command arguments must be strings or integers' end
  local count = #args
  if count == 0 then return nil, 'ERR Please specify at least one argument for this redis lib call' end
  local command = by_name[args[1]]
  if not command or command.is_internal then return nil, 'ERR Unknown Redis command called from script' end
  local arity = command.arity
  if count ~= arity and (arity > 0 or count < -arity) then return nil, 'ERR Wrong number of args calling Redis command from script' end
  return command
end

--- Runs the command of a redis.call().
---@param call redis.Call
---@param is_read_only boolean
---@param args? string[] from native.to_strings()
---@return any result
---@return string? error
function convert.call(call, is_read_only, args)
  local command, why = convert.command(args)
  if not command then return nil, why end
  if command.is.noscript or not command.run then return nil, 'ERR This Redis command is not allowed from script' end
  if is_read_only and (command.is.write or command.is.may_replicate) then
    return nil, 'ERR Write commands are not allowed from read-only scripts.'
  end
  local reply = execute(call, command, args --[=[@as string[]]=]) --[[@as redis.Reply]]
  if type(reply) ~= 'table' then return reply end
  if reply.kind == '-' then return nil, reply.line end
  return for_script(reply)
end

-- ---- Values become replies ----

local DEPTH_MAX = 1000

local function one_line(text) return (text:gsub('[\r\n]', ' ')) end

---@return any
local function field(t, name, kind)
  local value = rawget(t, name)
  return type(value) == kind and value or nil
end

--- Returns the reply for a table such as { ok = 'fine' }, which stands for one value.
---@param t table
---@param client redis.Protocol
---@return redis.Reply?
local function scalar(t, client)
  local err, ok, double, big = field(t, 'err', 'string'), field(t, 'ok', 'string'), field(t, 'double', 'number'),
    field(t, 'big_number', 'string')
  if err then return resp.error(err) end
  if ok then return resp.status(one_line(ok)) end
  if double then return client.double(double) end
  if big then return client.version == 3 and { kind = '(', line = one_line(big) } or resp.bulk(one_line(big)) end
  local verbatim = field(t, 'verbatim_string', 'table')
  local kind, text = verbatim and field(verbatim, 'format', 'string'), verbatim and field(verbatim, 'string', 'string')
  if not (kind and text) then return nil end
  return client.version == 3 and { kind = '=', line = #text + 4 .. format('\r\n%-3.3s:', kind) .. text } or resp.bulk(text)
end

--- Returns the reply for what a script has returned.
---@param value any
---@param client redis.Protocol
---@param has_booleans boolean the script has called redis.setresp(3)
---@param depth integer
---@return redis.Reply
local function from_script(value, client, has_booleans, depth)
  local kind = type(value)
  if kind == 'string' or kind == 'number' then return value end
  if kind == 'boolean' and has_booleans and client.version == 3 then return { kind = '#', line = value and 't' or 'f' } end
  if kind == 'boolean' then return value and resp.ONE or has_booleans and resp.ZERO or client.null end
  if kind ~= 'table' then return client.null end
  if depth == DEPTH_MAX then return resp.error 'ERR reached lua stack limit' end
  local reply = scalar(value, client)
  if reply then return reply end
  local map, set, parts = field(value, 'map', 'table'), field(value, 'set', 'table'), {}
  if map or set then
    for key, item in convert.pairs(map or set) do
      parts[#parts + 1] = from_script(key, client, has_booleans, depth + 1)
      parts[#parts + 1] = map and from_script(item, client, has_booleans, depth + 1) or nil
    end
    return map and client.map(parts) or client.set(parts)
  end
  for i = 1, math.huge do
    local item = rawget(value, i)
    if item == nil then break end
    parts[i] = from_script(item, client, has_booleans, depth + 1)
  end
  return resp.array(parts)
end
convert.from_script = from_script

--- Returns the reply for a result of a procedure. Unlike a script's, it keeps fractions, i64 and the fields of tables.
---@param value any
---@param client redis.Protocol
---@param depth? integer
---@return redis.Reply
function convert.from_result(value, client, depth)
  local kind = type(value)
  if kind == 'number' and value % 1 ~= 0 then return client.double(value) end
  if kind == 'userdata' and pcall(i64, value) then return resp.long(tostring(value)) end
  if kind ~= 'table' then return from_script(value, client, false, 0) end
  depth = (depth or 0) + 1
  if depth > 31 then error('in the result of the procedure: tables are nested more than 31 deep', 0) end
  if field(value, 'ok', 'string') and native.next(value, (native.next(value))) == nil then return assert(scalar(value, client)) end
  local parts, count = {}, 0
  for _ in pairs(value) do count = count + 1 end
  if count == #value then return convert.from_results(value, count, client, depth) end
  for key, item in pairs(value) do
    parts[#parts + 1] = convert.from_result(key, client, depth)
    parts[#parts + 1] = convert.from_result(item, client, depth)
  end
  return client.map(parts)
end

---@param values any[]
---@param count integer
---@param client redis.Protocol
---@param depth? integer
---@return redis.Reply
function convert.from_results(values, count, client, depth)
  local parts = {}
  for i = 1, count do parts[i] = convert.from_result(rawget(values, i), client, depth) end
  return resp.array(parts)
end

return convert
