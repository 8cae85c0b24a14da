-- flotilla: redis/cursors.lua
-- What SCAN, HSCAN, SSCAN and ZSCAN share.
--
-- A scan goes on at a row, but clients expect a number of at most 53 bits, and may bring it to another node. So the
-- cursor is a hash of the position, and names a row that holds the position for an hour. A cursor without a row begins
-- the scan anew, which repeats elements but misses none, as Redis allows.
--
-- A read-only procedure cannot write that row. Its cursor is `@` and the position itself.
local glob = require 'redis.glob'
local native = require 'redis.native'
local parse = require 'redis.parse'
local resp = require 'redis.resp'

local cursors = {}

local LIFE = { ttl_ms = 3600 * 1000 }
local COUNT_MIN, COUNT_MAX = 100, 10000 -- COUNT is a hint, and each cursor costs a write

---@class redis.Scan
---@field count integer keys or elements to look at
---@field matches fun(text: string): boolean
---@field prefix string of all that match
---@field type? string
---@field no_values? boolean

---@param text string
---@param may_be_position? boolean
---@return integer
function cursors.check(text, may_be_position)
  if may_be_position and text:sub(1, 1) == '@' then return 0 end
  local number = text == '' and 0 or text:find '^[+-]?%d+$' and tonumber(text)
  if not number or number > 2 ^ 64 then resp.fail 'ERR invalid cursor' end
  return number --[[@as integer]]
end

---@param args string[]
---@param first integer the index of the first option
---@return redis.Scan
function cursors.options(args, first)
  local name, count, pattern, i = args[1]:lower(), COUNT_MIN, '*', first
  local type, no_values
  while args[i] do
    local option, value = args[i]:lower(), args[i + 1]
    if value and option == 'count' then
      count = parse.integer(value)
      if count < 1 then resp.fail(parse.SYNTAX) end
    elseif value and option == 'match' then
      pattern = value
    elseif value and option == 'type' and name == 'scan' then
      type = value:lower()
    elseif option == 'novalues' then
      if name ~= 'hscan' then resp.fail 'ERR NOVALUES option can only be used in HSCAN' end
      no_values = true
    else
      resp.fail(parse.SYNTAX)
    end
    i = i + (option == 'novalues' and 1 or 2)
  end
  local matches, prefix = glob.compile(pattern)
  count = math.max(COUNT_MIN, math.min(count, COUNT_MAX))
  return { count = count, matches = matches, prefix = prefix, type = type, no_values = no_values }
end

---@param call redis.Call
---@param place string the prefix of the cursors' rows
---@param cursor string
---@return string position empty at the beginning
function cursors.position(call, place, cursor)
  if cursor:sub(1, 1) == '@' then return cursor:sub(2) end
  return cursor ~= '0' and #cursor <= 16 and call.tx:get(place .. cursor) or ''
end

---@param call redis.Call
---@param place string
---@param position? string nil: the scan is complete
---@param found string[]
---@return redis.Reply
function cursors.reply(call, place, position, found)
  local cursor = '0'
  if position and call.cannot_write then
    cursor = '@' .. position
  elseif position then
    local number = 1
    for _, code in ipairs { native.digest(position):byte(1, 6) } do number = number * 256 + code end
    cursor = ('%d'):format(number)
    call.tx:put(place .. cursor, position, LIFE)
  end
  return resp.array { resp.bulk(cursor), resp.bulks(found) }
end

return cursors
