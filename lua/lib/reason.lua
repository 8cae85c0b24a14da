--- Returns a reason at the length that its reader needs: `short` in a plan, which drops most reasons, and the long text
--- with its figures for `region why` (lib/why.lua). `%s` also takes ids.
---@param stores kv.Stores
---@param short string
---@param long string  a format
---@param ... any
---@return string
return function(stores, short, long, ...)
  if not stores.explains then return short end
  local values = { ... }
  for i, value in ipairs(values) do values[i] = type(value) == 'number' and value or tostring(value) end
  return long:format(unpack(values))
end
