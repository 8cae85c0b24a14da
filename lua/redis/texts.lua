-- flotilla: redis/texts.lua
-- How the value of a string is kept. There are three forms:
--
--   plain    the head's row has the value as it is, and the expiry. Nearly all strings have this form
--   inline   a head with the value as its `extra`: if the value begins like a head, or expires after many years
--   chunks   a head whose `count` is the length, and rows with its parts: see chunks.lua
local chunks = require 'redis.chunks'
local heads = require 'redis.heads'
local native = require 'redis.native'
local stage = require 'redis.stage'

local MARK, byte, floor, sub = heads.MARK, string.byte, math.floor, string.sub
local CHUNK, PAGE, overwritten, padded = chunks.CHUNK, chunks.PAGE, chunks.overwritten, chunks.padded

local WHOLE_MAX = 2 * CHUNK -- a longer value has chunks
local BITMAP_WHOLE_MAX = 2 * PAGE -- a longer one gets them when its bits are changed

local texts = { WHOLE_MAX = WHOLE_MAX }

---@param head? redis.Head
---@return redis.Head? head if it has chunks
local function chunked(head) return head and not head.value and head.count > 0 and head or nil end

---@param head? redis.Head without chunks
---@return string value
local function whole(head) return head and (head.value or head.extra) or '' end

---@param head? redis.Head
---@return integer
function texts.length(head)
  if not head then return 0 end
  return head.value and #head.value or head.count > 0 and head.count or #head.extra
end

--- Fails the call if a command would hold too much of a string. Its zeros need no rows, so the limits of reading would not
--- stop it before it has used up its instructions.
---@param bytes integer
---@param most? integer by default what the call may read
function texts.check_fits(bytes, most)
  most = most or native.read_bytes_max()
  if bytes <= most then return end
  error(('this command takes at most %d bytes of a string, not %d: work on ranges, as with GETRANGE'):format(most, bytes), 0)
end

--- Returns the bytes from one offset to another, which are both inside the value.
---@param call redis.Call
---@param head redis.Head
---@param first integer
---@param last integer
---@param most? integer see texts.check_fits()
---@return string
function texts.slice(call, head, first, last, most)
  if not chunked(head) then return sub(whole(head), first + 1, last + 1) end
  texts.check_fits(last - first + 1, most)
  local parts = {}
  for number = floor(first / CHUNK), floor(last / CHUNK) do
    local start = number * CHUNK
    local stop = math.min(last - start + 1, CHUNK)
    parts[#parts + 1] = sub(padded(chunks.read(call, head, number), stop), math.max(first - start, 0) + 1, stop)
  end
  return table.concat(parts)
end

---@param call redis.Call
---@param head redis.Head
---@param most? integer see texts.check_fits()
---@return string
function texts.read(call, head, most) return head.value or texts.slice(call, head, 0, texts.length(head) - 1, most) end

--- Returns a chunk of a value of any form. Zeros at its end may be missing.
---@param call redis.Call
---@param head? redis.Head
---@param number integer from 0
---@return string
function texts.chunk(call, head, number)
  local large = chunked(head)
  return large and chunks.read(call, large, number) or sub(whole(head), number * CHUNK + 1, (number + 1) * CHUNK)
end

--- The same for a page.
---@param call redis.Call
---@param head? redis.Head
---@param number integer
---@return string
function texts.page(call, head, number)
  local large = chunked(head)
  return large and chunks.read_page(call, large, number) or sub(whole(head), number * PAGE + 1, (number + 1) * PAGE)
end

---@param head redis.Head
---@param number integer of a chunk
---@return integer? ones among its bits; nil: only reading it tells
function texts.ones(head, number) return chunked(head) and chunks.ones(head, number) end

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
  local parts = {}
  for number = 0, floor((#value - 1) / CHUNK) do parts[number] = sub(value, number * CHUNK + 1, (number + 1) * CHUNK) end
  return texts.store_chunks(call, args, key, old, parts, #value, expires, reply)
end

--- Like texts.store(), for a value that is given as chunks.
---@param call redis.Call
---@param args string[]
---@param key string
---@param old? redis.Head
---@param parts table<integer, string> by their numbers. The others are zeros
---@param length integer
---@param expires integer
---@param reply redis.Reply
---@return redis.Reply?, redis.More?
function texts.store_chunks(call, args, key, old, parts, length, expires, reply)
  if length <= WHOLE_MAX then
    local value = padded(padded(parts[0] or '', math.min(length, CHUNK)) .. (parts[1] or ''), length)
    return texts.store(call, args, key, old, value, expires, reply)
  end
  local head, suffixes, stored = heads.new(call, key, 'string'), {}, {}
  head.count, head.expires = length, expires
  for number = 0, floor((length - 1) / CHUNK) do
    if parts[number] then
      suffixes[#suffixes + 1], stored[#stored + 1] = chunks.suffix(number), parts[number]
      chunks.note_whole(head, number, parts[number])
    end
  end
  return stage.store(call, args, key, head, suffixes, stored, reply)
end

---@param call redis.Call
---@param head redis.Head with chunks
---@param offset integer
---@param part string
local function write_chunks(call, head, offset, part)
  for number = floor(offset / CHUNK), floor((offset + #part - 1) / CHUNK) do
    local start = number * CHUNK - offset -- where the chunk begins in `part`
    local piece = sub(part, math.max(start, 0) + 1, start + CHUNK)
    chunks.write(call, head, number, overwritten(chunks.read(call, head, number), math.max(-start, 0), piece))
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
  if in_place and head and chunked(head) then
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

--- Replaces some pages of a string of any form, which keeps its expiry.
---@param call redis.Call
---@param key string
---@param head? redis.Head
---@param pages table<integer, string> by their numbers; none is shorter than before
---@param length integer not less than before
function texts.patch(call, key, head, pages, length)
  local large = chunked(head)
  if not large and length <= BITMAP_WHOLE_MAX then
    local value = whole(head)
    for number, page in pairs(pages) do value = overwritten(value, number * PAGE, page) end
    return texts.put(call, key, head, padded(value, length), heads.expiry(call, head))
  end
  if not large then
    large = heads.new(call, key, 'string')
    large.expires = heads.expiry(call, head)
    write_chunks(call, large, 0, whole(head))
  end
  for number, page in pairs(pages) do chunks.write_page(call, large, number, page) end
  large.count = length
  if large == head then heads.save(call, large) else heads.replace(call, head, large) end
end

return texts
