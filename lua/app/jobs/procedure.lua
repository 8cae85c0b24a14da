-- flotilla: app/jobs/procedure.lua
--- Returns the function of a procedure, of the app or built in. Raises an error if there is none.
---@param name string
---@return function
return function(name)
  if type(name) ~= 'string' then
    error(("give the name of a procedure, such as 'mail' for procedures/mail.lua, not %s"):format(
      type(name) == 'function' and 'a function, which cannot be stored' or tostring(name)), 0)
  end
  local is_found, file = pcall(require, name:sub(1, 1) == '.' and 'flotilla.procedures' .. name or 'procedures.' .. name:gsub('/', '.'))
  if is_found then return type(file) == 'table' and file.run or file end
  error(tostring(file):find('the app has no such file', 1, true) and ('the app has no procedures/%s.lua'):format(name) or file, 0)
end
