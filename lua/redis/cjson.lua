-- flotilla: redis/cjson.lua
-- The `cjson` of scripts. Unlike the `json` of procedures it takes strings of any bytes, writes an empty table as {},
-- and keeps 14 digits of a number. The fields of an object are sorted.
-- luacheck: read globals json
local native = require 'redis.native'

local find, floor, format, huge = string.find, math.floor, string.format, math.huge

local function raise(message) error(native.place() .. message, 0) end

-- ---- Options: they last until the script ends ----

local DEFAULTS = {
  encode_max_depth = 1000, decode_max_depth = 1000, encode_number_precision = 14, encode_keep_buffer = true,
  encode_invalid_numbers = false, decode_invalid_numbers = true, sparse_converts = false, sparse_ratio = 2, sparse_safe = 10,
}
local options = DEFAULTS

---@type table<string, any>
local library = { null = json.null, _NAME = 'cjson', _VERSION = '2.1.0' }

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

-- ---- Encoding and decoding: runtime/script/app/cjson.c ----

local function number_text(x)
  if x > -huge and x < huge then
    local digits = options.encode_number_precision
    return digits >= 14 and x .. '' or format('%.' .. digits .. 'g', x)
  end
  if not options.encode_invalid_numbers then raise 'Cannot serialise number: must not be NaN or Inf' end
  return options.encode_invalid_numbers == 'null' and 'null' or x .. ''
end

--- Returns the length of a table with holes that is written as an array, or 0.
local function sparse_length(highest, count)
  if options.sparse_ratio == 0 or highest <= count * options.sparse_ratio or highest <= options.sparse_safe then return highest end
  return options.sparse_converts and 0 or raise 'Cannot serialise table: excessively sparse array'
end

function library.encode(...)
  if select('#', ...) ~= 1 then raise "bad argument #1 to 'encode' (expected 1 argument)" end
  return native.encode_json(..., options.encode_max_depth, options.encode_number_precision >= 14, number_text, sparse_length)
end

function library.decode(text)
  if type(text) == 'number' then text = text .. '' end
  if type(text) ~= 'string' then raise("bad argument #1 to 'decode' (string expected, got " .. type(text) .. ')') end
  return native.decode_json(text, options.decode_max_depth, options.decode_invalid_numbers)
end

return { library = library, reset = function() options = DEFAULTS end }
