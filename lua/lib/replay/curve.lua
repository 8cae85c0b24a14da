-- flotilla: lib/replay/curve.lua
--
-- How much of something, such as bytes or requests, lies before each key. That is known for some keys. Between two of
-- them it grows evenly, with keys read as numbers:
--
--   key   user0100   user0150   user0300
--   sum   0          (25)       100

---@class kv.Curve
---@field keys string[]  ascending. One that repeats has an amount of its own
---@field sums number[]  ascending
---@field known table<string, number>  the sum before each of the keys, which saves most searches
local curve = {}
curve.__index = curve

curve.END = ('\255'):rep(5) -- follows every key

local NAMESPACE_BYTES = 4
local STEPS_MIN = 2 ^ 30 -- between two keys
local ZERO, NINE = ('09'):byte(1, 2)

-- ---- Keys as numbers ----------------------------------------------------------------------------------------------

---@alias kv.Scale { prefix: string, [integer]: integer }  the base of each byte after the prefix: 10 or 256

---@param byte? integer
local function may_be_digit(byte) return not byte or byte >= ZERO and byte <= NINE end

---@param scale kv.Scale
---@param key string
---@return number
local function number_of(scale, key)
  local head, number = key:sub(1, #scale.prefix), 0
  local is_below, is_above = head < scale.prefix, head > scale.prefix -- once outside the scale, later bytes do not count
  for i, base in ipairs(scale) do
    local digit = (key:byte(#scale.prefix + i) or 0) - (base == 10 and ZERO or 0)
    if not is_below and not is_above then is_below, is_above = digit < 0, digit >= base end
    number = number * base + (is_below and 0 or is_above and base - 1 or digit)
  end
  return number
end

---@param scale kv.Scale
---@param number number
---@return string
local function key_of(scale, number)
  local bytes = {}
  for i = #scale, 1, -1 do
    bytes[i] = number % scale[i] + (scale[i] == 10 and ZERO or 0)
    number = math.floor(number / scale[i])
  end
  return scale.prefix .. string.char(unpack(bytes, 1, #scale))
end

--- Returns a scale for the keys between two, within one namespace, and the numbers of these two.
---@param low string
---@param high string
---@return kv.Scale, number, number
local function scale_of(low, high)
  if #low < NAMESPACE_BYTES then low = high < curve.END and high:sub(1, NAMESPACE_BYTES) or '\0\0\0\1' end
  local namespace, same, steps = low:sub(1, NAMESPACE_BYTES), NAMESPACE_BYTES, 1
  if high:sub(1, NAMESPACE_BYTES) ~= namespace then high = namespace .. curve.END end
  while same < #low and low:byte(same + 1) == high:byte(same + 1) do same = same + 1 end
  local scale = { prefix = low:sub(1, same) }
  while steps < STEPS_MIN do
    local at = same + #scale + 1
    scale[#scale + 1] = may_be_digit(low:byte(at)) and may_be_digit(high:byte(at)) and 10 or 256
    steps = steps * scale[#scale]
  end
  return scale, number_of(scale, low), number_of(scale, high)
end

--- Returns the key at this fraction of the way from one key to another.
---@param low string
---@param high string
---@param fraction number
---@return string
function curve.between(low, high, fraction)
  if low > high then return curve.between(high, low, 1 - fraction) end
  if low == high or fraction < 1e-6 then return low end
  if fraction > 1 - 1e-6 then return high end
  local scale, from, to = scale_of(low, high)
  local key = key_of(scale, math.floor(from + (to - from) * fraction))
  return key > low and key < high and key or low
end

-- ---- Curves -------------------------------------------------------------------------------------------------------

--- Returns how many items of an ascending list are less than `value`.
---@generic T
---@param list T[]
---@param value T
---@return integer
function curve.count_below(list, value)
  local low, high = 0, #list
  while low < high do
    local middle = (low + high + (low + high) % 2) / 2
    if list[middle] < value then low = middle else high = middle - 1 end
  end
  return low
end

--- Returns a curve that begins at a key.
---@param key string
---@return kv.Curve
function curve.from(key) return setmetatable({ keys = { key }, sums = { 0 }, known = { [key] = 0 } }, curve) end

--- Adds an amount between the last key and this one.
---@param amount number
---@param key string
function curve:extend(amount, key)
  local n = #self.keys
  self.keys[n + 1], self.sums[n + 1] = key > self.keys[n] and key or self.keys[n], self.sums[n] + amount
  if key > self.keys[n] then self.known[key] = self.sums[n + 1] end
end

---@param key string
---@return number
function curve:sum_before(key)
  if self.known[key] then return self.known[key] end
  local keys, sums = self.keys, self.sums
  local i = curve.count_below(keys, key)
  if i == 0 or i == #keys then return sums[math.max(i, 1)] end
  local scale, from, to = scale_of(keys[i], keys[i + 1])
  local fraction = to > from and (number_of(scale, key) - from) / (to - from) or 1
  return sums[i] + (sums[i + 1] - sums[i]) * math.min(fraction, 1)
end

--- The inverse of sum_before().
---@param sum number
---@return string
function curve:key_at(sum)
  local keys, sums = self.keys, self.sums
  local i = curve.count_below(sums, sum)
  if i == 0 or i == #keys then return keys[math.max(i, 1)] end
  return curve.between(keys[i], keys[i + 1], (sum - sums[i]) / (sums[i + 1] - sums[i]))
end

return curve
