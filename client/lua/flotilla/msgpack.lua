-- The arguments and results of procedures as MessagePack. Needs the FFI, but not libflotilla.
--
-- Integers beyond 2^53 are int64_t, or uint64_t if they need it. A table is a list if its keys are whole numbers from 1
-- on and it is not mostly holes; the others are maps.
local ffi = require 'ffi'

local DEPTH_MAX, HOLES_FREE, EXACT_MAX = 32, 8, 2 ^ 53
local NIL, FALSE, TRUE, FLOAT, DOUBLE, UINT, INT = 0xc0, 0xc2, 0xc3, 0xca, 0xcb, 0xcc, 0xd0
local char, little_endian = string.char, ffi.abi 'le'

local TYPES = { [FLOAT] = 'float', [DOUBLE] = 'double' } -- of the number after each tag
local LENGTH_OF = {}
for i, bits in ipairs { 8, 16, 32, 64 } do
  TYPES[UINT + i - 1], TYPES[INT + i - 1] = 'uint' .. bits .. '_t', 'int' .. bits .. '_t'
end
for tag, form in pairs { [0xc4] = { 'string', 0 }, [0xd9] = { 'string', 0 }, [0xdb] = { 'list', 1 }, [0xdd] = { 'map', 1 } } do
  for i = form[2], 2 do TYPES[tag + i], LENGTH_OF[tag + i] = TYPES[UINT + i], form[1] end
end
local BOXES = {} ---@type table<integer, any>
for tag, name in pairs(TYPES) do BOXES[tag] = ffi.new(name .. '[1]') end

--- Returns a tag with its number.
---@param tag integer
---@param number any
---@return string
local function head(tag, number)
  local box = BOXES[tag]
  box[0] = number
  local bytes = ffi.string(box, ffi.sizeof(box))
  return char(tag) .. (little_endian and bytes:reverse() or bytes)
end

--- Returns the head of a string, list or map, from its tag for a length of 16 bits.
---@param tag integer
---@param length integer
---@return string
local function sized(tag, length) return head(length < 2 ^ 16 and tag or tag + 1, length) end

---@param x number
---@return string
local function number_bytes(x)
  if x % 1 ~= 0 or math.abs(x) > EXACT_MAX then return head(DOUBLE, x) end
  if x >= -32 and x < 128 then return char(x % 256) end
  return head(math.abs(x) < 2 ^ 31 and INT + 2 or INT + 3, x)
end

--- Returns the length of a list; for a map nil, and its count.
---@param t table
---@return integer?, integer
local function measure(t)
  local count, last = 0, 0
  for key in pairs(t) do
    count = count + 1
    last = type(key) == 'number' and key >= 1 and key % 1 == 0 and math.max(last, key) or math.huge
  end
  return last <= 2 * count + HOLES_FREE and last or nil, count
end

---@param out string[]
---@param x any
---@param depth integer
local function put(out, x, depth)
  local kind = type(x)
  if kind == 'string' then
    out[#out + 1] = #x < 256 and char(0xc4, #x) or sized(0xc5, #x)
    out[#out + 1] = x
  elseif kind == 'number' then
    out[#out + 1] = number_bytes(x)
  elseif kind == 'nil' or kind == 'boolean' then
    out[#out + 1] = char(x == nil and NIL or x and TRUE or FALSE)
  elseif ffi.istype('int64_t', x) or ffi.istype('uint64_t', x) then
    out[#out + 1] = head(ffi.istype('int64_t', x) and INT + 3 or UINT + 3, x)
  elseif kind ~= 'table' then
    error(('a %s cannot be an argument: only nil, booleans, numbers, strings and tables of them'):format(kind), 0)
  elseif depth == DEPTH_MAX then
    error(('an argument contains itself, or has more than %d levels of tables'):format(DEPTH_MAX - 1), 0)
  else
    local length, count = measure(x)
    out[#out + 1] = length and sized(0xdc, length) or sized(0xde, count)
    for i = 1, length or 0 do put(out, x[i], depth + 1) end
    for key, value in pairs(length and {} or x) do
      put(out, key, depth + 1)
      put(out, value, depth + 1)
    end
  end
end

-- The compiler of Debian 12's LuaJIT sometimes ends a loop over pairs() early (LuaJIT's issue 827), which would drop fields.
if rawget(_G, 'jit') then
  jit.off(measure)
  jit.off(put)
end

--- Reads a scalar, or the head of a string, list or map. Returns the position after it, the value or length, and what has this length.
---@param s string
---@param at integer
---@return integer, any, string?
local function take_head(s, at)
  local tag = s:byte(at) or error('the MessagePack is cut off', 0)
  if tag < 0x80 or tag >= 0xe0 then return at + 1, tag < 0x80 and tag or tag - 256 end
  if tag < 0xa0 then return at + 1, tag % 16, tag < 0x90 and 'map' or 'list' end
  if tag < NIL then return at + 1, tag % 32, 'string' end
  if tag == NIL then return at + 1, nil end
  if tag == FALSE or tag == TRUE then return at + 1, tag == TRUE end
  local box = BOXES[tag] or error('the MessagePack has an unknown type', 0)
  local size = ffi.sizeof(box) --[[@as integer]]
  if at + size > #s then error('the MessagePack is cut off', 0) end
  local bytes = s:sub(at + 1, at + size)
  ffi.copy(box, little_endian and bytes:reverse() or bytes, size)
  local x = box[0]
  if type(x) == 'cdata' then
    if tag == UINT + 3 and x < 2ULL ^ 63 then x = ffi.cast('int64_t', x) end
    if ffi.istype('int64_t', x) and x >= -EXACT_MAX and x <= EXACT_MAX then x = tonumber(x) end
  end
  return at + 1 + size, x, LENGTH_OF[tag]
end

--- Reads a value. Returns the position after it, and for a list also its length.
---@param s string
---@param at integer
---@return integer, any, integer?
local function take(s, at)
  local x, kind
  at, x, kind = take_head(s, at)
  if not kind then return at, x end
  if at + x - 1 > #s then error('the MessagePack is cut off', 0) end
  if kind == 'string' then return at + x, s:sub(at, at + x - 1) end
  local t = {}
  for i = 1, x do
    local key = i
    if kind == 'map' then at, key = take(s, at) end
    at, t[key] = take(s, at)
  end
  return at, t, kind == 'list' and x or nil
end

local msgpack = {}

--- Returns the array of its arguments.
---@param ... any
---@return string
function msgpack.pack(...)
  local values, count = { ... }, select('#', ...)
  local out = { count < 16 and char(0x90 + count) or sized(0xdc, count) }
  for i = 1, count do put(out, values[i], 1) end
  return table.concat(out)
end

--- Returns the values of an array. Raises an error if it is malformed.
---@param s string
---@return any ...
function msgpack.unpack(s)
  local _, values, count = take(s, 1)
  if not count then error('the MessagePack is no array', 0) end
  return unpack(values, 1, count)
end

return msgpack
