-- flotilla: redis/resp.lua
-- Replies, as the text that goes to the client. What differs between RESP2 and RESP3 is in `call.resp`.
local concat, format, huge = table.concat, string.format, math.huge

local resp = { OK = '+OK\r\n', ZERO = ':0\r\n', ONE = ':1\r\n', EMPTY = '*0\r\n' }

---@param text string without a line break
---@return string
function resp.status(text) return '+' .. text .. '\r\n' end

---@param message string begins with a code, such as ERR
---@return string
function resp.error(message) return '-' .. message:gsub('[\r\n]', ' ') .. '\r\n' end

--- Ends the running command with an error reply.
---@param message string
function resp.fail(message) error(resp.error(message), 0) end

---@param name string
---@return string message
function resp.wrong_arity(name) return ("ERR wrong number of arguments for '%s' command"):format(name:lower()) end

---@param n integer
---@return string
function resp.integer(n)
  if n < 1e14 and n > -1e14 then return ':' .. n .. '\r\n' end -- `..` keeps 14 digits
  return format(':%d\r\n', n)
end

---@param text string
---@return string
function resp.bulk(text) return '$' .. #text .. '\r\n' .. text .. '\r\n' end

---@param replies string[]
---@return string
function resp.array(replies) return '*' .. #replies .. '\r\n' .. concat(replies) end

---@param header string
---@param texts string[]
---@return string
local function with_bulks(header, texts)
  local parts = { header }
  for i = 1, #texts do
    local text = texts[i]
    parts[i + 1] = '$' .. #text .. '\r\n' .. text .. '\r\n'
  end
  return concat(parts)
end

--- An array of strings.
---@param texts string[]
---@return string
function resp.bulks(texts) return with_bulks('*' .. #texts .. '\r\n', texts) end

--- A score, as Redis 7.0 prints it.
---@param x number
---@return string
function resp.double_text(x) return x == huge and 'inf' or x == -huge and '-inf' or format('%.17g', x) end

---@class redis.Protocol
---@field version 2|3
---@field null string in place of a string
---@field null_array string in place of an array
---@field double fun(x: number): string
---@field map fun(replies: string[]): string name, value, name, value ...
---@field bulk_map fun(texts: string[]): string the same, of strings
---@field bulk_set fun(texts: string[]): string

---@type redis.Protocol
resp[2] = {
  version = 2,
  null = '$-1\r\n',
  null_array = '*-1\r\n',
  double = function(x) return resp.bulk(resp.double_text(x)) end,
  map = resp.array,
  bulk_map = resp.bulks,
  bulk_set = resp.bulks,
}

---@type redis.Protocol
resp[3] = {
  version = 3,
  null = '_\r\n',
  null_array = '_\r\n',
  double = function(x) return ',' .. resp.double_text(x) .. '\r\n' end,
  map = function(replies) return '%' .. #replies / 2 .. '\r\n' .. concat(replies) end,
  bulk_map = function(texts) return with_bulks('%' .. #texts / 2 .. '\r\n', texts) end,
  bulk_set = function(texts) return with_bulks('~' .. #texts .. '\r\n', texts) end,
}

return resp
