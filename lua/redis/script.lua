-- flotilla: redis/script.lua
-- Lua of users: scripts (EVAL), and the functions of libraries or the procedures of the namespace's app (FCALL).
--
--   EVAL, FCALL --> the script or function --> redis.call() --> commands.execute(), with the rights of the connection
--   FCALL, a client of Flotilla, a timer --> a procedure --> redis.call() --> the same, with all rights
--
-- As in Redis, the error of a script keeps its earlier writes. A procedure that fails or refuses writes nothing.
-- luacheck: read globals json
local commands = require 'redis.commands'
local convert = require 'redis.convert'
local functions = require 'redis.functions'
local native = require 'redis.native'
local parse = require 'redis.parse'
local resp = require 'redis.resp'

local fail = resp.fail
local command = commands.group 'scripting'

local script = {}

-- ---- Compiling ----

---@class redis.Script
---@field run function
---@field is_read_only boolean

local FLAGS = { ['no-writes'] = true, ['allow-oom'] = true, ['allow-stale'] = true, ['no-cluster'] = true,
  ['allow-cross-slot-keys'] = true }
local CACHE_BYTES, ENTRY_BYTES = 2 * 1024 * 1024, 256

-- By their source. They have no upvalues and cannot change their globals, so no call can leave anything in them.
local compiled, compiled_bytes = {}, 0

--- Reads a first line such as `#!lua flags=no-writes`, which Lua itself skips.
---@param source string
---@return boolean is_read_only
local function read_shebang(source)
  if source:sub(1, 2) ~= '#!' then return false end
  local engine, options = source:match '^(%S*)([^\n]*)\n'
  if not engine then fail 'ERR Invalid script shebang' end
  if engine ~= '#!lua' then fail('ERR Unexpected engine in script shebang: ' .. engine) end
  local is_read_only = false
  for option in options:gmatch '%S+' do
    local flags = option:match '^flags=(.*)'
    if not flags then fail('ERR Unknown lua shebang option: ' .. option) end
    for flag in flags:gmatch '[^,]+' do
      if not FLAGS[flag] then fail('ERR Unexpected flag in script shebang: ' .. flag) end
      is_read_only = is_read_only or flag == 'no-writes'
    end
  end
  return is_read_only
end

---@param source string
---@return redis.Script
local function compile(source)
  if compiled[source] then return compiled[source] end
  local is_read_only = read_shebang(source)
  local run, why = require('redis.sandbox').compile(source, '@user_script')
  if not run then fail('ERR Error compiling script (new function): ' .. why) end
  local entry, bytes = { run = run, is_read_only = is_read_only }, #source + ENTRY_BYTES
  if bytes > CACHE_BYTES then return entry end
  if compiled_bytes + bytes > CACHE_BYTES then compiled, compiled_bytes = {}, 0 end
  compiled_bytes = compiled_bytes + bytes
  compiled[source] = entry
  return entry
end

-- ---- Scripts ----

--- A script holds up the users of its region.
---@param granted redis.Rights
local function needs_keys(granted) return not granted.read[1] and 'a right to some key of the database' end

---@param granted redis.Rights
local function needs_call(granted) return not granted.call and 'the right call' end

---@param args string[] of EVAL or FCALL
---@param malformed? string the error
---@return integer
local function count_keys(args, malformed)
  local count = parse.integer(args[3], malformed)
  if count > #args - 3 then fail "ERR Number of keys can't be greater than number of args" end
  if count < 0 then fail "ERR Number of keys can't be negative" end
  return count
end

---@param args string[]
---@param first integer
---@param last integer
---@return string[]
local function slice(args, first, last)
  local part = {}
  for i = first, last do part[i - first + 1] = args[i] end
  return part
end

--- Ends a script that has asked a question: see questions.lua.
---@param call redis.Call
---@return redis.Reply?
local function put_off(call)
  native.undo()
  call.more = { question = call.question }
  return call.is_atomic and resp.ZERO or nil
end

