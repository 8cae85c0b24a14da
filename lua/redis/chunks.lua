-- flotilla: redis/chunks.lua
-- The rows of a large string (texts.lua). What a row lacks, or a missing row, is zeros.
--
--   row                            value
--   days \0\0 GENERATION : 0000    a chunk: the first 256 KiB
--   days \0\0 GENERATION : 000100  a page: the first 4 KiB of the second chunk
--
-- 1. A chunk is one row until a command changes single bits in it. From then on it is pages, so the next such command
--    writes little.
-- 2. The head's `extra` has a note for each chunk: whether it is pages, and how many of its bits are ones. So BITCOUNT need
--    not read a string that is larger than the budget of a call.
-- 3. Releases before 0.5 wrote no notes. A chunk without a note is one row, or none.
--
-- The functions here change the head, and their caller saves it.
local native = require 'redis.native'

local byte, floor, format, sub = string.byte, math.floor, string.format, string.sub

local CHUNK, PAGE = 256 * 1024, 4 * 1024
local PAGES = CHUNK / PAGE
local IS_WHOLE, IS_PAGED = 2 ^ 22, 2 ^ 23 -- a note has three bytes: one of these, plus the ones

local chunks = { CHUNK = CHUNK, PAGE = PAGE }

---@param text string
---@param length integer
---@return string
function chunks.padded(text, length) return #text < length and text .. ('\0'):rep(length - #text) or text end

---@param text string
---@param offset integer
---@param part string
---@return string
function chunks.overwritten(text, offset, part)
  return chunks.padded(sub(text, 1, offset), offset) .. part .. sub(text, offset + #part + 1)
end

---@param number integer of a chunk
---@return string suffix of its row, after the head's prefix
function chunks.suffix(number) return format('%04x', number) end

---@param head redis.Head
---@param number integer of a page, in the whole string
---@return string
local function page_row(head, number) return head.prefix .. format('%04x%02x', floor(number / PAGES), number % PAGES) end

---@param text string
---@return integer
local function ones_of(text) return native.count_bits(text, 0, 8 * CHUNK - 1) end

-- ---- Notes ----

---@param head redis.Head
---@param number integer of a chunk
---@return integer note 0: it has none
local function note_of(head, number)
  local high, middle, low = byte(head.extra, 3 * number + 1, 3 * number + 3)
  return high and (high * 256 + middle) * 256 + low or 0
end

---@param head redis.Head
---@param number integer of a chunk
---@param note number
local function set_note(head, number, note)
  head.extra = chunks.overwritten(head.extra, 3 * number, string.char(floor(note / 65536), floor(note / 256) % 256, note % 256))
end

--- For a chunk that is written as one row.
---@param head redis.Head
---@param number integer
---@param chunk string
function chunks.note_whole(head, number, chunk)
  set_note(head, number, IS_WHOLE + ones_of(chunk))
end

---@param head redis.Head
---@param number integer of a chunk
---@return integer? ones among its bits; nil: the head does not tell
function chunks.ones(head, number)
  local note = note_of(head, number)
  return note > 0 and note % IS_WHOLE or nil
end

-- ---- Whole chunks ----

---@param call redis.Call
---@param head redis.Head
---@param number integer
---@return string
function chunks.read(call, head, number)
  local row = head.prefix .. chunks.suffix(number)
  if note_of(head, number) < IS_PAGED then return call.tx:get(row) or '' end
  local parts, length = {}, 0
  for i, page in ipairs(call.tx:scan { prefix = row, limit = PAGES }) do
    local start = tonumber(sub(page.key, -2), 16) * PAGE
    parts[i], length = ('\0'):rep(start - length) .. page.value, start + #page.value
  end
  return table.concat(parts)
end

---@param call redis.Call
---@param head redis.Head
---@param number integer
---@param chunk string
function chunks.write(call, head, number, chunk)
  local row = head.prefix .. chunks.suffix(number)
  for _, page in ipairs(note_of(head, number) >= IS_PAGED and call.tx:scan { prefix = row, limit = PAGES } or {}) do
    call.tx:delete(page.key)
  end
  call.tx:put(row, chunk)
  chunks.note_whole(head, number, chunk)
end

-- ---- Pages, by their numbers in the whole string ----

---@param call redis.Call
---@param head redis.Head
---@param number integer
---@return string
function chunks.read_page(call, head, number)
  local chunk_number, start = floor(number / PAGES), number % PAGES * PAGE
  if note_of(head, chunk_number) >= IS_PAGED then return call.tx:get(page_row(head, number)) or '' end
  return sub(chunks.read(call, head, chunk_number), start + 1, start + PAGE)
end

--- Turns a chunk that is one row, or none, into pages.
---@param call redis.Call
---@param head redis.Head
---@param number integer of the chunk
local function divide(call, head, number)
  local chunk = chunks.read(call, head, number)
  for i = 0, math.ceil(#chunk / PAGE) - 1 do
    local page = sub(chunk, i * PAGE + 1, (i + 1) * PAGE)
    if native.find_bit(page, 0, 8 * PAGE - 1, 1) then call.tx:put(page_row(head, number * PAGES + i), page) end
  end
  if chunk ~= '' then call.tx:delete(head.prefix .. chunks.suffix(number)) end
  set_note(head, number, IS_PAGED + ones_of(chunk))
end

---@param call redis.Call
---@param head redis.Head
---@param number integer
---@param page string not shorter than before
function chunks.write_page(call, head, number, page)
  local chunk_number, row = floor(number / PAGES), page_row(head, number)
  if note_of(head, chunk_number) < IS_PAGED then divide(call, head, chunk_number) end
  set_note(head, chunk_number, note_of(head, chunk_number) + ones_of(page) - ones_of(call.tx:get(row) or ''))
  call.tx:put(row, page)
end

return chunks
