-- Returns the value of every parameter of a schema: the one in the node's config, else the default.
--   { max_bytes = { type = 'number', default = 1 } } gives { max_bytes = 1 }
return function(params)
  local values, meta = {}, getmetatable(params)
  for name, param in pairs(meta and meta.inherited or {}) do values[name] = param.default end -- lib/inherit.lua
  for name, param in pairs(params or {}) do
    if param.value ~= nil then values[name] = param.value else values[name] = param.default end
    if param.alias then values[param.alias] = values[name] end -- its earlier name, which scripts may still use
  end
  return values
end
