-- flotilla: redis/resp.lua
-- Replies, as the text that goes to the client. What differs between RESP2 and RESP3 is in `call.resp`.
local concat, format, huge = table.concat, string.format, math.huge

local resp = { OK = '+OK\r\n', ZERO = ':0\r\n', ONE = ':1\r\n', EMPTY = '*0\r\n' }

local PIECE = 10000 -- strings that are joined at once: in Lua a short one takes several times its bytes
resp.FULL_BYTES = 14 * 1024 * 1024 -- a command that may return fewer elements takes none that brings it above this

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

---@param count integer
---@return string
function resp.array_header(count) return '*' .. count .. '\r\n' end

---@param replies string[] gets the header at index 0, which saves a copy of them all
---@param count? integer of the elements, if a reply has several
---@return string
function resp.array(replies, count)
  replies[0] = '*' .. (count or #replies) .. '\r\n'
  return concat(replies, '', 0)
end

---@param header string
---@param texts string[]
---@param first integer
---@param last integer
---@return string
local function join_bulks(header, texts, first, last)
  local parts, shift = { header }, 2 - first
  for i = first, last do
    local text = texts[i]
    parts[i + shift] = '$' .. #text .. '\r\n' .. text .. '\r\n'
  end
  return concat(parts)
end

---@param header string
---@param texts string[]
---@return string
local function with_bulks(header, texts)
  if #texts <= PIECE then return join_bulks(header, texts, 1, #texts) end
  local pieces = { header }
  for first = 1, #texts, PIECE do pieces[#pieces + 1] = join_bulks('', texts, first, math.min(first + PIECE - 1, #texts)) end
  return concat(pieces)
end

--- A reply with the elements of a collection, which are read a page at a time.
---@param header string
---@param call redis.Call
---@param head redis.Head
---@param next_page fun(): flotilla.TxRow[]?, boolean see rows.pages(). There is at least one
---@param texts_of fun(call: redis.Call, head: redis.Head, page: flotilla.TxRow[]): string[]
---@return string
function resp.paged(header, call, head, next_page, texts_of)
  local first, is_last = next_page()
  local piece = with_bulks(header, texts_of(call, head, assert(first)))
  if is_last then return piece end
  local pieces = { piece }
  for page in next_page do pieces[#pieces + 1] = with_bulks('', texts_of(call, head, page)) end
  return concat(pieces)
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
---@field map_header fun(pairs: integer): string
---@field set_header fun(members: integer): string

---@type redis.Protocol
resp[2] = {
  version = 2,
  null = '$-1\r\n',
  null_array = '*-1\r\n',
  double = function(x) return resp.bulk(resp.double_text(x)) end,
  map = resp.array,
  map_header = function(pairs) return '*' .. 2 * pairs .. '\r\n' end,
  set_header = resp.array_header,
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
  map_header = function(pairs) return '%' .. pairs .. '\r\n' end,
  set_header = function(members) return '~' .. members .. '\r\n' end,
  bulk_map = function(texts) return with_bulks('%' .. #texts / 2 .. '\r\n', texts) end,
  bulk_set = function(texts) return with_bulks('~' .. #texts .. '\r\n', texts) end,
}

return resp
