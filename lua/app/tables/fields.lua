-- flotilla: app/tables/fields.lua
-- The types of fields, such as 'integer' and 'string?'.
local keys = require 'flotilla.keys'

local fields = {}

local null = json.null

---@param x any
---@return boolean
local function is_wide(x) return getmetatable(x) == 'u64' or getmetatable(x) == 'i64' end

---@type table<string, fun(x: any): boolean>
local TESTS = {
  string = function(x) return type(x) == 'string' end,
  integer = function(x) return type(x) == 'number' and x % 1 == 0 and x >= -2 ^ 53 and x <= 2 ^ 53 or is_wide(x) end,
  number = function(x) return type(x) == 'number' and x == x or is_wide(x) end,
  boolean = function(x) return type(x) == 'boolean' end,
  table = function(x) return type(x) == 'table' end,
}

--- For each type, the function that says whether it allows a value. json.null counts as nil.
---@type table<string, fun(x: any): boolean>
fields.allows = {}
for name, test in pairs(TESTS) do
  fields.allows[name] = test
  fields.allows[name .. '?'] = function(x) return x == nil or x == null or test(x) end
end

--- Returns true if `wide` allows all values that `narrow` does.
---@param wide string
---@param narrow string
---@return boolean
function fields.covers(wide, narrow)
  local function covers(other) return wide == other or wide == other .. '?' end
  return covers(narrow) or covers((narrow:gsub('integer', 'number')))
end

--- Returns a value for a message.
---@param x any
---@return string
function fields.show(x)
  if type(x) == 'string' then return keys.text(keys.encode(x:sub(1, 60))):sub(2, -2) .. (#x > 60 and '...' or '') end
  if x == null then return 'null' end
  return (type(x) == 'table' or type(x) == 'function') and 'a ' .. type(x) or tostring(x)
end

--- The same for a value that may be stored, which the log and the status must not show.
---@param x any
---@return string
function fields.quote(x)
  local is_data = x ~= nil and x ~= null and type(x) ~= 'table'
  return is_data and native.quote(fields.show(x)) or fields.show(x)
end

--- Says why a type does not allow a value.
---@param path string  TABLE.FIELD
---@param kind string
---@param x any
---@return string
function fields.mismatch(path, kind, x)
  local wanted = (kind:find '^i' and 'an ' or 'a ') .. kind:gsub('?', '')
  if x == nil or x == null then return ('%s is missing: it must be %s'):format(path, wanted) end
  return ('%s must be %s, not %s'):format(path, wanted, fields.quote(x))
end

--- Raises an error unless the field of the table allows the value.
---@param t { name: string, fields: table<string, string> }
---@param name any
---@param x any
function fields.check(t, name, x)
  local kind = t.fields[name]
  if kind and fields.allows[kind](x) then return end
  if not kind then error(('%s has no field %s: check the name, or add it to tables.lua'):format(t.name, fields.show(name)), 0) end
  local is_long = type(x) == 'string' and #x > 15 and x:find '^%-?%d+$' -- tonumber() may refuse it
  local number = type(x) == 'string' and (is_long and 0 or #x <= 15 and tonumber(x))
  local advice = number and fields.allows[kind](number) and (': use %s(), or flotilla call --json'):format(is_long and 'i64' or 'tonumber')
  error(fields.mismatch(t.name .. '.' .. name, kind, x) .. (advice or ''), 0)
end

return fields
