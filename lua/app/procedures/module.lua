-- The built-in procedure `.module`: uses a module of the app for the console, which cannot run the app's files itself.

--- Returns the value at a path of fields in a module.
---@param _ flotilla.Tx
---@param name string  as for require()
---@param path string[]
---@return any
return function(_, name, path)
  local value = require(name)
  for _, field in ipairs(path) do value = value[field] end
  return value
end
