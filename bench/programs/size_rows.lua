-- The rows of bench/size.sh. A row follows from its number, so a reader can check it.
--
--   key     16 hexadecimal digits: a hash of the number, which scatters the rows, and the number
--   value   pseudo-random bytes, which fill the row up to $ROW_BYTES. Rows below $REWRITTEN have their second value
local bit = require 'bit'
local ffi = require 'ffi'

local KEY_BYTES = 16
local value_bytes = assert(tonumber(os.getenv 'ROW_BYTES'), 'set ROW_BYTES') - KEY_BYTES
local rewritten = tonumber(os.getenv 'REWRITTEN') or 0
local word_count = math.ceil(value_bytes / 8)
local words = ffi.new('uint64_t[?]', word_count)

local rows = { per_batch = math.min(2000, math.ceil(2 ^ 21 / value_bytes)) }

---@param number integer
---@return integer hash  of 64 bits
local function hash(number)
  local x = (number + 1ULL) * 0x9e3779b97f4a7c15ULL
  x = bit.bxor(x, bit.rshift(x, 30)) * 0xbf58476d1ce4e5b9ULL
  return bit.bxor(x, bit.rshift(x, 27))
end

---@param number integer
---@return string
function rows.key(number) return bit.tohex(hash(number), 8) .. bit.tohex(number, 8) end

---@param key string
---@return integer
function rows.number(key) return tonumber(key:sub(9), 16) end

---@param number integer
---@return string
function rows.value(number)
  local first = (2 * number + (number < rewritten and 1 or 0)) * word_count
  for i = 0, word_count - 1 do words[i] = hash(first + i) end
  return ffi.string(words, value_bytes)
end

return rows
