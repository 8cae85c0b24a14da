-- flotilla: redis/parse.lua
-- Numbers in arguments, read as strictly as Redis reads them. `to_NAME` returns nil where `NAME` fails the command.
local resp = require 'redis.resp'

local fail, find, huge, tonumber = resp.fail, string.find, math.huge, tonumber

local parse = {
  SYNTAX = 'ERR syntax error',
  NOT_INTEGER = 'ERR value is not an integer or out of range',
  NOT_FLOAT = 'ERR value is not a valid float',
}

--- An integer of 64 bits, without spaces, a plus or leading zeros. Beyond 2^53 the result is rounded, which does no
--- harm to an index or a count.
---@param text string
---@return integer?
function parse.to_integer(text)
  if not find(text, '^%-?[1-9]%d*$') then return text == '0' and 0 or nil end
  if #text >= 19 then
    local limit = text:sub(1, 1) == '-' and '-9223372036854775808' or '9223372036854775807'
    if #text > #limit or #text == #limit and text > limit then return nil end
  end
  return tonumber(text)
end

---@param text string
---@param message? string
---@return integer
function parse.integer(text, message)
  return parse.to_integer(text) or fail(message or parse.NOT_INTEGER) --[[@as integer]]
end

--- An integer whose sign gives a direction, so the negated one must have 64 bits too.
---@param text string
---@return integer
function parse.negatable(text)
  if text == '-9223372036854775808' then
    fail 'ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807'
  end
  return parse.integer(text)
end

--- An integer from `min` up.
---@param text string
---@param min integer
---@param message string
---@return integer
function parse.at_least(text, min, message)
  local n = parse.to_integer(text)
  if not n or n < min then fail(message) end
  return n --[[@as integer]]
end

--- How many elements to pop.
---@param text string
---@return integer
function parse.count(text) return parse.at_least(text, 0, 'ERR value is out of range, must be positive') end

--- A double. It may be infinite if it is spelled so, but not NaN.
---@param text string
---@return number?
function parse.to_float(text)
  local x = tonumber(text)
  if x and #text < 300 and find(text, '^[%d.]*$') then return x end -- the usual case
  if not x or x ~= x or find(text, '[%s%z]') or find(text, '^[+-]?0[bB]') then return nil end
  if (x == huge or x == -huge) and find(text, '%d') then return nil end -- too large
  if x == 0 and find(text, '^[^eEpP]*[1-9]') then return nil end -- too small
  return x
end

---@param text string
---@param message? string
---@return number
function parse.float(text, message)
  return parse.to_float(text) or fail(message or parse.NOT_FLOAT) --[[@as number]]
end

--- The timeout of a blocking command, in seconds.
---@param text string
---@return integer milliseconds 0: for ever
function parse.timeout(text)
  local ms = math.ceil(parse.float(text, 'ERR timeout is not a float or out of range') * 1000)
  if ms < 0 then fail 'ERR timeout is negative' end
  if ms >= 2 ^ 63 then fail 'ERR timeout is out of range' end
  return math.min(ms, 2 ^ 53)
end

--- Reads `numkeys key ... WORD [COUNT count]` of LMPOP and ZMPOP.
---@generic T
---@param args string[]
---@param at integer the index of `numkeys`
---@param words table<string, T> in lower case
---@return string[] keys
---@return T meaning of the word
---@return integer count
function parse.multi_pop(args, at, words)
  local word_at = at + parse.at_least(args[at], 1, 'ERR numkeys should be greater than 0') + 1
  local meaning, keys, count = words[(args[word_at] or ''):lower()], {}, 1
  if meaning == nil then fail(parse.SYNTAX) end
  if args[word_at + 1] then
    if args[word_at + 1]:lower() ~= 'count' or not args[word_at + 2] then fail(parse.SYNTAX) end
    count = parse.at_least(args[word_at + 2], 1, 'ERR count should be greater than 0')
    if args[word_at + 3] then fail(parse.SYNTAX) end
  end
  for i = at + 1, word_at - 1 do keys[i - at] = args[i] end
  return keys, meaning, count
end

--- Turns `start` and `stop`, which count from the end if they are negative, into offsets from 0 to `length - 1`.
---@param start integer
---@param stop integer
---@param length integer
---@return integer first
---@return integer last below `first` if the range is empty
function parse.range(start, stop, length)
  if start < 0 then start = math.max(start + length, 0) end
  if stop < 0 then stop = stop + length end
  return start, math.min(stop, length - 1)
end

return parse
