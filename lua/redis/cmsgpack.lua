-- flotilla: redis/cmsgpack.lua
-- The `cmsgpack` of scripts: MessagePack, with all numbers as doubles. The keys of a map are sorted.
local convert = require 'redis.convert'
local native = require 'redis.native'
local struct = require 'redis.struct'

local byte, char, sub, next, type = string.byte, string.char, string.sub, native.next, type
local floor, integer_bytes, read_integer = math.floor, struct.integer_bytes, struct.read_integer

local cmsgpack = {}

local DEPTH_MAX = 16 -- deeper tables become nil, so a table may contain itself

local function raise(message) error(native.place() .. message, 0) end

-- ---- Packing ----

local LIMITS = { [1] = 2 ^ 8, [2] = 2 ^ 16, [4] = 2 ^ 32 }

--- Writes `n` in the first of 1, 2, 4 and 8 bytes that it fits into, from `size` on. Their tags follow each other.
local function tagged(tag, size, n)
  while size < 8 and (n >= LIMITS[size] or n < -LIMITS[size] / 2) do tag, size = tag + 1, 2 * size end
  if size == 8 then return char(tag) .. integer_bytes(n, size) end
  local low, second = n % 256, floor(n / 256) % 256 -- the usual sizes make only one string, which is most of their cost
  if size == 4 then return char(tag, floor(n / 2 ^ 24) % 256, floor(n / 2 ^ 16) % 256, second, low) end
  return size == 2 and char(tag, second, low) or char(tag, low)
end

local function number_bytes(x)
  if x % 1 == 0 and x >= -2 ^ 63 and x < 2 ^ 63 then
    return x >= -32 and x < 128 and char(x % 256) or tagged(x > 0 and 0xcc or 0xd0, 1, x)
  end
  local short = struct.float_bytes(x, 4)
  return struct.read_float(short, 1, 4) == x and '\202' .. short or '\203' .. struct.float_bytes(x, 8)
end

--- Adds the parts of a value behind `parts[last]`, and returns the index of the last one.
local function pack(value, parts, last, depth)
  local kind = type(value)
  last = last + 1
  if kind == 'string' then
    parts[last], parts[last + 1] = #value < 32 and char(0xa0 + #value) or tagged(0xd9, 1, #value), value
    return last + 1
  elseif kind ~= 'table' or depth == DEPTH_MAX then
    parts[last] = kind == 'number' and number_bytes(value) or value == true and '\195' or value == false and '\194' or '\192'
    return last
  end
  local count, highest = 0, 0
  for key in next, value do
    count = count + 1
    highest = (type(key) ~= 'number' or key < 1 or key % 1 ~= 0) and math.huge or key > highest and key or highest
  end
  if highest == count then
    parts[last] = count < 16 and char(0x90 + count) or tagged(0xdc, 2, count)
    for i = 1, count do last = pack(value[i], parts, last, depth + 1) end
  else
    parts[last] = count < 16 and char(0x80 + count) or tagged(0xde, 2, count)
    for key, item in convert.pairs(value) do last = pack(item, parts, pack(key, parts, last, depth + 1), depth + 1) end
  end
  return last
end

function cmsgpack.pack(...)
  local values, parts, last = { ... }, {}, 0
  if select('#', ...) == 0 then raise 'MessagePack pack needs input.' end
  for i = 1, select('#', ...) do last = pack(values[i], parts, last, 0) end
  return table.concat(parts)
end

-- ---- Unpacking ----

-- For the tags from 0xc4 to 0xdf: what follows, and the bytes of that number or length.
local KINDS, SIZES = {}, {}
for _, family in ipairs {
  { 'string', 0xc4, 1, 2, 4 }, { 'float', 0xca, 4, 8 }, { 'unsigned', 0xcc, 1, 2, 4, 8 }, { 'signed', 0xd0, 1, 2, 4, 8 },
  { 'string', 0xd9, 1, 2, 4 }, { 'list', 0xdc, 2, 4 }, { 'map', 0xde, 2, 4 },
} do
  for i = 3, #family do KINDS[family[2] + i - 3], SIZES[family[2] + i - 3] = family[1], family[i] end
end

local MISSING = 'Missing bytes in input.'

--- Returns the value that begins at `at`, and the next place.
---@return any
---@return integer
local function read(text, at)
  local tag = byte(text, at) or raise(MISSING)
  local kind, n
  at = at + 1
  if tag < 0x80 then return tag, at end
  if tag >= 0xe0 then return tag - 256, at end
  if tag < 0xc0 then
    kind, n = tag >= 0xa0 and 'string' or tag >= 0x90 and 'list' or 'map', tag >= 0xa0 and tag - 0xa0 or tag % 16
  elseif tag == 0xc0 then
    return nil, at
  elseif tag == 0xc2 or tag == 0xc3 then
    return tag == 0xc3, at
  else
    local size = SIZES[tag]
    if not size then raise 'Bad data format in input.' end
    if at + size - 1 > #text then raise(MISSING) end
    kind = KINDS[tag]
    if kind == 'float' then return struct.read_float(text, at, size), at + size end
    n, at = read_integer(text, at, size, kind == 'signed'), at + size
    if kind == 'signed' or kind == 'unsigned' then return n, at end
  end
  if at + n - 1 > #text then raise(MISSING) end
  if kind == 'string' then return sub(text, at, at + n - 1), at + n end
  local items = {}
  for i = 1, n do
    local key = i ---@type any
    if kind == 'map' then key, at = read(text, at) end
    items[key], at = read(text, at)
  end
  return items, at
end

--- Returns the offset of the rest (-1: there is none), and up to `limit` values.
function cmsgpack.unpack_limit(text, limit, offset)
  if type(text) ~= 'string' then raise("bad argument #1 to 'unpack' (string expected, got " .. type(text) .. ')') end
  offset = offset or 0
  if offset < 0 or limit < 0 then raise(('Invalid request to unpack with offset of %d and limit of %d.'):format(offset, limit)) end
  if offset > #text then raise(('Start offset %d greater than input length %d.'):format(offset, #text)) end
  local values, count, at = {}, 0, offset + 1
  while at <= #text and count < limit do
    count = count + 1
    values[count], at = read(text, at)
  end
  return at > #text and -1 or at - 1, unpack(values, 1, count)
end

function cmsgpack.unpack_one(text, offset) return cmsgpack.unpack_limit(text, 1, offset) end

function cmsgpack.unpack(text) return select(2, cmsgpack.unpack_limit(text, math.huge)) end

return cmsgpack
