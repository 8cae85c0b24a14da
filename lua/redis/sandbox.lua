-- flotilla: redis/sandbox.lua
-- What a script or a function sees: Lua 5.1 with the libraries of Redis.
--
-- 1. A script reaches no table that outlives it. Globals and libraries are userdata, which even rawset() cannot change.
--    type(), pairs(), ipairs(), next() and rawget() show them as tables.
-- 2. All that it can set (KEYS, ARGV, the options of cjson, the seed) is set anew by sandbox.run().
-- 3. Its only way to keys is commands.execute(), which checks the rights of its connection.
-- luacheck: read globals log bit
local cjson = require 'redis.cjson'
local commands = require 'redis.commands'
local convert = require 'redis.convert'
local dialect = require 'redis.dialect'
local native = require 'redis.native'
local resp = require 'redis.resp'
local rights = require 'redis.rights'

local error, ipairs, pcall, rawget, select, tostring, type = error, ipairs, pcall, rawget, select, tostring, type
local to_strings = native.to_strings

local sandbox = {}

---@class redis.Running
---@field call redis.Call
---@field is_read_only boolean
---@field register? function while a library is loaded, which has no `call`
---@field random? integer after math.randomseed()
---@field names? table<any, string> what tostring() has called tables and functions
---@field named? integer how many
---@field place? string of the last redis.call() that has raised an error
local running

local function raise(message) error(native.place() .. message, 0) end
local function refuse_change() raise 'Attempt to modify a readonly table' end

local LOCKED = native.userdata { __index = {}, __newindex = refuse_change, __metatable = false }

---@type table<any, table> the fields of each sealed object. No script may get one of these tables
local FIELDS = { [LOCKED] = {} }

local function zero() return 0 end

---@param fields table
---@param base? table has the fields that the first table lacks
---@return userdata
local function seal(fields, base)
  for name, value in pairs(base or {}) do fields[name] = fields[name] or value end
  local sealed = native.userdata { __index = fields, __newindex = refuse_change, __len = zero, __metatable = LOCKED }
  FIELDS[sealed] = fields
  return sealed
end

local function next_field(t, key)
  if FIELDS[t] then return next(FIELDS[t], key) end
  return native.next(t, key)
end

local function all_fields(t)
  if FIELDS[t] then return next_field, t end
  return convert.pairs(t)
end

-- ---- redis ----

local function raise_reply(message)
  running.place = native.place()
  error { err = message }
end

local redis = {
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
  REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3,
  REDIS_VERSION = '7.0.15', REDIS_VERSION_NUM = 0x07000f,
}

function redis.call(...)
  local result, why = convert.call(running.call, running.is_read_only, to_strings(...))
  if why then raise_reply(why) end
  return result
end

function redis.pcall(...)
  local result, why = convert.call(running.call, running.is_read_only, to_strings(...))
  if why then return { err = why } end
  return result
end

function redis.acl_check_cmd(...)
  local args, granted = to_strings(...), running.call.session.rights
  local command = convert.command(args)
  if not (args and command) then return raise_reply 'ERR Invalid command passed to redis.acl_check_cmd()' end
  return not granted or not rights.refusal(granted, command, commands.keys_of(command, args))
end

function redis.status_reply(text)
  return type(text) == 'string' and { ok = text } or { err = 'ERR wrong number or type of arguments' }
end

function redis.error_reply(text)
  if type(text) ~= 'string' then return { err = 'ERR wrong number or type of arguments' } end
  text = text:gsub('^%-', '')
  return { err = text:find(' ', 1, true) and text or 'ERR ' .. text }
end

function redis.sha1hex(...)
  if select('#', ...) ~= 1 then raise_reply 'ERR wrong number of arguments' end
  return native.sha1((type(...) == 'string' or type(...) == 'number') and ... or '')
end

function redis.setresp(version)
  if version ~= 2 and version ~= 3 then raise_reply 'ERR RESP version must be 2 or 3.' end
  running.call.resp = version == 3 and resp[3] or resp[2]
end