---@param name string
---@param is_read_only boolean
---@param find_source fun(call: redis.Call, given: string): string
local function declare_eval(name, is_read_only, find_source)
  local flags = (is_read_only and 'readonly ' or '') .. 'noscript stale no_mandatory_keys movablekeys'
  command(name, { arity = -3, flags = flags, keys = { count = 2 }, needs = needs_keys }, function(call, args)
    local last_key = 3 + count_keys(args)
    local source = find_source(call, args[2])
    local entry = compile(source)
    local reply, why, place = require('redis.sandbox').run(entry.run, call, is_read_only or entry.is_read_only,
      slice(args, 4, last_key), slice(args, last_key + 1, #args))
    if call.question then return put_off(call) end
    return reply or resp.error(('%s script: %s, on @%s.'):format(why, native.sha1(source), place))
  end)
end

local function as_given(_, source) return source end

local function by_sha1(call, sha1)
  local known = call.session.scripts
  return known and (known[sha1] or known[sha1:lower()]) or fail 'NOSCRIPT No matching script. Please use EVAL.'
end

declare_eval('eval', false, as_given)
declare_eval('eval_ro', true, as_given)
declare_eval('evalsha', false, by_sha1)
declare_eval('evalsha_ro', true, by_sha1)

-- The front end keeps the sources, and answers the other subcommands.
command('script', { arity = -2, flags = 'noscript', keys = {}, needs = needs_keys }, function(_, args)
  if args[2]:lower() ~= 'load' or #args ~= 3 then fail(parse.SYNTAX) end
  compile(args[3])
  return resp.bulk(native.sha1(args[3]))
end)

-- ---- Functions and procedures ----

local WOULD_WRITE = 'ERR Can not execute a script with write flag using *_ro command.'

---@param call redis.Call
---@param args string[]
---@param last_key integer
---@param is_read_only boolean
---@return redis.Reply?
---@return redis.More?
local function call_function(call, args, last_key, is_read_only)
  local name = args[2]:lower()
  local library = functions.find(call, name)
  local number = library.numbers[name]
  local it = library.functions[number]
  local writes = it.flags[1] ~= 'no-writes'
  if is_read_only and writes then fail(WOULD_WRITE) end
  local reply, why, place = require('redis.sandbox').run(require('redis.library').callback(library, number), call, not writes,
    slice(args, 4, last_key), slice(args, last_key + 1, #args), true)
  if call.question then return put_off(call) end
  return reply or resp.error(('%s script: %s, on @%s.'):format(why, it.name, place))
end

--- Returns the reply of FCALL for what native.procedure() has returned.
---@param call redis.Call
---@param has_run boolean
---@return redis.Reply
local function conclude(call, has_run, ...)
  local result, reason = ...
  if not has_run then fail(WOULD_WRITE) end
  if result or reason == nil then
    local count = select('#', ...)
    if count > 1 then return convert.from_results({ ... }, count, call.resp) end
    return convert.from_result(count == 0 or result, call.resp)
  end
  local why = type(reason) == 'table' and json.encode(reason) or tostring(reason)
  if call.is_atomic then error('a procedure has refused: ' .. why, 0) end -- its writes cannot be undone alone
  native.undo()
  return resp.error('REFUSED ' .. why)
end

for name, is_read_only in pairs { fcall = false, fcall_ro = true } do
  local flags = (is_read_only and 'readonly ' or '') .. 'noscript stale no_mandatory_keys movablekeys'
  command(name, { arity = -3, flags = flags, keys = { count = 2 }, needs = needs_call }, function(call, args)
    local last_key = 3 + count_keys(args, 'ERR Bad number of keys provided')
    if not native.has_procedure(args[2]) then return call_function(call, args, last_key, is_read_only) end
    if not call.is_first then return nil end -- so that a refusal undoes no other command
    return (conclude(call, native.procedure(args[2], is_read_only, slice(args, 4, #args))))
  end)
end

--- The `redis.call` and `redis.pcall` of procedures.
---@param tx flotilla.Tx
---@param name 'call'|'pcall'
---@param is_read_only boolean
---@return any result
---@return string? error to raise
function script.call_from_procedure(tx, name, is_read_only, ...)
  local call = { tx = tx, resp = resp[2], session = {}, is_atomic = true, is_procedure = true, cannot_write = is_read_only }
  local result, why = convert.call(call, is_read_only, native.to_strings(...))
  if call.more then result, why = nil, 'ERR a procedure cannot publish: write to a stream instead' end
  if why and name == 'pcall' then return { err = why } end
  return result, why
end

return script
