-- The values that cross from C to Lua in the program: u64, JSON and times. And a `pairs` whose order repeats.

local ffi = require 'ffi'

local values = {}

-- ---- u64 ----

local U64, pool = {}, setmetatable({}, { __mode = 'v' })

--- As in the sandbox, equal numbers are the same object.
---@param x any  decimal text, a whole number, a uint64_t or a u64
---@return any
local function u64(x)
  if type(x) == 'table' then return x end
  local text = type(x) == 'string' and x or type(x) == 'number' and ('%.0f'):format(x) or tostring(x):sub(1, -4)
  local found = pool[text]
  if found then return found end
  local digits = assert(text:match '^0*(%d+)$', 'not a u64')
  found = pool[digits] or setmetatable({ digits = digits, padded = ('0'):rep(20 - #digits) .. digits }, U64)
  pool[text], pool[digits] = found, found
  return found
end
values.u64 = u64

ffi.cdef 'unsigned long long strtoull(const char *text, char **end, int base);'

local function raw(x) return ffi.C.strtoull(u64(x).digits, nil, 10) end

function U64.__tostring(a) return a.digits end
function U64.__concat(a, b) return tostring(a) .. tostring(b) end
function U64.__lt(a, b) return a.padded < b.padded end
function U64.__le(a, b) return a.padded <= b.padded end
function U64.__add(a, b) return u64(raw(a) + raw(b)) end
function U64.__sub(a, b) return assert(u64(a) >= u64(b), 'the difference is below 0') and u64(raw(a) - raw(b)) end
function U64.__mod(a, b) return (type(b) == 'number' and tonumber or u64)(raw(a) % raw(b)) end

---@param ms number
---@return any stamp  the first of this millisecond
function values.stamp_at(ms) return u64(ms * 65536ULL) end

---@param stamp any
---@return number
function values.ms_of(stamp) return tonumber(raw(stamp) / 65536) or 0 end

-- ---- Tables ----

local function is_before(a, b)
  if type(a) ~= type(b) then return type(a) < type(b) end
  return type(a) ~= 'table' and a < b
end

--- LuaJIT orders the keys of a table differently in each run. This sorts them.
---@generic K, V
---@param t table<K, V>
---@return fun(): K, V
function values.pairs(t)
  local keys, i = {}, 0
  for key in next, t do keys[#keys + 1] = key end
  table.sort(keys, is_before)
  return function()
    repeat i = i + 1 until keys[i] == nil or t[keys[i]] ~= nil
    return keys[i], t[keys[i]]
  end
end

---@generic T
---@param value T
---@return T
function values.copy(value)
  if type(value) ~= 'table' or getmetatable(value) == U64 then return value end
  local copy = {}
  for key, item in next, value do copy[key] = values.copy(item) end
  return copy
end

--- Returns a function that has its own copy of the tables that `f` uses, as in a forked process.
---@param f function
---@return function
function values.fork(f)
  local copies = {}
  local function copy(value)
    if type(value) ~= 'table' or getmetatable(value) == U64 or value.world then return value end -- with a world: a job
    if copies[value] then return copies[value] end
    copies[value] = {}
    for key, item in next, value do copies[value][copy(key)] = copy(item) end
    return setmetatable(copies[value], getmetatable(value))
  end
  local forked = setfenv(assert(loadstring(string.dump(f))), getfenv(f))
  for i = 1, debug.getinfo(f, 'u').nups do debug.setupvalue(forked, i, copy(select(2, debug.getupvalue(f, i)))) end
  return forked
end

--- Returns a copy as JSON would bring it: a large u64 is text there, and a small one a number.
---@param value any
---@return any
function values.through_json(value)
  if getmetatable(value) == U64 then return #value.digits > 15 and value.digits or tonumber(value.digits) end
  if type(value) ~= 'table' then return value end
  local copy = {}
  for key, item in next, value do copy[key] = values.through_json(item) end
  return copy
end

-- ---- JSON ----

local parsed = { ['{}'] = {}, ['[]'] = {} } -- only what to_json() has written is ever read

---@param value any
---@return string
local function encode(value)
  if type(value) == 'number' then return ('%.17g'):format(value) end
  if type(value) ~= 'table' then return type(value) == 'string' and ('%q'):format(value) or tostring(value) end
  local items = {}
  for key, item in values.pairs(value) do items[#items + 1] = (value[1] and '' or encode(key) .. ':') .. encode(item) end
  return (value[1] and '[%s]' or '{%s}'):format(table.concat(items, ','))
end

---@param value any
---@return string
function values.to_json(value)
  value = values.through_json(value)
  local text = encode(value)
  parsed[text] = value
  return text
end

---@param text string
---@return any  as in the program, the text itself if it is no JSON
function values.from_json(text) return values.copy(parsed[text]) or text end

--- Frees what the last run has written.
function values.forget_json() parsed = { ['{}'] = {}, ['[]'] = {} } end

-- ---- Times ----

---@param ms number
---@return string
function values.print_time(ms) return os.date('!%Y-%m-%dT%H:%M:%S', math.floor(ms / 1000)) .. ('.%03dZ'):format(ms % 1000) end

values.DAY_MS = 1767571200000 -- every run is on the day that begins here

---@param text string
---@return number? ms
function values.parse_time(text)
  local hour, minute, second = text:match '^2026%-01%-05T(%d%d):(%d%d):([%d.]+)Z$'
  return hour and values.DAY_MS + (hour * 60 + minute) * 60000 + math.floor(second * 1000 + 0.5)
end

return values
