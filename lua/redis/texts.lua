-- flotilla: redis/texts.lua
-- How the value of a string is kept. There are three forms:
--
--   plain    the head's row has the value as it is, and the expiry. Nearly all strings have this form
--   inline   a head with the value as its `extra`: if the value begins like a head, or expires after many years
--   chunks   a head whose `count` is the length, and a row for each 256 KiB. What a row lacks, or a missing row, is zeros
local heads = require 'redis.heads'
local stage = require 'redis.stage'

local MARK, byte, floor, format, sub = heads.MARK, string.byte, math.floor, string.format, string.sub

local CHUNK = 256 * 1024
local WHOLE_MAX = 2 * CHUNK -- a longer value has chunks

local texts = { WHOLE_MAX = WHOLE_MAX }

---@param number integer
---@return string
local function suffix(number) return format('%04x', number) end

---@param text string
---@param length integer
---@return string
local function padded(text, length) return #text < length and text .. ('\0'):rep(length - #text) or text end

---@param text string
---@param offset integer
---@param part string
---@return string
local function overwritten(text, offset, part)
  return sub(padded(text, offset), 1, offset) .. part .. sub(text, offset + #part + 1)
end

---@param head? redis.Head
---@return integer
function texts.length(head)
  if not head then return 0 end
  return head.value and #head.value or head.count > 0 and head.count or #head.extra
end

--- Returns the bytes from one offset to another, which are both inside the value.
---@param call redis.Call
---@param head redis.Head
---@param first integer
---@param last integer
---@return string
function texts.slice(call, head, first, last)
  if head.value or head.count == 0 then return sub(head.value or head.extra, first + 1, last + 1) end
  local parts = {}
  for number = floor(first / CHUNK), floor(last / CHUNK) do
    local start = number * CHUNK
    local stop = math.min(last - start + 1, CHUNK)
    parts[#parts + 1] = sub(padded(call.tx:get(head.prefix .. suffix(number)) or '', stop), math.max(first - start, 0) + 1, stop)
  end
  return table.concat(parts)
end

---@param call redis.Call
---@param head redis.Head
---@return string
function texts.read(call, head) return head.value or texts.slice(call, head, 0, texts.length(head) - 1) end

--- Replaces a key of any type with a value of at most WHOLE_MAX bytes.
---@param call redis.Call
---@param key string
---@param old? redis.Head
---@param value string
---@param expires integer 0: never
function texts.put(call, key, old, value, expires)
  if byte(value) == MARK or expires ~= 0 and expires > call.tx.now + heads.DELAY_MAX then
    local head = heads.new(call, key, 'string')
    head.extra, head.expires = value, expires
    return heads.replace(call, old, head)
  end
  if old and not old.value then heads.discard(call, old) end
  call.tx:put(old and old.row or heads.row(key), value, expires ~= 0 and { expires_ms = expires } or nil)
end

--- Like texts.put(), for a value of any length. The command must not have written anything, and returns the results.
---@param call redis.Call
---@param args string[]
---@param key string
---@param old? redis.Head
---@param value string
---@param expires integer
---@param reply redis.Reply
---@return redis.Reply?, redis.More?
function texts.store(call, args, key, old, value, expires, reply)
  if #value <= WHOLE_MAX then
    texts.put(call, key, old, value, expires)
    return reply
  end
  local head, suffixes, chunks = heads.new(call, key, 'string'), {}, {}
  head.count, head.expires = #value, expires
  for i = 1, math.ceil(#value / CHUNK) do suffixes[i], chunks[i] = suffix(i - 1), sub(value, (i - 1) * CHUNK + 1, i * CHUNK) end
  return stage.store(call, args, key, head, suffixes, chunks, reply)
end

---@param call redis.Call
---@param head redis.Head with chunks
---@param offset integer
---@param part string
local function write_chunks(call, head, offset, part)
  for number = floor(offset / CHUNK), floor((offset + #part - 1) / CHUNK) do
    local row, start = head.prefix .. suffix(number), number * CHUNK - offset -- where the chunk begins in `part`
    local piece = sub(part, math.max(start, 0) + 1, start + CHUNK)
    call.tx:put(row, overwritten(call.tx:get(row) or '', math.max(-start, 0), piece))
  end
  head.count = math.max(head.count, offset + #part)
end

--- Writes a part of the string args[2], which keeps its expiry. Of a large string only the chunks with that part are
--- touched, unless they are too many for one call.
---@param call redis.Call
---@param args string[]
---@param head? redis.Head
---@param offset integer
---@param part string
---@param reply redis.Reply
---@return redis.Reply?, redis.More?
function texts.overwrite(call, args, head, offset, part, reply)
  local in_place = #part <= 2 * WHOLE_MAX or not stage.is_needed(call)
  if in_place and head and not head.value and head.count > 0 then
    write_chunks(call, head, offset, part)
    heads.save(call, head)
    return reply
  end
  local key, value, expires = args[2], head and texts.read(call, head) or '', heads.expiry(call, head)
  if offset + #part <= WHOLE_MAX or not in_place then
    return texts.store(call, args, key, head, overwritten(value, offset, part), expires, reply)
  end
  local large = heads.new(call, key, 'string')
  large.expires = expires
  write_chunks(call, large, 0, value)
  write_chunks(call, large, offset, part)
  heads.replace(call, head, large)
  return reply
end

return texts
