-- flotilla: redis/bitfield.lua
-- BITFIELD: integers of up to 64 bits, at any offset of a string.
--
-- A Lua number keeps 53 bits, and a sum may need 65. So an integer is two numbers here, `high` + `low`, where `high` is a
-- multiple of 2^32 or a bound of the field, and `low` has about 32 bits. Either may be negative.
-- luacheck: read globals i64
local bits = require 'redis.bits'
local parse = require 'redis.parse'
local resp = require 'redis.resp'
local command = require('redis.commands').group 'bitmap'

local fail, floor = resp.fail, math.floor

local HALF = 2 ^ 32
local ARGUMENTS = { get = 2, set = 3, incrby = 3, overflow = 1 }
local OVERFLOWS = { wrap = true, sat = true, fail = true }

---@class redis.Bitfield
---@field action string 'get', 'set' or 'incrby'
---@field overflow string 'wrap', 'sat' or 'fail'
---@field offset integer
---@field width integer
---@field min number its lowest value. The highest is 2^width - 1 above it
---@field operand? string

---@param text string such as i8 or u16
---@return integer width
---@return number min
local function read_type(text)
  local sign, width = text:sub(1, 1), parse.to_integer(text:sub(2)) or 0
  if width < 1 or width > (sign == 'i' and 64 or sign == 'u' and 63 or 0) then
    fail 'ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.'
  end
  return width, sign == 'i' and -2 ^ (width - 1) or 0
end

---@param args string[]
---@return redis.Bitfield[]
---@return integer? last the highest bit that they write
local function read_fields(args)
  local fields, overflow, last, i = {}, 'wrap', nil, 3
  while args[i] do
    local action = args[i]:lower()
    if not (ARGUMENTS[action] and args[i + ARGUMENTS[action]]) then fail(parse.SYNTAX) end
    if action == 'overflow' then
      overflow = args[i + 1]:lower()
      if not OVERFLOWS[overflow] then fail 'ERR Invalid OVERFLOW type specified' end
    else
      local width, min = read_type(args[i + 1])
      local field = { action = action, overflow = overflow, offset = bits.offset(args[i + 2], width), width = width, min = min }
      if action ~= 'get' then
        parse.integer(args[i + 3])
        field.operand, last = args[i + 3], math.max(last or 0, field.offset + width - 1)
      end
      fields[#fields + 1] = field
    end
    i = i + ARGUMENTS[action] + 1
  end
  return fields, last
end

---@param bitmap redis.Bitmap
---@param field redis.Bitfield
---@return number high
---@return number low
local function get(bitmap, field)
  local offset, width = field.offset, field.width
  local extra = width > 32 and width - 32 or 0
  local high, low = extra > 0 and bits.get(bitmap, offset, extra) * HALF or 0, bits.get(bitmap, offset + extra, width - extra)
  if field.min == 0 or high + field.min + low < 0 then return high, low end -- it has no sign bit
  if extra > 0 then return high - 2 ^ width, low end
  return 0, low - 2 ^ width
end

--- Stores the lowest bits of an integer, which is how it wraps around.
---@param bitmap redis.Bitmap
---@param field redis.Bitfield
---@param high number
---@param low number
local function set(bitmap, field, high, low)
  local extra, rest = field.width > 32 and field.width - 32 or 0, high % HALF + low
  if extra > 0 then bits.set(bitmap, field.offset, extra, floor(high / HALF) + floor(rest / HALF)) end
  bits.set(bitmap, field.offset + extra, field.width - extra, rest)
end

---@param high number
---@param low number
---@return redis.Reply
local function integer_reply(high, low)
  if high > -2 ^ 52 and high < 2 ^ 52 then return resp.integer(high + low) end
  return resp.long(tostring(i64(high / HALF) * HALF + low))
end

---@param bitmap redis.Bitmap
---@param field redis.Bitfield
---@return redis.Reply
local function apply(bitmap, field)
  local old_high, old_low = get(bitmap, field)
  if field.action == 'get' then return integer_reply(old_high, old_low) end
  local operand, min, beyond = i64(field.operand), field.min, field.min + 2 ^ field.width
  local high, low = tonumber(operand / HALF) * HALF, operand % HALF
  if field.action == 'incrby' then
    high, low = high + old_high, low + old_low
  elseif min == 0 and high + low < 0 then -- Redis reads the operand without a sign, too
    high = high + 2 ^ 64
  end
  local is_above, is_below = high - beyond + low >= 0, high - min + low < 0
  if (is_above or is_below) and field.overflow == 'fail' then return bitmap.call.resp.null end
  if is_above and field.overflow == 'sat' then high, low = beyond, -1 end
  if is_below and field.overflow == 'sat' then high, low = min, 0 end
  set(bitmap, field, high, low)
  if field.action == 'set' then return integer_reply(old_high, old_low) end
  return integer_reply(get(bitmap, field))
end

---@param may_write boolean
---@return redis.Run
local function bitfield(may_write)
  return function(call, args)
    local fields, last = read_fields(args)
    if last and not may_write then fail 'ERR BITFIELD_RO only supports the GET subcommand' end
    local bitmap, replies = bits.open(call, args[2]), {}
    for i, field in ipairs(fields) do replies[i] = apply(bitmap, field) end
    if last then bits.save(bitmap, last) end
    return resp.array(replies)
  end
end

command('bitfield', { arity = -2, flags = 'write denyoom' }, bitfield(true))
command('bitfield_ro', { arity = -2, flags = 'readonly fast' }, bitfield(false))

return {}
