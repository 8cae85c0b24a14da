-- flotilla: redis/bits.lua
-- A string as bits, for a command that reads and changes some of them. Bit 0 is the highest of the first byte, and zeros
-- follow the end. Each page (chunks.lua) that has one of these bits is read and written once.
local chunks = require 'redis.chunks'
local heads = require 'redis.heads'
local parse = require 'redis.parse'
local resp = require 'redis.resp'
local texts = require 'redis.texts'

local PAGE, byte, char, floor = chunks.PAGE, string.byte, string.char, math.floor

local OFFSET_MAX = 4294967295

local bits = {}

---@class redis.Bitmap
---@field call redis.Call
---@field key string
---@field head? redis.Head
---@field pages table<integer, string> those that were read, by their numbers
---@field changed table<integer, integer> new bytes, by their offsets

--- Reads the offset of a bit. With a `width`, `#3` means the fourth field of so many bits.
---@param text string
---@param width? integer
---@return integer
function bits.offset(text, width)
  local is_index = width and text:sub(1, 1) == '#'
  local offset = (parse.to_integer(is_index and text:sub(2) or text) or -1) * (is_index and width or 1)
  if offset < 0 or offset > OFFSET_MAX then resp.fail 'ERR bit offset is not an integer or out of range' end
  return offset
end

---@param call redis.Call
---@param key string
---@return redis.Bitmap
function bits.open(call, key)
  return { call = call, key = key, head = heads.find(call, key, 'string'), pages = {}, changed = {} }
end

--- Returns the bytes that have some bits, as one number.
---@param bitmap redis.Bitmap
---@param offset integer
---@param width integer
---@return integer window
---@return number unit what the last of these bits is worth in it
local function read_window(bitmap, offset, width)
  local window, pages = 0, bitmap.pages
  for at = floor(offset / 8), floor((offset + width - 1) / 8) do
    local number = floor(at / PAGE)
    pages[number] = pages[number] or texts.page(bitmap.call, bitmap.head, number)
    window = window * 256 + (bitmap.changed[at] or byte(pages[number], at % PAGE + 1) or 0)
  end
  return window, 2 ^ (-(offset + width) % 8)
end

--- Returns at most 32 bits, as a number without a sign.
---@param bitmap redis.Bitmap
---@param offset integer
---@param width integer
---@return number
function bits.get(bitmap, offset, width)
  local window, unit = read_window(bitmap, offset, width)
  return floor(window / unit) % 2 ^ width
end

--- Replaces at most 32 bits with the lowest ones of a number, and returns the old ones.
---@param bitmap redis.Bitmap
---@param offset integer
---@param width integer
---@param value number
---@return number
function bits.set(bitmap, offset, width, value)
  local window, unit = read_window(bitmap, offset, width)
  local old, new = floor(window / unit) % 2 ^ width, value % 2 ^ width
  if new == old then return old end
  local rest = window + (new - old) * unit
  for at = floor((offset + width - 1) / 8), floor(offset / 8), -1 do bitmap.changed[at], rest = rest % 256, floor(rest / 256) end
  return old
end

---@param bitmap redis.Bitmap
---@return table<integer, string> pages that have changed
local function changed_pages(bitmap)
  local offsets, pages, parts, done = {}, {}, {}, 0
  for at in pairs(bitmap.changed) do offsets[#offsets + 1] = at end
  table.sort(offsets)
  for i, at in ipairs(offsets) do
    local number, place = floor(at / PAGE), at % PAGE
    local old = bitmap.pages[number]
    parts[#parts + 1] = chunks.padded(old:sub(done + 1, place), place - done) .. char(bitmap.changed[at])
    done = place + 1
    if floor((offsets[i + 1] or -1) / PAGE) ~= number then
      parts[#parts + 1] = old:sub(done + 1)
      pages[number], parts, done = table.concat(parts), {}, 0
    end
  end
  return pages
end

--- Writes what has changed, and makes the string long enough for a bit.
---@param bitmap redis.Bitmap
---@param last integer its offset
function bits.save(bitmap, last)
  local length, needed = texts.length(bitmap.head), floor(last / 8) + 1
  if needed <= length and not next(bitmap.changed) then return end
  texts.patch(bitmap.call, bitmap.key, bitmap.head, changed_pages(bitmap), math.max(length, needed))
end

return bits
