-- flotilla: redis/ids.lua
-- The ids of stream entries: two numbers of 64 bits, which Lua's numbers cannot hold. So an id stays text, in a form
-- that `<` and rows put into the right order: a letter before each number says how many digits it has.
--
--   1700000000000-15   is   M1700000000000B15
local resp = require 'redis.resp'

local char, match = string.char, string.match

local ids = {}

---@alias redis.Id string

local LARGEST = '18446744073709551615'

---@param ms string digits, without leading zeros
---@param sequence string
---@return redis.Id
function ids.new(ms, sequence) return char(64 + #ms) .. ms .. char(64 + #sequence) .. sequence end

---@param id redis.Id
---@return string ms
---@return string sequence
function ids.parts(id) return match(id, '^.(%d+).(%d+)') end

ids.ZERO, ids.MAX = ids.new('0', '0'), ids.new(LARGEST, LARGEST)
ids.INVALID = 'ERR Invalid stream ID specified as stream command argument'

---@param id redis.Id
---@return string
function ids.text(id)
  local ms, sequence = ids.parts(id)
  return ms .. '-' .. sequence
end

---@param id redis.Id
---@return redis.Reply
function ids.reply(id) return resp.bulk(ids.text(id)) end

---@param digits string
---@param step 1|-1
---@return string
local function add(digits, step) return tostring(#digits < 14 and tonumber(digits) + step or u64(digits) + step) end

---@param id redis.Id
---@return redis.Id? next nil after the greatest
function ids.next(id)
  local ms, sequence = ids.parts(id)
  if sequence ~= LARGEST then return ids.new(ms, add(sequence, 1)) end
  return ms ~= LARGEST and ids.new(add(ms, 1), '0') or nil
end

---@param id redis.Id
---@return redis.Id? previous nil before 0-0
function ids.previous(id)
  local ms, sequence = ids.parts(id)
  if sequence ~= '0' then return ids.new(ms, add(sequence, -1)) end
  return ms ~= '0' and ids.new(add(ms, -1), LARGEST) or nil
end

---@param text string
---@return string? digits of a number of 64 bits
local function to_number(text)
  local digits = #text < 128 and match(text, '^%s*%+?0*(%d+)$')
  if digits and (#digits < #LARGEST or #digits == #LARGEST and digits <= LARGEST) then return digits end
end

--- Reads `5-1`, or `5`.
---@param text string
---@param sequence? string for `5`; by default 0
---@return redis.Id?
function ids.from(text, sequence)
  local before, after = match(text, '^([^-]*)%-(.*)')
  local ms = to_number(before or text)
  if after then sequence = to_number(after) else sequence = sequence or '0' end
  return ms and sequence and ids.new(ms, sequence)
end

--- Like ids.from(), but fails the command.
---@param text string
---@param sequence? string
---@return redis.Id
function ids.parse(text, sequence) return ids.from(text, sequence) or resp.fail(ids.INVALID) --[[@as redis.Id]] end

--- Also reads `-` and `+`.
---@param text string
---@param sequence? string
---@return redis.Id
function ids.parse_or_end(text, sequence)
  return text == '-' and ids.ZERO or text == '+' and ids.MAX or ids.parse(text, sequence)
end

--- Returns the first id of a range. `(5-1` leaves that id out.
---@param text string
---@return redis.Id
function ids.parse_start(text)
  if not text:find '^%(.' then return ids.parse_or_end(text) end
  return ids.next(ids.parse(text:sub(2))) or resp.fail 'ERR invalid start ID for the interval' --[[@as redis.Id]]
end

--- Returns the last id of a range.
---@param text string
---@return redis.Id
function ids.parse_stop(text)
  if not text:find '^%(.' then return ids.parse_or_end(text, LARGEST) end
  return ids.previous(ids.parse(text:sub(2), LARGEST)) or resp.fail 'ERR invalid end ID for the interval' --[[@as redis.Id]]
end

return ids
