-- flotilla: redis/cjson.lua
-- The `cjson` of scripts. Unlike the `json` of procedures it takes strings of any bytes, writes an empty table as {},
-- and keeps 14 digits of a number. The fields of an object are sorted.
-- luacheck: read globals json
local native = require 'redis.native'

local byte, char, find, format, gsub, match, sub =
  string.byte, string.char, string.find, string.format, string.gsub, string.match, string.sub
local concat, floor, huge, next, tonumber, type = table.concat, math.floor, math.huge, native.next, tonumber, type
local NULL = json.null

local function raise(message) error(native.place() .. message, 0) end

-- ---- Options: they last until the script ends ----

local DEFAULTS = {
  encode_max_depth = 1000, decode_max_depth = 1000, encode_number_precision = 14, encode_keep_buffer = true,
  encode_invalid_numbers = false, decode_invalid_numbers = true, sparse_converts = false, sparse_ratio = 2, sparse_safe = 10,
}
local options = DEFAULTS

---@type table<string, any>
local library = { null = NULL, _NAME = 'cjson', _VERSION = '2.1.0' }

local function option(name, value)
  if value == nil then return options[name] end
  if options == DEFAULTS then options = setmetatable({}, { __index = DEFAULTS }) end
  if type(DEFAULTS[name]) == 'number' then
    value = type(value) == 'number' and value >= 0 and value < 2 ^ 31 and floor(value) or raise 'bad argument: expected an integer'
  elseif value ~= 'null' then
    value = value == true or value == 'on'
  end
  options[name] = value
  return value
end

for name in pairs(DEFAULTS) do
  if not find(name, '^sparse') then library[name] = function(value) return option(name, value) end end
end

function library.encode_sparse_array(converts, ratio, safe)
  return option('sparse_converts', converts), option('sparse_ratio', ratio), option('sparse_safe', safe)
end

-- ---- Encoding ----

local ESCAPES = { ['"'] = '\\"', ['\\'] = '\\\\', ['/'] = '\\/', ['\b'] = '\\b', ['\f'] = '\\f', ['\n'] = '\\n', ['\r'] = '\\r',
  ['\t'] = '\\t', ['\127'] = '\\u007f' }
for code = 0, 31 do ESCAPES[char(code)] = ESCAPES[char(code)] or format('\\u%04x', code) end

local function quote(text) return '"' .. gsub(text, '[%c"\\/]', ESCAPES) .. '"' end

local function number_text(x)
  if x > -huge and x < huge then
    local digits = options.encode_number_precision
    return digits >= 14 and x .. '' or format('%.' .. digits .. 'g', x)
  end
  if not options.encode_invalid_numbers then raise 'Cannot serialise number: must not be NaN or Inf' end
  return options.encode_invalid_numbers == 'null' and 'null' or x .. ''
end

--- Returns the length of a table that is written as an array, or 0.
local function array_length(t)
  local highest, count = 0, 0
  for key in next, t do
    local kind = type(key)
    if kind ~= 'number' and kind ~= 'string' then raise('Cannot serialise ' .. kind .. ': table key must be a number or string') end
    highest = (kind == 'string' or key < 1 or key % 1 ~= 0) and huge or key > highest and key or highest
    count = count + 1
  end
  if highest == huge then return 0 end
  if options.sparse_ratio == 0 or highest <= count * options.sparse_ratio or highest <= options.sparse_safe then return highest end
  return options.sparse_converts and 0 or raise 'Cannot serialise table: excessively sparse array'
end

