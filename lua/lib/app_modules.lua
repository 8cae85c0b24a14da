-- flotilla: lib/app_modules.lua
--
-- db:require(name) of the console: a mirror of an app's module. Its data is copied. Each call of one of its functions is
-- a call of the procedure `.module` (app/procedures/module.lua), in which `db` stands for `tx`.

---@class ConsoleModule
---@field db table
---@field name string

---@param path any[]
---@param field any
---@return any[]
local function longer(path, field)
  local copy = { unpack(path) }
  copy[#copy + 1] = field
  return copy
end

--- Returns the results of db:call(), with a refusal as the function has returned it.
---@return any ...
local function as_returned(...)
  local first, refusal = ...
  if first == nil and refusal and refusal.code == 'CALL_REFUSED' then return nil, refusal.reason end
  return ...
end

---@param module ConsoleModule
---@param path any[]
---@param owner table?  the mirror that has the function
---@return function
local function remote_function(module, path, owner)
  return function(...)
    local arguments, count, stand_ins = { ... }, select('#', ...), {}
    for i = 1, count do
      local value = arguments[i]
      if type(value) == 'function' then error('a function cannot be sent to the app: put this code into a file, and push it', 0) end
      stand_ins[i] = value == module.db and 'tx' or owner and value == owner and 'self' or nil
      if stand_ins[i] then arguments[i] = false end
    end
    return as_returned(module.db:call('.module', module.name, path, stand_ins, unpack(arguments, 1, count)))
  end
end

---@param module ConsoleModule
---@param path any[]
---@param owner table?
---@param part flotilla.ModulePart?  nil: the app is asked
---@return any
local function mirror(module, path, owner, part)
  part = part or module.db:call('.module', module.name, path)
  if part.is_function then return remote_function(module, path, owner) end
  if not part.fields then return part.data end
  local object = {}
  for field, its_part in pairs(part.fields) do object[field] = mirror(module, longer(path, field), object, its_part) end
  return setmetatable(object, { __index = function(_, field) return mirror(module, longer(path, field), object) end })
end

---@param db table
---@param name string
---@return any
return function(db, name)
  if type(name) ~= 'string' then error("write db:require 'lib.stock', with a colon", 0) end
  return mirror({ db = db, name = name }, {})
end
