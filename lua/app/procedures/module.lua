-- flotilla: app/procedures/module.lua
-- The built-in procedure `.module`. The console cannot run the files of an app, so it asks here what a module has, and
-- has its functions called. lib/app_modules.lua is the other side.

local DEPTH_MAX = 6 -- deeper tables are described when they are used
local NULL = '\0json.null\0' -- db.null of the console: a table that is sent loses a real null

---@class flotilla.ModulePart one of these, or none for nil
---@field data? any
---@field is_function? boolean
---@field fields? table<any, flotilla.ModulePart>  of a table or a sealed module, which may have more

---@param value any
---@param depth integer
---@param around table<table, boolean>  the tables that contain the value
---@return flotilla.ModulePart
local function describe(value, depth, around)
  if type(value) == 'function' then return { is_function = true } end
  if type(value) ~= 'table' and pcall(msgpack.encode, value) then return { data = value } end
  local fields = {}
  if around[value] or depth == DEPTH_MAX then return { fields = fields } end
  around[value] = true
  for name, field in pairs(value) do fields[name] = describe(field, depth + 1, around) end
  around[value] = nil
  return { fields = fields }
end

---@param value any
---@return any
local function with_nulls(value)
  if type(value) ~= 'table' then return value == NULL and json.null or value end
  for name, field in pairs(value) do value[name] = with_nulls(field) end
  return value
end

--- Returns the results of a function. An iterator cannot be sent, so it becomes the list of what it yields first.
---@return any ...
local function sendable(...)
  if type((...)) ~= 'function' then return ... end
  local list = {}
  for item in ... do list[#list + 1] = item end
  return list
end

--- Describes a part of a module, or calls it with the further arguments.
---@param tx flotilla.Tx
---@param name string  as for require()
---@param path any[]   the fields that lead to the part
---@param stand_ins? table<integer, 'tx'|'self'>  the arguments that cannot be sent; nil: there is no call
---@return any ...
return function(tx, name, path, stand_ins, ...)
  local owner, part = nil, require(name)
  for _, field in ipairs(path) do
    if part == nil then break end
    owner, part = part, part[field]
  end
  if not stand_ins then return describe(part, 0, {}) end
  if type(part) ~= 'function' then error(("the module '%s' no longer has this function: require it again"):format(name), 0) end
  local arguments = with_nulls { ... }
  for i, role in pairs(stand_ins) do arguments[i] = role == 'tx' and tx or owner end
  return sendable(part(unpack(arguments, 1, select('#', ...))))
end
