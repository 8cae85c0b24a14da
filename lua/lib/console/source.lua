-- flotilla: lib/console/source.lua
-- Writes values as Lua, also the functions that were typed in the console (lib/console/typed.lua).

local source = {}

local DEPTH_MAX, VALUES_MAX = 32, 100000

source.keywords = {
  'and', 'break', 'do', 'else', 'elseif', 'end', 'false', 'for', 'function', 'if', 'in', 'local', 'nil', 'not', 'or',
  'repeat', 'return', 'then', 'true', 'until', 'while',
}
local is_keyword = {}
for _, word in ipairs(source.keywords) do is_keyword[word] = true end

---@param word any
---@return boolean
function source.is_name(word) return type(word) == 'string' and word:find '^[%a_][%w_]*$' ~= nil and not is_keyword[word] end

---@class ConsoleWriter
---@field typed table<function, function>  returns the function's text, and then each outer name with its value
---@field builtins table<string, any>  globals that the file does not define
---@field variables table<string, { value: any, is_open: boolean? }>  of the file. `is_open`: its value is being written
---@field forward table<string, true>  variables that are used before their definitions end
---@field definitions string[]
---@field count integer  of the values so far
local Writer = {}
Writer.__index = Writer

---@param typed table?
---@param builtins table?
---@return ConsoleWriter
local function new_writer(typed, builtins)
  return setmetatable({ typed = typed or {}, builtins = builtins or {}, variables = {}, forward = {}, definitions = {}, count = 0 }, Writer)
end

---@param x any  not a table or function
---@return string?
local function scalar(x)
  if type(x) == 'string' then
    return ("'%s'"):format((x:gsub("[\\']", '\\%0'):gsub('[%c\128-\255]', function(c) return ('\\%03d'):format(c:byte()) end)))
  elseif type(x) == 'number' then
    if x ~= x or math.abs(x) == math.huge then return x ~= x and '0 / 0' or x > 0 and 'math.huge' or '-math.huge' end
    return tonumber(('%.15g'):format(x)) == x and ('%.15g'):format(x) or ('%.17g'):format(x)
  end
  local text = tostring(x)
  if x == nil or type(x) == 'boolean' or text == 'keys.INF' then return text end
  return text:find '^%d+$' and ("u64 '%s'"):format(text) or nil
end

--- Defines a variable of the file. Returns false if the name has another value already.
---@param name string
---@param value any
---@param depth integer
---@return boolean
function Writer:define(name, value, depth)
  local variable = self.variables[name]
  if variable then
    self.forward[name] = self.forward[name] or variable.is_open
    return rawequal(variable.value, value)
  end
  variable = { value = value }
  self.variables[name] = variable
  if value == nil or rawequal(value, self.builtins[name]) then return true end
  variable.is_open = true
  local text = self:write(value, name, depth)
  variable.is_open = nil
  table.insert(self.definitions, ('%s%s = %s\n'):format(self.forward[name] and '' or 'local ', name, text))
  return true
end

---@param depth integer
---@param text string  of the function
---@param ... any  the outer names and their values
---@return string
function Writer:write_function(depth, text, ...)
  local outer, own = { ... }, ''
  for i = 1, select('#', ...), 2 do
    local name, value = outer[i], outer[i + 1]
    if not self:define(name, value, depth) then own = ('%slocal %s = %s '):format(own, name, self:write(value, name, depth)) end
  end
  return own == '' and text or ('(function() %sreturn %s end)()'):format(own, text)
end

--- A table has a line for each field if it is the file's result, so that an error's line number names the field.
---@param t table
---@param path string
---@param depth integer
---@param has_lines boolean?
---@return string
function Writer:write_table(t, path, depth, has_lines)
  local items = {}
  for i, item in ipairs(t) do items[i] = self:write(item, ('%s[%d]'):format(path, i), depth) end
  local listed, fields = #items, {}
  for key, item in pairs(t) do
    if type(key) ~= 'number' or key < 1 or key > listed or key % 1 ~= 0 then
      local name = source.is_name(key) and key or ('[%s]'):format(self:write(key, path, depth))
      fields[#fields + 1] = ('%s = %s'):format(name, self:write(item, path .. (name == key and '.' or '') .. name, depth))
    end
  end
  table.sort(fields)
  for _, field in ipairs(fields) do items[#items + 1] = field end
  return not items[1] and '{}' or (has_lines and '{\n  %s,\n}' or '{ %s }'):format(table.concat(items, has_lines and ',\n  ' or ', '))
end

---@param x any
---@param path string  how the user would name it, for errors
---@param depth integer
---@return string
function Writer:write(x, path, depth)
  self.count = self.count + 1
  if depth > DEPTH_MAX or self.count > VALUES_MAX then error(path:match '^[%w_]*' .. ' is too large, or contains itself', 0) end
  if type(x) == 'function' and self.typed[x] then return self:write_function(depth + 1, self.typed[x]()) end
  return scalar(x) or type(x) == 'table' and self:write_table(x, path, depth + 1)
    or error(('%s is a %s that was not typed in this console: let the hook itself call or require it'):format(path, type(x)), 0)
end

--- Returns an expression on one line for a value without functions.
---@param x any
---@return string
function source.literal(x) return scalar(x) or new_writer():write(x, 'value', 0) end

--- Returns the text of a file that returns `result`. It begins with the variables that the functions use, as they are now.
---@param result table
---@param name string  for errors
---@param typed table<function, function>
---@param builtins table<string, any>
---@return string
function source.file(result, name, typed, builtins)
  local writer, forward = new_writer(typed, builtins), {}
  local text = writer:write_table(result, name, 0, --[[ has_lines ]] true)
  for variable in pairs(writer.forward) do forward[#forward + 1] = ('local %s\n'):format(variable) end
  return ('%s%sreturn %s\n'):format(table.concat(forward), table.concat(writer.definitions), text)
end

return source
