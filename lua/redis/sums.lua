-- flotilla: redis/sums.lua
-- Sums of numbers that are kept as text. Redis adds integers of 64 bits and long doubles, and Lua's numbers are neither.
-- luacheck: read globals i64
local native = require 'redis.native'
local parse = require 'redis.parse'
local resp = require 'redis.resp'

local sums = {}

--- Adds two texts that parse.integer() has accepted.
---@param a string
---@param b string
---@return string
function sums.integers(a, b)
  if #a < 14 and #b < 14 then return a + b .. '' end
  local x, y = i64(a), i64(b)
  if y > i64(0) and x > i64 '9223372036854775807' - y or y < i64(0) and x < i64 '-9223372036854775808' - y then
    resp.fail 'ERR increment or decrement would overflow'
  end
  return tostring(x + y)
end

--- Whether a text is a long double, which has a wider range than what parse.float() accepts.
---@param text string
---@return boolean
function sums.is_float(text)
  if #text >= 5 * 1024 then return false end
  return (parse.to_float(text) or text:find '^%-?%d+$' or parse.to_float((text:gsub('([eE][+-]?)[1-4]?%d%d%d$', '%10')))) ~= nil
end

--- Adds two texts that sums.is_float() has accepted.
---@param a string
---@param b string
---@return string
function sums.floats(a, b)
  return native.add_floats(a, b) or resp.fail 'ERR increment would produce NaN or Infinity' --[[@as string]]
end

return sums
