-- flotilla: redis/hyperloglog.lua
-- HyperLogLog: estimates how many different elements were added. It is a string with Redis's bytes, so GET and SET move it
-- between the two.
--
--   HYLL   0: dense, 1: sparse   3 zeros   8 bytes: a cached count   the registers (runtime/script/app/hyperloglog.h)
--
-- Redis's PFCOUNT writes the cached count. Here that would make a read wait for the disks. So it is never used, and always
-- written as outdated.
local chunks = require 'redis.chunks'
local heads = require 'redis.heads'
local native = require 'redis.native'
local resp = require 'redis.resp'
local texts = require 'redis.texts'
local command = require('redis.commands').group 'hyperloglog'

local REGISTERS, VALUE_MAX = 16384, 51
local HEADER_BYTES, DENSE_BYTES = 16, REGISTERS * 6 / 8
local SPARSE_WRITTEN, SPARSE_MAX = 3000 - HEADER_BYTES, 2 * REGISTERS -- bytes: Redis's default; the longest valid one
local DENSE, SPARSE = 'HYLL\0', 'HYLL\1'
local OUTDATED = '\0\0\0\0\0\0\0\0\0\0\128'
local EMPTY = ('\0'):rep(REGISTERS)
local DAMAGED = 'INVALIDOBJ Corrupted HLL object detected'

-- ---- Registers ----

---@param call redis.Call
---@param head? redis.Head|false
---@return string registers a byte for each
---@return boolean is_dense
local function read(call, head)
  if not head then return EMPTY, false end
  if head.type ~= 'string' then resp.fail(heads.WRONG_TYPE) end
  local text, bytes = texts.chunk(call, head, 0), texts.length(head) - HEADER_BYTES
  local kind = text:sub(1, #DENSE)
  if not (kind == DENSE and bytes == DENSE_BYTES or kind == SPARSE and bytes >= 0) then
    resp.fail 'WRONGTYPE Key is not a valid HyperLogLog string value.'
  end
  local registers = bytes <= SPARSE_MAX and native.hll_decode(chunks.padded(text:sub(HEADER_BYTES + 1), bytes), kind == DENSE)
  return registers or resp.fail(DAMAGED) --[[@as string]], kind == DENSE
end

--- Returns the registers of all keys together.
---@param call redis.Call
---@param args string[]
---@return string registers
---@return boolean is_dense one of them is
local function read_union(call, args)
  local union, has_dense = nil, false
  for _, head in heads.each(call, args, 2, 1) do
    if head then
      local registers, is_dense = read(call, head)
      union, has_dense = union and native.combine('max', union, registers) or registers, has_dense or is_dense
    end
  end
  return union or EMPTY, has_dense
end

--- The key keeps its expiry.
---@param call redis.Call
---@param key string
---@param old? redis.Head
---@param registers string
---@param is_dense boolean if not, it becomes so only beyond SPARSE_WRITTEN
local function write(call, key, old, registers, is_dense)
  local encoded = native.hll_encode(registers, is_dense and 0 or SPARSE_WRITTEN)
  texts.put(call, key, old, (#encoded == DENSE_BYTES and DENSE or SPARSE) .. OUTDATED .. encoded, heads.expiry(call, old))
end

-- ---- The estimate ----
-- It is that of Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog sketches" (arXiv:1702.01284). The two
-- series correct for the registers that are still zero, and for those that can grow no more.

---@param x number the share of those that are zero
---@return number
local function sigma(x)
  if x == 1 then return math.huge end
  local sum, weight = x, 1
  repeat
    local before = sum
    x = x * x
    sum, weight = sum + x * weight, weight * 2
  until sum == before
  return sum
end

---@param x number the share of those that can grow
---@return number
local function tau(x)
  if x == 0 or x == 1 then return 0 end
  local sum, weight = 1 - x, 1
  repeat
    local before = sum
    x, weight = math.sqrt(x), weight / 2
    sum = sum - (1 - x) ^ 2 * weight
  until sum == before
  return sum / 3
end

---@param registers string
---@return integer
local function estimate(registers)
  local counts = native.hll_histogram(registers)
  local sum = REGISTERS * tau(1 - counts[VALUE_MAX] / REGISTERS)
  for value = VALUE_MAX - 1, 1, -1 do sum = (sum + counts[value]) / 2 end
  local count = 0.5 / math.log(2) * REGISTERS * REGISTERS / (sum + REGISTERS * sigma(counts[0] / REGISTERS))
  if count >= 2 ^ 63 then resp.fail(DAMAGED) end
  return math.floor(count) + (count % 1 >= 0.5 and 1 or 0)
end

-- ---- Commands ----

command('pfadd', { arity = -2, flags = 'write denyoom fast' }, function(call, args)
  local head = heads.find(call, args[2])
  local old, is_dense = read(call, head)
  local registers = native.hll_add(old, args, 3)
  if head and registers == old then return resp.ZERO end
  write(call, args[2], head, registers, is_dense)
  return resp.ONE
end)

command('pfcount', { arity = -2, flags = 'readonly', keys = { 1, -1, 1 } }, function(call, args)
  return resp.integer(estimate((read_union(call, args))))
end)

command('pfmerge', { arity = -2, flags = 'write denyoom', keys = { 1, -1, 1, written = 1 } }, function(call, args)
  write(call, args[2], heads.find(call, args[2]), read_union(call, args))
  return resp.OK
end)

return {}