function redis.log(level, ...)
  if select('#', ...) == 0 then raise_reply 'ERR redis.log() requires two arguments or more.' end
  if type(level) ~= 'number' or level < 0 or level > redis.LOG_WARNING then raise_reply 'ERR Invalid debug level.' end
  if level >= redis.LOG_NOTICE and not running.register then log(...) end
end

-- Replicas always get the effects of a script, and all of them.
function redis.replicate_commands() return true end

function redis.set_repl(flags)
  if flags ~= redis.REPL_ALL then raise_reply 'ERR Invalid replication flags: all writes are replicated, so use REPL_ALL' end
end

-- ---- Lua 5.1, where the libraries of procedures differ ----

local tables = { getn = function(t) return #t end }

function tables.insert(t, ...)
  if type(t) == 'userdata' then refuse_change() end
  local at, value = ...
  if select('#', ...) == 2 and type(at) == 'number' and at > #t then
    rawset(t, at, value)
  else
    table.insert(t, ...)
  end
end

function tables.remove(t, at)
  at = at or #t
  if at >= 1 and at <= #t then return table.remove(t, at) end
end

function tables.maxn(t)
  local highest = 0
  for key in native.next, t do highest = type(key) == 'number' and key > highest and key or highest end
  return highest
end

local function for_each(iterate)
  return function(t, visit)
    for key, value in iterate(t) do
      local result = visit(key, value)
      if result ~= nil then return result end
    end
  end
end
tables.foreach, tables.foreachi = for_each(all_fields), for_each(ipairs)

local maths = { mod = math.fmod }

-- After a seed, a script draws the same numbers as in Redis: those of POSIX's srand48() and lrand48().
function maths.randomseed(seed)
  local number = tonumber(seed) or raise(("bad argument #1 to 'randomseed' (number expected, got %s)"):format(type(seed)))
  ---@cast number number
  running.random = (math.abs(number) < 2 ^ 63 and math.modf(number) % 2 ^ 32 or 0) * 2 ^ 16 + 0x330E
end

--- Multiplies the state by 0x5DEECE66D in halves of 24 bits, whose products are exact.
---@return number from 0 to below 1
local function draw_seeded()
  local high, low = math.floor(running.random / 2 ^ 24), running.random % 2 ^ 24
  running.random = ((high * 0xECE66D + low * 0x5DE) % 2 ^ 24 * 2 ^ 24 + low * 0xECE66D + 11) % 2 ^ 48
  return math.floor(running.random / 2 ^ 17) / (2 ^ 31 - 1) % 1
end

function maths.random(low, high)
  local x = running.random and draw_seeded() or math.random()
  if not low then return x end
  if not high then low, high = 1, low end
  low, high = math.modf(low), math.modf(high)
  if low > high then raise "bad argument to 'random' (interval is empty)" end
  return low + math.floor(x * (high - low + 1))
end

local function type_of(x) return FIELDS[x] and 'table' or type(x) end

local HAS_ADDRESS = { table = true, ['function'] = true, thread = true, userdata = true }

--- tostring(). Addresses would differ between two runs, so a script's objects are numbered instead.
local function text_of(x)
  if x == cjson.library.null then return 'userdata: (nil)' end
  local text = tostring(x)
  if not HAS_ADDRESS[text] or text ~= type(x) then return text end
  local names = running.names or setmetatable({}, { __mode = 'k' })
  if not names[x] then
    running.names, running.named = names, (running.named or 0) + 1
    names[x] = ('%s: 0x%012x'):format(type_of(x), running.named)
  end
  return names[x]
end

local function load_string(source)
  local chunk, why = sandbox.compile(source, '@user_script')
  if not chunk then return nil, why end
  return chunk
end

local function unless_sealed(change)
  return function(t, ...)
    if type(t) == 'userdata' then refuse_change() end
    return change(t, ...)
  end
end

--- pcall() gives the error of redis.call() as text.
local function with_text(ok, ...)
  if ok or type((...)) ~= 'table' or type(rawget((...), 'err')) ~= 'string' then return ok, ... end
  return false, rawget((...), 'err')
end

local globals = {
  _VERSION = 'Lua 5.1',
  __arg = dialect.arg,
  assert = assert, error = error, getmetatable = getmetatable, rawequal = rawequal, select = select, tonumber = tonumber,
  unpack = unpack, xpcall = xpcall,
  type = type_of,
  tostring = text_of,
  next = next_field,
  pairs = all_fields,
  ipairs = function(t) return ipairs(FIELDS[t] and {} or t) end,
  rawget = function(t, key) return rawget(FIELDS[t] or t, key) end,
  pcall = function(...) return with_text(pcall(...)) end,
  rawset = unless_sealed(rawset),
  setmetatable = unless_sealed(setmetatable),
  loadstring = load_string,
  bit = seal(bit),
  coroutine = seal(coroutine),
  math = seal(maths, math),
  string = seal({ gfind = string.gmatch }, string),
  table = seal(tables, table),
  redis = seal(redis),
  cjson = seal(cjson.library),
  cmsgpack = seal(require 'redis.cmsgpack'),
  struct = seal(require 'redis.struct'),
}
globals._G = seal(globals)
local STRICT = {
  __index = function(_, name) raise(("Script attempted to access nonexistent global variable '%s'"):format(tostring(name))) end,
}
setmetatable(globals, STRICT)

-- The globals at the top of a library.
---@type table<string, any>
local loading = { log = redis.log }
for name, value in pairs(redis) do loading[name] = (name:find '^LOG_' or name:find '^REDIS_') and value or loading[name] end

function loading.register_function(...)
  if not running.register then raise_reply 'ERR redis.register_function can only be called on FUNCTION LOAD command' end
  running.register(...)
end
loading = setmetatable({ redis = seal(setmetatable(loading, STRICT)), __arg = dialect.arg }, STRICT)

-- It must be a table, but no script can get hold of it. Each run chooses its __index.
local ACCESS = { __index = globals, __newindex = refuse_change }
local ENVIRONMENT = setmetatable({}, ACCESS)

-- ---- Running ----

---@param source string
---@param name string
---@return function?
---@return string? error
function sandbox.compile(source, name) return native.compile(dialect.translate(source), name, ENVIRONMENT) end

---@param problem any what a script has raised
---@param chunk string the name of its source
---@return string message
---@return string place
local function describe(problem, chunk)
  local line = '^' .. chunk .. ':%d+'
  if type(problem) == 'table' then
    local message = rawget(problem, 'err')
    return type(message) == 'string' and message or 'ERR unknown error', (running.place or ''):match(line) or chunk
  end
  local text = tostring(problem)
  return 'ERR ' .. text, text:match(line) or chunk
end

--- Runs the top of a library.
---@param chunk function
---@param register function stands for redis.register_function()
---@return string? error
function sandbox.load(chunk, register)
  local without_call = { register = register }
  running, ACCESS.__index = without_call, loading
  local ok, problem = pcall(chunk)
  return not ok and describe(problem, 'user_function') or nil
end

---@param script function
---@param call redis.Call
---@param is_read_only boolean
---@param keys string[]
---@param argv string[]
---@param is_function? boolean it gets these as arguments, and not as globals
---@return redis.Reply? reply nil: it has raised an error
---@return string? message
---@return string? place
function sandbox.run(script, call, is_read_only, keys, argv, is_function)
  local client, was_atomic = call.resp, call.is_atomic
  running, ACCESS.__index = { call = call, is_read_only = is_read_only }, globals
  call.resp, call.is_atomic, call.is_script = resp[2], true, true
  cjson.reset()
  local ok, result
  if is_function then
    globals.KEYS, globals.ARGV = nil, nil
    ok, result = pcall(script, keys, argv)
  else
    globals.KEYS, globals.ARGV = keys, argv
    ok, result = pcall(script)
  end
  local has_booleans = call.resp.version == 3
  call.resp, call.is_atomic, call.is_script = client, was_atomic, nil
  globals.KEYS, globals.ARGV, running.names = false, false, nil
  if not ok then return nil, describe(result, is_function and 'user_function' or 'user_script') end
  return convert.from_script(result, client, has_booleans, 0)
end

return sandbox
