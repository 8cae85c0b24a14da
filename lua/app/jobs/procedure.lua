-- flotilla: app/jobs/procedure.lua
--- Returns the function of a procedure, of the app or built in. Raises an error if there is none.
---@param name string
---@return function
return function(name)
  if type(name) ~= 'string' then
    error(("give the name of a procedure, such as 'mail' for procedures/mail.lua, not %s"):format(
      type(name) == 'function' and 'a function, which cannot be stored' or tostring(name)), 0)
  end
  local is_built_in = name:sub(1, 1) == '.'
  local module = is_built_in and 'flotilla.procedures' .. name or 'procedures.' .. name:gsub('/', '.')
  if not is_built_in and not native.has_module(module) then error(('the app has no procedures/%s.lua'):format(name), 0) end
  local file = require(module)
  return type(file) == 'table' and file.run or file
end
