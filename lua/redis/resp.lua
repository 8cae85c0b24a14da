-- flotilla: redis/resp.lua
-- Replies. They are Lua values until they leave for the client, so a script gets them without any text between.
--
--   'hi'    7     { 'hi', 7 }        { kind = '%', 'a', 1 }    { kind = '+', line = 'OK' }    { text = '*1\r\n$2\r\nhi\r\n' }
--   $2 hi   :7    *2 $2 hi :7        %1 $1 a :1                +OK                            as it is
--
-- No reply is false or nil. What differs between RESP2 and RESP3 is in `call.resp`.
local native = require 'redis.native'

local format, huge = string.format, math.huge

---@alias redis.Reply string|number|table

local resp = { OK = { kind = '+', line = 'OK' }, ZERO = 0, ONE = 1, EMPTY = {} }

resp.FULL_BYTES = 14 * 1024 * 1024 -- a command that may return fewer elements takes none that brings it above this

---@type fun(reply: redis.Reply): string returns its RESP
resp.write = native.write_reply

---@param text string without a line break
---@return redis.Reply
function resp.status(text) return { kind = '+', line = text } end

---@param message string begins with a code, such as ERR
---@return redis.Reply
function resp.error(message) return { kind = '-', line = (message:gsub('[\r\n]', ' ')) } end

--- Ends the running command with an error reply.
---@param message string
function resp.fail(message) error(resp.error(message), 0) end

---@param reply any
---@return boolean
function resp.is_error(reply) return type(reply) == 'table' and reply.kind == '-' end

---@param name string
---@return string message
function resp.wrong_arity(name) return ("ERR wrong number of arguments for '%s' command"):format(name:lower()) end

--- Drops the fraction. What does not fit into 64 bits becomes the lowest integer, as in Redis.
---@param n number
---@return redis.Reply
function resp.integer(n) return n end

--- An integer that may have more digits than a Lua number keeps.
---@param digits string
---@return redis.Reply
function resp.long(digits) return #digits < 16 and digits + 0 or { kind = ':', line = digits } end

---@param text string
---@return redis.Reply
function resp.bulk(text) return text end

---@param replies redis.Reply[] becomes the reply
---@return redis.Reply
function resp.array(replies) return replies end

---@type fun(texts: string[]): redis.Reply an array of strings
resp.bulks = resp.array

--- An array of strings that is stored as RESP.
---@param text string
---@return redis.Reply
function resp.written(text) return { text = text } end

--- Puts elements that are written already before those of an array, map or set.
---@param written? redis.Written
---@param reply redis.Reply
---@return redis.Reply
function resp.after(written, reply)
  if written then reply.text, reply.count = written.text, written.count end
  return reply
end

--- Returns the elements of a collection, which are read a page at a time.
---@param call redis.Call
---@param head redis.Head
---@param next_page fun(): flotilla.TxRow[]?, boolean see rows.pages()
---@param texts_of fun(call: redis.Call, head: redis.Head, page: flotilla.TxRow[]): string[]
---@return string[]
function resp.paged(call, head, next_page, texts_of)
  local all = texts_of(call, head, next_page() or {})
  for page in next_page do
    local texts, count = texts_of(call, head, page), #all
    for i = 1, #texts do all[count + i] = texts[i] end
  end
  return all
end

--- A score, as Redis 7.0 prints it.
---@param x number
---@return string
function resp.double_text(x) return x == huge and 'inf' or x == -huge and '-inf' or format('%.17g', x) end

---@param kind string
---@return fun(replies: redis.Reply[]): redis.Reply
local function aggregate(kind)
  return function(replies)
    replies --[[@as table]].kind = kind
    return replies
  end
end

---@class redis.Protocol
---@field version 2|3
---@field null redis.Reply in place of a string
---@field null_array redis.Reply in place of an array
---@field double fun(x: number): redis.Reply
---@field decimal fun(text: string): redis.Reply a double that the command has printed
---@field map fun(replies: redis.Reply[]): redis.Reply name, value, name, value ...
---@field set fun(replies: redis.Reply[]): redis.Reply

---@type redis.Protocol
resp[2] = {
  version = 2,
  null = { kind = '$', line = '-1' },
  null_array = { kind = '*', line = '-1' },
  double = resp.double_text,
  decimal = resp.bulk,
  map = resp.array,
  set = resp.array,
}

---@type redis.Protocol
resp[3] = {
  version = 3,
  null = { kind = '_', line = '' },
  null_array = { kind = '_', line = '' },
  double = function(x) return { kind = ',', line = resp.double_text(x) } end,
  decimal = function(text) return { kind = ',', line = text } end,
  map = aggregate '%',
  set = aggregate '~',
}

return resp