local function encode(value, depth)
  local kind = type(value)
  if kind == 'string' then return quote(value) end
  if kind == 'number' then return number_text(value) end
  if kind == 'boolean' then return value and 'true' or 'false' end
  if value == nil or value == NULL then return 'null' end
  if kind ~= 'table' then raise('Cannot serialise ' .. kind .. ': type not supported') end
  if depth > options.encode_max_depth then raise(format('Cannot serialise, excessive nesting (%d)', depth)) end
  local parts, length = {}, array_length(value)
  if length > 0 then
    for i = 1, length do parts[i] = encode(rawget(value, i), depth + 1) end
    return '[' .. concat(parts, ',') .. ']'
  end
  for key, item in pairs(value) do
    parts[#parts + 1] = quote(type(key) == 'number' and number_text(key) or key) .. ':' .. encode(item, depth + 1)
  end
  return '{' .. concat(parts, ',') .. '}'
end

function library.encode(...)
  if select('#', ...) ~= 1 then raise "bad argument #1 to 'encode' (expected 1 argument)" end
  return encode(..., 1)
end

-- ---- Decoding. Each function takes the place where its value begins, and returns the value and the next place ----

local QUOTE, COMMA, COLON, OPEN_ARRAY, CLOSE_ARRAY, OPEN_OBJECT, CLOSE_OBJECT = byte('",:[]{}', 1, -1)
local UNESCAPES = { ['"'] = '"', ['\\'] = '\\', ['/'] = '/', b = '\b', f = '\f', n = '\n', r = '\r', t = '\t' }
local WORDS = { ['true'] = true, ['false'] = false, null = NULL }

local function expected(what, text, at, found)
  raise(format('Expected %s but found %s at character %d', what, found or at > #text and 'T_END' or 'invalid token', at))
end

--- Returns the next byte that is no space, and its place.
local function peek(text, at)
  local c = byte(text, at)
  if c and c <= 32 then
    at = find(text, '[^ \t\r\n]', at) or #text + 1
    c = byte(text, at)
  end
  return c, at
end

local function utf8(code)
  if code < 0x80 then return char(code) end
  local tail, room = '', 0x40 -- `room`: the codes that fit into the first byte
  repeat
    tail, code, room = char(0x80 + code % 0x40) .. tail, floor(code / 0x40), room / 2
  until code < room
  return char(0x100 - 2 * room + code) .. tail
end

local function read_escape(text, at)
  local letter = sub(text, at + 1, at + 1)
  if letter ~= 'u' then return UNESCAPES[letter] or expected('value', text, at, 'invalid escape code'), at + 2 end
  local code = tonumber(match(text, '^%x%x%x%x', at + 2) or '', 16)
  if code and (code < 0xD800 or code > 0xDFFF) then return utf8(code), at + 6 end
  local low = code and code < 0xDC00 and match(text, '^\\u([dD][c-fC-F]%x%x)', at + 6)
  if not low then expected('value', text, at, 'invalid unicode escape code') end
  return utf8(0x10000 + (code - 0xD800) * 0x400 + tonumber(low, 16) - 0xDC00), at + 12
end

local function read_string(text, at)
  local parts
  at = at + 1
  while true do
    local stop = find(text, '["\\]', at) or expected('value', text, #text + 1, 'unexpected end of string')
    local part = sub(text, at, stop - 1)
    if byte(text, stop) == QUOTE then return parts and concat(parts) .. part or part, stop + 1 end
    parts = parts or {}
    parts[#parts + 1] = part
    parts[#parts + 1], at = read_escape(text, stop)
  end
end

local function read_word(text, at)
  local word = match(text, '^[%w.+-]*', at)
  local value = WORDS[word] ---@type any
  if value == nil and (options.decode_invalid_numbers or find(word, '^%-?%d[%d.eE+-]*$') and not find(word, '^%-?0%d')) then
    value = tonumber(word)
  end
  if value == nil then expected('value', text, at) end
  return value, at + #word
end

local function read(text, from, depth)
  local open, at = peek(text, from)
  if open == QUOTE then return read_string(text, at) end
  if open ~= OPEN_ARRAY and open ~= OPEN_OBJECT then return read_word(text, at) end
  if depth > options.decode_max_depth then
    raise(format('Found too many nested data structures (%d) at character %d', depth, at))
  end
  local items, count, close = {}, 0, open == OPEN_ARRAY and CLOSE_ARRAY or CLOSE_OBJECT
  local c, after = peek(text, at + 1)
  if c == close then return items, after + 1 end
  repeat
    count = count + 1
    local key = count ---@type integer|string
    if open == OPEN_OBJECT then
      c, at = peek(text, at + 1)
      if c ~= QUOTE then expected('object key string', text, at) end
      key, at = read_string(text, at)
      c, at = peek(text, at)
      if c ~= COLON then expected('colon', text, at) end
    end
    items[key], at = read(text, at + 1, depth + 1)
    c, at = peek(text, at)
  until c ~= COMMA
  if c ~= close then expected(open == OPEN_ARRAY and 'comma or array end' or 'comma or object end', text, at) end
  return items, at + 1
end

function library.decode(text)
  if type(text) == 'number' then text = text .. '' end
  if type(text) ~= 'string' then raise("bad argument #1 to 'decode' (string expected, got " .. type(text) .. ')') end
  local value, after = read(text, 1, 1)
  local c, at = peek(text, after)
  if c then expected('the end', text, at) end
  return value
end

return { library = library, reset = function() options = DEFAULTS end }
