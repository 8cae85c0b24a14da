-- A client of the Redis protocol (RESP2), for `flotilla redis import`.
--
-- A reply is a string, false for null, a list, or { error = text }. Integers stay strings, because they have 64 bits.

local cli = require 'cli'

local byte, sub = string.byte, string.sub

local FAILED = 3
local DOLLAR, ZERO, NINE, CR, LF = byte('$09\r\n', 1, -1)
local LINE_BYTES_MAX, STRING_BYTES_MAX, DEPTH_MAX = 64 * 1024, 512 * 1024 * 1024, 8

---@class kv.RedisClient
---@field address string
---@field stream integer
---@field input string what has arrived; it is parsed up to `at`
---@field at integer
---@field output string[] commands that are not sent yet
---@field output_bytes integer
---@field input_bytes integer all that has ever arrived
---@field refusal? string the error reply that has ended the command
---@field permission_advice? string what to do about a NOPERM
local client = {}
client.__index = client

---@param address string
---@return string? host
---@return string? port
function client.split(address)
  local host, port = address:match '^%[([%x:.]+)%]:(%d+)$'
  if not host then host, port = address:match '^([%w_.-]+):(%d+)$' end
  if host and tonumber(port) >= 1 and tonumber(port) <= 65535 then return host, port end
end

---@param address string
---@param options table of the primitive `open_stream`
---@return kv.RedisClient
function client.open(address, options)
  options.name, options.host, options.port = address, client.split(address)
  cli.primitive('open_stream', options)
  local state = { address = address, stream = options.stream, input = '', at = 1, output = {}, output_bytes = 0, input_bytes = 0 }
  return setmetatable(state, client)
end

--- Adds a command to the pipeline. It is sent when a reply is awaited.
---@param words (string|integer)[]
function client:send(words)
  local parts = { '*' .. #words .. '\r\n' }
  for i, word in ipairs(words) do parts[i + 1] = '$' .. #tostring(word) .. '\r\n' .. word .. '\r\n' end
  local text = table.concat(parts)
  self.output[#self.output + 1], self.output_bytes = text, self.output_bytes + #text
end

--- Waits until so many bytes are there to be parsed.
---@param count integer
function client:fill(count)
  local have = #self.input - self.at + 1
  if have >= count then return end
  local parts = { self.input:sub(self.at) }
  while have < count do
    parts[#parts + 1] = cli.primitive('exchange', { stream = self.stream, request = table.concat(self.output) })
    self.output, self.output_bytes = {}, 0
    have, self.input_bytes = have + #parts[#parts], self.input_bytes + #parts[#parts]
  end
  self.input, self.at = table.concat(parts), 1
end

function client:refuse()
  cli.fail(FAILED, '%s does not answer in the Redis protocol', self.address)
end

--- Parses the next reply if it is a string of less than 100 bytes that has arrived. Most are, and patterns are slow.
---@return string?
function client:parse_short()
  local input, at = self.input, self.at
  local kind, a, b, c, d = byte(input, at, at + 4)
  if kind ~= DOLLAR or not d or a < ZERO or a > NINE then return nil end
  local count = a - ZERO
  if b >= ZERO and b <= NINE then count, at, b, c = 10 * count + b - ZERO, at + 1, c, d end
  local cr, lf = byte(input, at + count + 4, at + count + 5)
  if b ~= CR or c ~= LF or cr ~= CR or lf ~= LF then return nil end
  self.at = at + count + 6
  return sub(input, at + 4, at + count + 3)
end

---@param depth integer
---@return any
function client:parse(depth)
  self:fill(1)
  if not self.input:find('^[-+:$*]', self.at) or depth > DEPTH_MAX then self:refuse() end
  local line_end = self.input:find('\r\n', self.at, true)
  while not line_end do
    if #self.input - self.at > LINE_BYTES_MAX then self:refuse() end
    self:fill(#self.input - self.at + 2)
    line_end = self.input:find('\r\n', self.at, true)
  end
  local kind, line = self.input:sub(self.at, self.at), self.input:sub(self.at + 1, line_end - 1)
  self.at = line_end + 2
  if kind == '+' or kind == ':' then return line end
  if kind == '-' then return { error = line } end
  if line == '-1' then return false end
  local count = line:find '^%d+$' and tonumber(line) or math.huge
  if count > STRING_BYTES_MAX then self:refuse() end
  if kind == '$' then
    self:fill(count + 2)
    self.at = self.at + count + 2
    if self.input:sub(self.at - 2, self.at - 1) ~= '\r\n' then self:refuse() end
    return self.input:sub(self.at - count - 2, self.at - 3)
  end
  local list = {}
  for i = 1, count do list[i] = depth < DEPTH_MAX and self:parse_short() or self:parse(depth + 1) end
  return list
end

--- Returns the next reply.
---@return any
function client:receive() return self:parse(1) end

---@return integer bytes of all replies that receive() has returned
function client:parsed_bytes() return self.input_bytes - (#self.input - self.at + 1) end

---@param reply any
---@return string?
function client.error_of(reply) return type(reply) == 'table' and reply.error or nil end

---@param list any[] name, value, name, value ...
---@return table<string, any>
function client.fields_of(list)
  local fields = {}
  for i = 1, #list, 2 do fields[list[i]] = list[i + 1] end
  return fields
end

--- Returns a name from a server in the form that messages show.
---@param key string
---@return string
function client.quoted(key)
  local text = key:sub(1, 100):gsub('[%c"\\]', function(c) return ('\\x%02x'):format(c:byte()) end)
  return '"' .. text .. (#key > 100 and '..."' or '"')
end

---@param count integer
---@return string such as "1 key"
function client.keys_text(count) return ('%d key%s'):format(count, count == 1 and '' or 's') end

--- Returns an error reply in the form that messages show.
---@param refusal string
---@return string
function client:explained(refusal)
  return refusal:find '^NOPERM' and self.permission_advice and refusal .. '\n' .. self.permission_advice or refusal
end

--- Runs one command, when no reply is outstanding.
---@param words (string|integer)[]
---@return any
function client:ask(words)
  self:send(words)
  return self:receive()
end

--- Returns a reply, or fails if it is an error.
---@param name string of the command
---@param reply any
---@return any
function client:check(name, reply)
  self.refusal = client.error_of(reply)
  if self.refusal then cli.fail(FAILED, '%s refuses %s: %s', self.address, name, self:explained(self.refusal)) end
  return reply
end

--- Like ask(), but an error reply ends the command.
---@param words (string|integer)[]
---@return any
function client:call(words) return self:check(tostring(words[1]), self:ask(words)) end

---@return integer ms since 1970, on the server's clock
function client:time()
  local time = self:call { 'TIME' }
  return time[1] * 1000 + math.floor(time[2] / 1000)
end

--- Runs a command for each key, in one pipeline, and returns the replies.
---@param name string
---@param keys string[]
---@return any[]
function client:ask_each(name, keys)
  local replies = {}
  for _, key in ipairs(keys) do self:send { name, key } end
  for i = 1, #keys do replies[i] = self:receive() end
  return replies
end

return client
