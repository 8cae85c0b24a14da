-- flotilla: redis/library.lua
-- The code of a library of functions:
--
--   #!lua name=counters
--   local function bump(keys) return redis.call('INCR', keys[1]) end
--   redis.register_function('bump', bump)
--
-- Each FCALL runs the library from the top, and so gets new upvalues. There it sees nothing that could differ between two
-- runs (sandbox.load), so it registers the same functions each time.
local cmsgpack = require 'redis.cmsgpack'
local resp = require 'redis.resp'
local sandbox = require 'redis.sandbox'

local fail, type = resp.fail, type

local library = {}

---@class redis.Function
---@field name string
---@field description? string
---@field flags string[]

---@class redis.Library
---@field name string
---@field chunk function
---@field bytes integer of its code, and of the names and descriptions of its functions
---@field functions redis.Function[] in the order of their registration
---@field numbers table<string, integer> their indexes, by their names in lower case

local FUNCTION_NAME_MAX = 256 -- bytes; also of a library's name
local FLAGS = { 'no-writes', 'allow-oom', 'allow-stale', 'no-cluster', 'allow-cross-slot-keys' }
local FIELDS = { function_name = true, callback = true, description = true, flags = true }

---@param name string
---@return string? error
local function check_name(name)
  if #name > FUNCTION_NAME_MAX then return ('ERR the name of a library or function has at most %d bytes'):format(FUNCTION_NAME_MAX) end
  if name:find '^[%w_]+$' then return nil end
  return 'ERR Library names can only contain letters, numbers, or underscores(_) and must be at least one character long'
end

--- Reads the first line of a library.
---@param source string
---@return string name
function library.name(source)
  if source:sub(1, 2) ~= '#!' then fail 'ERR Missing library metadata' end
  local engine, options = (source:match '^[^\n]*\n' or fail 'ERR Invalid library metadata'):match '^#!(%S*)(.*)'
  local name
  for word in options:gmatch '%S+' do
    local option = word:gsub('(["\'])(.-)%1$', '%2')
    if option:find '["\']' then fail 'ERR Invalid library metadata' end
    if option:sub(1, 5):lower() ~= 'name=' then fail('ERR Invalid metadata value given: ' .. option:sub(1, 128)) end
    if name then fail 'ERR Invalid metadata value, name argument was given multiple times' end
    name = option:sub(6)
  end
  if not name then fail 'ERR Library name was not given' end
  local why = check_name(name)
  if why then fail(why) end
  if engine:lower() ~= 'lua' then fail(("ERR Engine '%s' not found"):format(engine:sub(1, 128))) end
  return name
end

-- ---- redis.register_function() ----

---@param message string
local function refuse(message) error { err = 'ERR ' .. message } end

---@param x any
---@return string?
local function text_of(x) return (type(x) == 'string' or type(x) == 'number') and x .. '' or nil end

---@param given any
---@return string[] in the order of FLAGS
local function read_flags(given)
  if type(given) ~= 'table' then refuse 'flags argument to redis.register_function must be a table representing function flags' end
  local is_given, flags = {}, {}
  for _, flag in ipairs(given) do is_given[(text_of(flag) or ''):lower()] = true end
  for _, flag in ipairs(FLAGS) do flags[#flags + 1], is_given[flag] = is_given[flag] and flag, nil end
  if next(is_given) then refuse 'unknown flag given' end
  return flags
end

---@param given any
---@return redis.Function
local function read_table(given)
  if type(given) ~= 'table' then
    refuse 'calling redis.register_function with a single argument is only applicable to Lua table (representing named arguments).'
  end
  if not pcall(pairs, given) then refuse 'named argument key given to redis.register_function is not a string' end
  for field in pairs(given) do
    if not FIELDS[field] then refuse 'unknown argument given to redis.register_function' end
  end
  for _, field in ipairs { 'function_name', 'description' } do
    if given[field] ~= nil and not text_of(given[field]) then
      refuse(field .. ' argument given to redis.register_function must be a string')
    end
  end
  if given.function_name == nil then refuse 'redis.register_function must get a function name argument' end
  if given.callback == nil then refuse 'redis.register_function must get a callback argument' end
  if type(given.callback) ~= 'function' then refuse 'callback argument given to redis.register_function must be a function' end
  return { name = given.function_name .. '', description = text_of(given.description), flags = read_flags(given.flags or {}) }
end

---@param ... any the arguments of redis.register_function()
---@return redis.Function
local function read_arguments(...)
  local name, callback = ...
  if select('#', ...) == 1 then return read_table(name) end
  if select('#', ...) ~= 2 then refuse 'wrong number of arguments to redis.register_function' end
  if not text_of(name) then refuse 'first argument to redis.register_function must be a string' end
  if type(callback) ~= 'function' then refuse 'second argument to redis.register_function must be a function' end
  return { name = name .. '', flags = {} }
end

--- Compiles a library, and runs it to see its functions.
---@param source string
---@return redis.Library
function library.open(source)
  local name, functions, numbers = library.name(source), {}, {}
  local chunk, why = sandbox.compile(source, '@user_function')
  if not chunk then fail('ERR Error compiling function: ' .. why) end
  ---@cast chunk -nil
  why = sandbox.load(chunk, function(...)
    local it = read_arguments(...)
    local problem = check_name(it.name) or numbers[it.name:lower()] and 'ERR Function already exists in the library'
    if problem then error { err = problem } end
    functions[#functions + 1], numbers[it.name:lower()] = it, #functions + 1
  end)
  if why then fail('ERR Error registering functions: ' .. why) end
  if not functions[1] then fail 'ERR No functions registered' end
  return { name = name, chunk = chunk, bytes = #source + #cmsgpack.pack(functions), functions = functions, numbers = numbers }
end

--- Runs a library again, and returns one of its functions.
---@param opened redis.Library
---@param number integer
---@return function
function library.callback(opened, number)
  local found
  local why = sandbox.load(opened.chunk, function(first, callback)
    number = number - 1
    if number == 0 then found = callback or first.callback end
  end)
  return why and error(why, 0) or found
end

return library
