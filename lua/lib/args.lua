-- Checks the arguments of an admin verb against its schema, which is a list of options:
--
--   { { name = 'limit', type = 'integer', default = 100, min = 1, max = 1000, doc = '...' }, ... }
--
-- `type` is any, string, bytes, boolean, number, integer, table, u64 (a whole number, a u64, or decimal text), or ids (a text
-- with several u64, separated by commas or spaces). An option with `required = true` must be given.

local args = {}

local function is_whole(x) return type(x) == 'number' and x == math.floor(x) and math.abs(x) <= 2 ^ 53 end

local function to_u64(x)
  local ok, id = pcall(u64, x)
  return ok and id or nil
end

-- Converts numbers and booleans back to text: the command line sends key=5 as a number, and key=true as a boolean.
local function to_text(x)
  if type(x) == 'string' then return x end
  if is_whole(x) then return ('%.0f'):format(x) end
  if type(x) == 'number' or type(x) == 'boolean' or to_u64(x) then return tostring(x) end
end

-- How error messages describe each type.
local described = {
  string = 'text', bytes = 'text', boolean = 'true or false', number = 'a number', integer = 'a whole number',
  u64 = 'a whole number', ids = 'comma-separated whole numbers', table = 'a table',
}

-- Functions that convert a value to a type. They return nil if the value does not fit the type.
local convert = {
  any = function(x) return x end,
  string = to_text,
  bytes = to_text,
  boolean = function(x)
    if x == 'true' then return true end
    if x == 'false' then return false end
    if type(x) == 'boolean' then return x end
  end,
  number = function(x)
    local n = tonumber(x)
    return n == n and n or nil -- refuses NaN, which would pass every `min` and `max`
  end,
  integer = function(x)
    local n = tonumber(x)
    return is_whole(n) and n or nil
  end,
  u64 = to_u64,
  table = function(x) return type(x) == 'table' and x or nil end,
  ids = function(x)
    local list = {}
    for word in tostring(x):gmatch '[^,%s]+' do
      local id = to_u64(word)
      if not id then return nil end
      list[#list + 1] = id
    end
    return list
  end,
}

-- Returns the value of one argument, or nil and what is wrong with it.
local function check_one(option, given)
  local value = convert[option.type](given)
  if value == nil then
    return nil, ('%s must be %s, not %s'):format(option.name, described[option.type], tostring(given))
  end
  if option.min and value < option.min then return nil, ('%s must be at least %s'):format(option.name, tostring(option.min)) end
  if option.max and value > option.max then return nil, ('%s must be at most %s'):format(option.name, tostring(option.max)) end
  if option.choices then
    for _, choice in ipairs(option.choices) do
      if choice == value then return value end
    end
    return nil, ('%s must be one of: %s'):format(option.name, table.concat(option.choices, ', '))
  end
  return value
end

---@param schema table[]   a list of options
---@param given table?     what the caller wrote
---@return table? values   with defaults filled in; nil if something is wrong
---@return string? why
---@return string? advice
function args.check(schema, given)
  local values, known, names = {}, {}, {}
  given = given or {}
  for i, option in ipairs(schema) do known[option.name], names[i] = true, option.name end
  for name in pairs(given) do -- first, because a misspelled name also makes an argument missing
    if not known[name] then
      return nil, ("there is no argument '%s'"):format(tostring(name)), names[1] and 'use: ' .. table.concat(names, ', ')
    end
  end
  for _, option in ipairs(schema) do
    local x = given[option.name]
    if x == nil and option.required then return nil, option.name .. ' is missing: ' .. option.doc end
    if x == nil then
      values[option.name] = option.default
    else
      local value, why = check_one(option, x)
      if value == nil then return nil, why end
      values[option.name] = value
    end
  end
  return values
end

return args
