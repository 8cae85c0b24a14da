-- Like require() for a module of functions, but loads it when one of them is called. Every verb and every command line
-- loads all files in admin/, so these must not load what only one verb needs.

---@param module string
---@return table<string, function>
return function(module)
  return setmetatable({}, { __index = function(_, name)
    return function(...) return require(module)[name](...) end
  end })
end
