-- flotilla: redis/packed.lua
-- Most hashes and sets are small, and each row costs a read, a write and later a tombstone. So a small one has no rows for
-- its elements. They are *packed* into the `extra` of its head, in the order in which they were added:
--
--   \255 name \254 Ada \255 born \254 1815 \255        a hash
--   \255 red \254 \255 green \254 \255                 a set: its values are empty
--
-- 1. UTF-8 has neither of these two bytes, so a plain search finds an element. One that has them is not packed.
-- 2. A collection begins packed. When packed.put() refuses an element, the caller moves all of them to rows, for good:
--    packed.take().
--
-- The functions here change the head, and their caller saves it.
local NAME_MAX = require('redis.elements').NAME_MAX

local byte, find, gmatch, sub = string.byte, string.find, string.gmatch, string.sub

local PACKED_COUNT_MAX, PACKED_BYTES_MAX = 32, 1024 -- every change writes all of them

local packed = {}

---@param head redis.Head of any type
---@return boolean
function packed.holds(head)
  return head.extra ~= '' and (head.type == 'hash' or head.type == 'set') and byte(head.extra) == 255
end

---@param text string
---@param name string
---@return integer? before the place of the \254 before its value; nil: there is no such element
---@return integer? after that of the \255 after it
local function locate(text, name)
  local _, before = find(text, '\255' .. name .. '\254', 1, true)
  if not before or find(name, '\254', 1, true) then return nil end -- such a name has matched more than a name
  return before, (find(text, '\255', before, true))
end

---@param head redis.Head a packed one
---@param name string
---@return string? value
function packed.get(head, name)
  local before, after = locate(head.extra, name)
  return before and sub(head.extra, before + 1, after - 1)
end

--- Adds or changes an element, if the collection is packed or new, and stays small.
---@param head redis.Head
---@param name string
---@param value string
---@return boolean is_done
function packed.put(head, name, value)
  local text, count = head.extra, head.count
  if count == 0 then text = '\255' end
  if text == '' or byte(text) ~= 255 or #name > NAME_MAX or #value > PACKED_BYTES_MAX then return false end
  if find(value, '\255', 1, true) then return false end
  local before, after = locate(text, name)
  if before then
    text = sub(text, 1, before) .. value .. sub(text, after --[[@as integer]])
  elseif find(name, '\254', 1, true) or find(name, '\255', 1, true) then
    return false
  else
    text, count = text .. name .. '\254' .. value .. '\255', count + 1
  end
  if count > PACKED_COUNT_MAX or #text > PACKED_BYTES_MAX then return false end
  head.extra, head.count = text, count
  return true
end

---@param head redis.Head a packed one
---@param name string
---@return boolean existed
function packed.remove(head, name)
  local text = head.extra
  local before, after = locate(text, name)
  if not before then return false end
  head.extra, head.count = sub(text, 1, before - #name - 2) .. sub(text, after --[[@as integer]]), head.count - 1
  return true
end

---@param head redis.Head a packed one
---@return string[] names
---@return table<string, string> values by name
function packed.list(head)
  local names, values = {}, {}
  for name, value in gmatch(head.extra, '\255([^\254]*)\254([^\255]*)') do names[#names + 1], values[name] = name, value end
  return names, values
end

--- Like packed.list(), and leaves the head without elements.
---@param head redis.Head a packed one
---@return string[] names
---@return table<string, string> values by name
function packed.take(head)
  local names, values = packed.list(head)
  head.extra, head.count = '', 0
  return names, values
end

return packed
