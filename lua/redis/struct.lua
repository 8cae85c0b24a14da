-- flotilla: redis/struct.lua
-- The `struct` of scripts.
local native = require 'redis.native'

local byte, char, sub = string.byte, string.char, string.sub
local floor, frexp, huge, ldexp = math.floor, math.frexp, math.huge, math.ldexp

local struct = {}

local function raise(message) error(native.place() .. message, 0) end

-- ---- Numbers, with the highest byte first ----

---@param n integer negative ones become their two's complement
---@param size integer
---@return string
local function integer_bytes(n, size)
  local text = ''
  for _ = 1, size do text, n = char(n % 256) .. text, floor(n / 256) end
  return text
end

---@param text string
---@param at integer
---@param size integer
---@param is_signed? boolean
---@return integer
local function read_integer(text, at, size, is_signed)
  local n = byte(text, at)
  if is_signed and n >= 128 then n = n - 256 end
  for i = at + 1, at + size - 1 do n = n * 256 + byte(text, i) end
  return n
end

-- IEEE 754, by size. The first two bytes have the sign, the exponent, and the first `spare` values of the fraction.
local FLOATS = { [4] = { bits = 23, bias = 127, spare = 128 }, [8] = { bits = 52, bias = 1023, spare = 16 } }

---@param x number
---@param size 4|8
---@return string
local function float_bytes(x, size)
  local format = FLOATS[size]
  local one, top = 2 ^ format.bits, 2 * format.bias + 1
  local sign, exponent, fraction = (x < 0 or 1 / x < 0) and 0x8000 or 0, top, x ~= x and one / 2 or 0
  x = math.abs(x)
  if x < huge then
    exponent = x == 0 and 1 or math.max(select(2, frexp(x)) - 1 + format.bias, 1)
    local exact = ldexp(x, format.bits + format.bias - exponent)
    local rounded = floor(exact)
    if exact - rounded > 0.5 or exact - rounded == 0.5 and rounded % 2 == 1 then rounded = rounded + 1 end
    exponent, fraction = exponent - 1 + floor(rounded / one), rounded % one
    if exponent >= top then exponent, fraction = top, 0 end
  end
  local rest = one / format.spare
  return integer_bytes(sign + exponent * format.spare + floor(fraction / rest), 2) .. integer_bytes(fraction % rest, size - 2)
end

---@param text string
---@param at integer
---@param size 4|8
---@return number
local function read_float(text, at, size)
  local format, first = FLOATS[size], read_integer(text, at, 2)
  local one, exponent = 2 ^ format.bits, floor(first % 0x8000 / format.spare)
  local fraction = first % format.spare * one / format.spare + read_integer(text, at + 2, size - 2)
  local x
  if exponent == 2 * format.bias + 1 then
    x = fraction == 0 and huge or 0 / 0
  else
    x = ldexp(exponent == 0 and 2 * fraction or one + fraction, exponent - format.bias - format.bits)
  end
  return first >= 0x8000 and -x or x
end

-- ---- The library ----

local SIZES = { b = 1, B = 1, h = 2, H = 2, l = 8, L = 8, T = 8, i = 4, I = 4, f = 4, d = 8, x = 1, c = 1, s = 0 }

--- Calls `visit` for each item of a format. `visit` gets the offset after the padding, and returns the next one.
---@param format string
---@param offset integer
---@param visit fun(letter: string, size: integer, offset: integer, is_little: boolean): integer
---@return integer offset
local function walk(format, offset, visit)
  local is_little, alignment = true, 1
  for letter, digits in string.gmatch(format, '(%S)(%d*)') do
    local size = tonumber(digits) or SIZES[letter]
    if letter == '<' or letter == '>' or letter == '=' then
      is_little = letter ~= '>'
    elseif letter == '!' then
      alignment = size or 8
      if frexp(alignment) ~= 0.5 then raise(('alignment %d is not a power of 2'):format(alignment)) end
    elseif not SIZES[letter] or digits ~= '' and not letter:find '[iIc]' then
      raise(("invalid format option '%s'"):format(letter .. digits))
    elseif letter:find '[iI]' and (size < 1 or size > 32) then
      raise(('integral size %s is not from 1 to 32'):format(digits))
    else
      local padding = (letter == 'c' or letter == 's') and 0 or -offset % math.min(size, alignment)
      offset = visit(letter, size, offset + padding, is_little)
    end
  end
  return offset
end

function struct.pack(format, ...)
  local values, count, parts, length = { ... }, 0, {}, 0
  walk(format, 0, function(letter, size, offset, is_little)
    count = count + (letter == 'x' and 0 or 1)
    local value, text = values[count], '\0'
    if letter == 'c' or letter == 's' then
      if type(value) ~= 'string' and type(value) ~= 'number' then
        raise(("bad argument #%d to 'pack' (string expected)"):format(count + 1))
      end
      text = letter == 's' and value .. '\0' or size == 0 and value .. '' or sub(value, 1, size)
      if #text < size then raise(("bad argument #%d to 'pack' (string too short)"):format(count + 1)) end
    elseif letter ~= 'x' then
      if not tonumber(value) then raise(("bad argument #%d to 'pack' (number expected)"):format(count + 1)) end
      value = value + 0
      text = (letter == 'f' or letter == 'd') and float_bytes(value, size) or integer_bytes(math.modf(value), size)
      text = is_little and text:reverse() or text
    end
    parts[#parts + 1], length = ('\0'):rep(offset - length) .. text, offset + #text
    return length
  end)
  return table.concat(parts)
end

function struct.unpack(format, data, at)
  local values = {}
  if (at or 1) < 1 then raise "bad argument #3 to 'unpack' (offset must be 1 or greater)" end
  local after = walk(format, (at or 1) - 1, function(letter, size, offset, is_little)
    if letter == 's' then
      size = (string.find(data, '\0', offset + 1, true) or raise 'unfinished string in data') - offset
    elseif letter == 'c' and size == 0 then
      size = type(values[#values]) == 'number' and table.remove(values) or raise "format 'c0' needs a previous size"
    end
    if size < 0 or offset + size > #data then raise "bad argument #2 to 'unpack' (data string too short)" end
    local text = sub(data, offset + 1, offset + size)
    if letter == 's' or letter == 'c' then
      values[#values + 1] = letter == 's' and sub(text, 1, -2) or text
    elseif letter ~= 'x' then
      text = is_little and text:reverse() or text
      values[#values + 1] = (letter == 'f' or letter == 'd') and read_float(text, 1, size)
        or read_integer(text, 1, size, letter == letter:lower())
    end
    return offset + size
  end)
  values[#values + 1] = after + 1
  return unpack(values)
end

function struct.size(format)
  return walk(format, 0, function(letter, size, offset)
    if size == 0 then raise(("option '%s' has no fixed size"):format(letter == 's' and 's' or 'c0')) end
    return offset + size
  end)
end

return struct
