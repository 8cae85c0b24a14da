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

local byte, find, format, sub = string.byte, string.find, string.format, string.sub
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

local BULK, INTEGER, ARRAY, STATUS, ERROR, DOUBLE, MAP, SET = byte('$:*+-,%~', 1, -1)

---@param text string
---@param at integer
---@return any value
---@return integer next
local function read(text, at)
  local kind, stop = byte(text, at), find(text, '\r\n', at, true)
  local line = sub(text, at + 1, stop - 1)
  at = stop + 2
  if kind == BULK and line ~= '-1' then
    local after = at + line
    return sub(text, at, after - 1), after + 2
  end
  if kind == INTEGER then return tonumber(line), at end
  if kind == STATUS then return { ok = line }, at end
  if kind == ERROR then return { err = line }, at end
  if kind == DOUBLE then return { double = tonumber(line) }, at end
  if line == '' then return nil, at end
  if line == '-1' then return false, at end
  local items = {}
  for i = 1, line + 0 do
    local item
    item, at = read(text, at)
    if kind == ARRAY then
      items[i] = item
    elseif kind == SET then
      items[item] = true
    else
      items[item], at = read(text, at)
    end
  end
  return kind == MAP and { map = items } or kind == SET and { set = items } or items, at
end

--- Turns the arguments of redis.call() into strings, and returns their command.
---@param count integer
---@param args any[]
---@return redis.Command?
---@return string? error
function convert.command(count, args)
  if count == 0 then return nil, 'ERR Please specify at least one argument for this redis lib call' end
  for i = 1, count do
    local x = args[i]
    local kind = type(x)
    if kind == 'number' then
      args[i] = x % 1 == 0 and x < 1e14 and x > -1e14 and x .. '' or format('%.17g', x)
    elseif kind == 'userdata' and pcall(i64, x) then
      args[i] = tostring(x)
    elseif kind ~= 'string' then
      return nil, 'ERR Lua redis lib command arguments must be strings or integers'
    end
  end
  local command = by_name[args[1]]
  if not command or byte(command.name) == 46 then return nil, 'ERR Unknown Redis command called from script' end -- 46: '.'
  local arity = command.arity
  if count ~= arity and (arity > 0 or count < -arity) then return nil, 'ERR Wrong number of args calling Redis command from script' end
  return command
end

--- Runs the command of a redis.call().
---@param call redis.Call
---@param is_read_only boolean
---@param count integer
---@param args any[]
---@return any result
---@return string? error
function convert.call(call, is_read_only, count, args)
  local command, why = convert.command(count, args)
  if not command then return nil, why end
  if command.is.noscript or not command.run then return nil, 'ERR This Redis command is not allowed from script' end
  if is_read_only and (command.is.write or command.is.may_replicate) then
    return nil, 'ERR Write commands are not allowed from read-only scripts.'
  end
  local reply = execute(call, command, args) --[[@as string]]
  if byte(reply) == ERROR then return nil, sub(reply, 2, -3) end
  return (read(reply, 1))
end

-- ---- Values become replies ----

local DEPTH_MAX = 1000

local function one_line(text) return (text:gsub('[\r\n]', ' ')) end

--- Drops the fraction. What does not fit into 64 bits becomes the lowest integer, as in Redis.
local function integer(x)
  if not (x < 2 ^ 63 and x > -2 ^ 63) then return ':-9223372036854775808\r\n' end
  return x % 1 == 0 and x ~= 0 and resp.integer(x) or format(':%d\r\n', x)
end

---@return any
local function field(t, name, kind)
  local value = rawget(t, name)
  return type(value) == kind and value or nil
end

--- Returns the reply for a table such as { ok = 'fine' }, which stands for one value.
---@param t table
---@param client redis.Protocol
---@return string?
local function scalar(t, client)
  local err, ok, double, big = field(t, 'err', 'string'), field(t, 'ok', 'string'), field(t, 'double', 'number'),
    field(t, 'big_number', 'string')
  if err then return resp.error(err) end
  if ok then return resp.status(one_line(ok)) end
  if double then return client.double(double) end
  if big then return client.version == 3 and '(' .. one_line(big) .. '\r\n' or resp.bulk(one_line(big)) end
  local verbatim = field(t, 'verbatim_string', 'table')
  local kind, text = verbatim and field(verbatim, 'format', 'string'), verbatim and field(verbatim, 'string', 'string')
  if not (kind and text) then return nil end
  return client.version == 3 and '=' .. sub(resp.bulk(format('%-3.3s:', kind) .. text), 2) or resp.bulk(text)
end

--- Returns the reply for what a script has returned.
---@param value any
---@param client redis.Protocol
---@param has_booleans boolean the script has called redis.setresp(3)
---@param depth integer
---@return string
local function from_script(value, client, has_booleans, depth)
  local kind = type(value)
  if kind == 'string' then return resp.bulk(value) end
  if kind == 'number' then return integer(value) end
  if kind == 'boolean' and has_booleans and client.version == 3 then return value and '#t\r\n' or '#f\r\n' end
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
    if map then return client.map(parts) end
    if client.version == 3 then return '~' .. sub(resp.array(parts), 2) end
  else
    while rawget(value, #parts + 1) ~= nil do
      parts[#parts + 1] = from_script(rawget(value, #parts + 1), client, has_booleans, depth + 1)
    end
  end
  return resp.array(parts)
end
convert.from_script = from_script

--- Returns the reply for a result of a procedure. Unlike a script's, it keeps fractions, i64 and the fields of tables.
---@param value any
---@param client redis.Protocol
---@param depth? integer
---@return string
function convert.from_result(value, client, depth)
  local kind = type(value)
  if kind == 'number' and value % 1 ~= 0 then return client.double(value) end
  if kind == 'userdata' and pcall(i64, value) then return ':' .. tostring(value) .. '\r\n' end
  if kind ~= 'table' then return from_script(value, client, false, 0) end
  depth = (depth or 0) + 1
  if depth > 31 then error('in the result of the procedure: tables are nested more than 31 deep', 0) end
  if field(value, 'ok', 'string') and native.next(value, (native.next(value))) == nil then return scalar(value, client) --[[@as string]] end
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
---@return string
function convert.from_results(values, count, client, depth)
  local parts = {}
  for i = 1, count do parts[i] = convert.from_result(rawget(values, i), client, depth) end
  return resp.array(parts)
end

return convert
