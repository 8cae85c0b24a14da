-- The model of the commands for the bits of strings. Its fields are short enough for Lua's numbers.
-- luacheck: read globals bit
local model = require 'sim.redis.model'
local command = model.group 'string'

local BLOCK = 512 -- bytes. A large value has few different blocks, so each is worked out once
local floor = math.floor

---@param run sim.Run
---@param key string
---@return string
local function get(run, key) return (run:find(key, 'string') or { value = '' }).value end

---@param text string
---@param length number
---@return string
local function padded(text, length) return text .. ('\0'):rep(length - #text) end

---@param text string
---@param offset number
---@return integer
local function bit_at(text, offset) return floor((text:byte(floor(offset / 8) + 1) or 0) / 2 ^ (7 - offset % 8)) % 2 end

---@param text string
---@param offset number
---@param width number
---@return number
local function field_at(text, offset, width)
  local value = 0
  for at = offset, offset + width - 1 do value = value * 2 + bit_at(text, at) end
  return value
end

---@param text string long enough
---@param offset number
---@param width number
---@param value number
---@return string
local function with_field(text, offset, width, value)
  local first, bytes = floor(offset / 8), {}
  for at = first * 8, floor((offset + width + 7) / 8) * 8 - 1 do
    local i, is_inside = floor(at / 8) - first + 1, at >= offset and at < offset + width
    bytes[i] = (bytes[i] or 0) * 2 + (is_inside and floor(value / 2 ^ (offset + width - 1 - at)) % 2 or bit_at(text, at))
  end
  return text:sub(1, first) .. string.char(unpack(bytes)) .. text:sub(first + #bytes + 1)
end

--- Returns what `f` makes of each block of two texts of the same length.
---@param a string
---@param b string
---@param f fun(a: string, b: string): any
---@return any[]
local function by_blocks(a, b, f)
  local results, known = {}, {}
  for at = 1, #a, BLOCK do
    local x, y = a:sub(at, at + BLOCK - 1), b:sub(at, at + BLOCK - 1)
    known[x .. y] = known[x .. y] or f(x, y)
    results[#results + 1] = known[x .. y]
  end
  return results
end

command('GETBIT', '$string $bit', function(run, args) return bit_at(get(run, args[2]), args[3] + 0) end)

command('SETBIT', '$string $bit (0|1|1)', function(run, args)
  local entry, offset = run:edit(args[2], 'string', ''), args[3] + 0
  local old = bit_at(entry.value, offset)
  entry.value = with_field(padded(entry.value, floor(offset / 8) + 1), offset, 1, args[4] + 0)
  return old
end)

local SHORT_RANGE = '($count $count BYTE|(0|3|8|13) (2|7|8|12|21) BIT)'

--- Returns the offsets in a short range at which a text has this bit.
---@param text string
---@param bit number
---@param args string[] that end with the range
---@return integer[]
local function offsets_of(text, bit, args)
  local unit, found = args[#args] == 'BIT' and 1 or 8, {}
  for at = args[#args - 2] * unit, math.min((args[#args - 1] + 1) * unit, 8 * #text) - 1 do
    found[#found + 1] = bit_at(text, at) == bit and at or nil
  end
  return found
end

command('BITCOUNT', '$string [$offset -1|' .. SHORT_RANGE .. ']', function(run, args)
  if args[5] then return #offsets_of(get(run, args[2]), 1, args) end
  local text, sum = get(run, args[2]):sub((args[3] or 0) + 1), 0
  local function count(block)
    local ones = 0
    for at = 0, 8 * #block - 1 do ones = ones + bit_at(block, at) end
    return ones
  end
  for _, ones in ipairs(by_blocks(text, text, count)) do sum = sum + ones end
  return sum
end)

command('BITPOS', '$string (1 [$offset]|(0|1) ' .. SHORT_RANGE .. ')', function(run, args)
  local text = get(run, args[2])
  if args[6] then return offsets_of(text, args[3] + 0, args)[1] or args[3] == '0' and not run:find(args[2]) and 0 or -1 end
  local place = text:find('%Z', (args[4] or 0) + 1)
  if not place then return -1 end
  local offset = 8 * (place - 1)
  while bit_at(text, offset) == 0 do offset = offset + 1 end
  return offset
end)

local OPERATIONS = { AND = bit.band, OR = bit.bor, XOR = bit.bxor, NOT = function(x) return 255 - x end }

command('BITOP', { '(AND|OR|XOR) $key $string $string', 'NOT $key $string' }, function(run, args)
  local a, b = get(run, args[4]), get(run, args[5] or args[4])
  local length = math.max(#a, #b)
  local blocks = by_blocks(padded(a, length), padded(b, length), function(x, y)
    local bytes = {}
    for i = 1, #x do bytes[i] = OPERATIONS[args[2]](x:byte(i), y:byte(i)) end
    return string.char(unpack(bytes))
  end)
  run:put(args[3], length > 0 and { type = 'string', value = table.concat(blocks) } or nil)
  return length
end)

local TYPE = '(u1|u4|i3|i8|u16|i40)'

---@param run sim.Run
---@param args string[]
---@return any[]
local function bitfield(run, args)
  local replies, overflow, at = {}, 'WRAP', 3
  get(run, args[2])
  while args[at] do
    if args[at] == 'OVERFLOW' then overflow, at = args[at + 1], at + 2 end
    local action, width, offset = args[at], args[at + 1]:sub(2) + 0, args[at + 2] + 0
    local min = args[at + 1]:find '^i' and -2 ^ (width - 1) or 0
    local function wrapped(value) return (value - min) % 2 ^ width + min end
    local old = wrapped(field_at(get(run, args[2]), offset, width))
    replies[#replies + 1], at = old, at + 3
    if action ~= 'GET' then
      local entry, sum = run:edit(args[2], 'string', ''), args[at] + (action == 'INCRBY' and old or 0)
      local new = overflow == 'SAT' and math.min(math.max(sum, min), min + 2 ^ width - 1) or wrapped(sum)
      local has_failed = overflow == 'FAIL' and new ~= sum
      entry.value = with_field(padded(entry.value, floor((offset + width + 7) / 8)), offset, width, has_failed and old or new)
      replies[#replies], at = not has_failed and (action == 'SET' and old or new), at + 1
    end
  end
  return replies
end

local ACTION = ('(GET @ $bit|SET @ $bit $count|INCRBY @ $bit $integer)'):gsub('@', TYPE)

command('BITFIELD', '$string {[OVERFLOW (WRAP|SAT|FAIL)] ' .. ACTION .. '}', bitfield)
command('BITFIELD_RO', '$string {GET ' .. TYPE .. ' $bit}', bitfield)
