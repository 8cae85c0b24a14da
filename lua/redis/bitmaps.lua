-- flotilla: redis/bitmaps.lua
-- The commands for the bits of strings, except BITFIELD. They go through a string chunk by chunk: see chunks.lua.
local bits = require 'redis.bits'
local chunks = require 'redis.chunks'
local commands = require 'redis.commands'
local heads = require 'redis.heads'
local native = require 'redis.native'
local parse = require 'redis.parse'
local resp = require 'redis.resp'
local texts = require 'redis.texts'
local command = commands.group 'bitmap'

local fail, floor, max, min = resp.fail, math.floor, math.max, math.min

local CHUNK, CHUNK_BITS = chunks.CHUNK, 8 * chunks.CHUNK
local ATTEMPTS = 3

-- ---- Single bits ----

command('getbit', { arity = 3, flags = 'readonly fast' }, function(call, args)
  local offset = bits.offset(args[3])
  return resp.integer(bits.get(bits.open(call, args[2]), offset, 1))
end)

command('setbit', { arity = 4, flags = 'write denyoom' }, function(call, args)
  local offset = bits.offset(args[3])
  if args[4] ~= '0' and args[4] ~= '1' then fail 'ERR bit is not an integer or out of range' end
  local bitmap = bits.open(call, args[2])
  local old = bits.set(bitmap, offset, 1, args[4] == '1' and 1 or 0)
  bits.save(bitmap, offset)
  return resp.integer(old)
end)

-- ---- Ranges ----

---@param word? string
---@return integer bits
local function read_unit(word)
  word = word and word:lower() or 'byte'
  if word ~= 'byte' and word ~= 'bit' then fail(parse.SYNTAX) end
  return word == 'bit' and 1 or 8
end

---@param head redis.Head
---@param start integer
---@param stop integer
---@param unit integer
---@return integer first the offset of a bit
---@return integer last below `first` if the range is empty
local function bit_range(head, start, stop, unit)
  local length = texts.length(head) * 8 / unit
  local first, last = parse.range(start, max(stop, -length), length) -- an end before the beginning means the first unit
  return first * unit, (last + 1) * unit - 1
end

--- Gets the number of a chunk, the range's bits in it, the result so far, and a function that reads a chunk. Returns the
--- new result, and whether that is final.
---@alias redis.BitVisit fun(number: integer, from: integer, to: integer, result: integer, read: function): integer, boolean?

--- Replies with what `visit` makes of the chunks of a range. Those without a note may be too many to read in one call. Then
--- it takes several, which begin anew if the string changes.
---@param call redis.Call
---@param args string[]
---@param head redis.Head
---@param first integer
---@param last integer
---@param result integer
---@param visit redis.BitVisit
---@return redis.Reply?, redis.More?
local function scan(call, args, head, first, last, result, visit)
  if first > last then return resp.integer(result) end
  local resumed, next_number, attempt = call.resumed, floor(first / CHUNK_BITS), 1
  if resumed and resumed[1] == heads.token(call, head.row) then
    next_number, result, attempt = resumed[2] + 0, resumed[3] + 0, resumed[4] + 0
  elseif resumed then
    attempt = resumed[4] + 1
    if attempt > ATTEMPTS then fail 'TRYAGAIN the string is too large for one step, and keeps changing: pause the writes to it' end
  end
  local bytes_left = call.is_atomic and math.huge or native.read_bytes_max() / 2
  local function read(number)
    local chunk = texts.chunk(call, head, number)
    bytes_left = bytes_left - #chunk
    return chunk
  end
  for number = next_number, floor(last / CHUNK_BITS) do
    if bytes_left < 0 and not call.is_first then return nil end -- an earlier command may have written the key
    if bytes_left < 0 then
      return commands.resume(args, heads.token(call, head.row), tostring(number), tostring(result), tostring(attempt))
    end
    local start = number * CHUNK_BITS
    local is_final
    result, is_final = visit(number, max(first - start, 0), min(last - start, CHUNK_BITS - 1), result, read)
    if is_final then break end
  end
  return resp.integer(result)
end

command('bitcount', { arity = -2, flags = 'readonly' }, function(call, args)
  local head = heads.find(call, args[2], 'string')
  if not head then return resp.ZERO end
  if #args == 3 or #args > 5 then fail(parse.SYNTAX) end
  local start, stop = parse.integer(args[3] or '0'), parse.integer(args[4] or '-1')
  if start < 0 and start > stop then return resp.ZERO end
  local first, last = bit_range(head, start, stop, read_unit(args[5]))
  local is_to_end = last + 1 == 8 * texts.length(head)
  return scan(call, args, head, first, last, 0, function(number, from, to, count, read)
    local known = from == 0 and (is_to_end or to + 1 == CHUNK_BITS) and texts.ones(head, number)
    return count + (known or native.count_bits(read(number), from, to))
  end)
end)

command('bitpos', { arity = -3, flags = 'readonly' }, function(call, args)
  local wanted = parse.integer(args[3])
  if wanted ~= 0 and wanted ~= 1 then fail 'ERR The bit argument must be 1 or 0.' end
  local head = heads.find(call, args[2], 'string')
  if not head then return resp.integer(wanted == 1 and -1 or 0) end
  if #args > 6 then fail(parse.SYNTAX) end
  local start, unit = parse.integer(args[4] or '0'), read_unit(args[6])
  local first, last = bit_range(head, start, parse.integer(args[5] or '-1'), unit)
  local otherwise = wanted == 0 and not args[5] and first <= last and last + 1 or -1 -- zeros follow an open end
  return scan(call, args, head, first, last, otherwise, function(number, from, to, _, read)
    local may_have = texts.ones(head, number) ~= (wanted == 1 and 0 or CHUNK_BITS)
    local found = may_have and native.find_bit(read(number), from, to, wanted)
    if not found then return otherwise end
    return number * CHUNK_BITS + found, true
  end)
end)

-- ---- Whole strings ----

local OPERATIONS = { ['and'] = true, ['or'] = true, xor = true, ['not'] = true }

command('bitop', { arity = -4, flags = 'write denyoom', keys = { 2, -1, 1, written = 1 } }, function(call, args)
  local operation, sources, length = args[2]:lower(), {}, 0
  if not OPERATIONS[operation] then fail(parse.SYNTAX) end
  if operation == 'not' and #args > 4 then fail 'ERR BITOP NOT must be called with a single source key.' end
  for i, head in heads.each(call, args, 4, 1) do
    if head and head.type ~= 'string' then fail(heads.WRONG_TYPE) end
    sources[i], length = head, max(length, texts.length(head or nil))
  end
  if operation == 'not' then texts.check_fits(length) end -- the others keep zeros without rows
  local old, parts = heads.find(call, args[3]), {}
  if length == 0 then
    if old then heads.delete(call, old) end
    return resp.ZERO
  end
  for number = 0, floor((length - 1) / CHUNK) do
    local chunk = texts.chunk(call, sources[1] or nil, number)
    for i = 2, #sources do chunk = native.combine(operation, chunk, texts.chunk(call, sources[i] or nil, number)) end
    if operation == 'not' then chunk = native.combine('xor', chunk, ('\255'):rep(min(length - number * CHUNK, CHUNK))) end
    parts[number] = native.find_bit(chunk, 0, CHUNK_BITS - 1, 1) and chunk
  end
  return texts.store_chunks(call, args, args[3], old, parts, length, 0, resp.integer(length))
end)

return {}
