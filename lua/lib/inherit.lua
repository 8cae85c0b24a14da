-- flotilla: lib/inherit.lua
--
-- A folder may replace a module with a changed copy from an earlier release, which lacks what the other shipped scripts
-- use by now. So require() passes it through this file: it inherits the functions and parameters that it lacks from the
-- shipped module. Its own functions stay in charge, and the inherited ones call them.

local migrate = require 'migrate.policy'

---@param name string  of the module
---@param own any      what the user's file has returned; changed in place
---@param base string  the name under which require() loads the shipped file
return function(name, own, base)
  if type(own) ~= 'table' then return end
  local module, shipped = require(base), {}
  for key, value in pairs(module) do shipped[key], module[key] = value, nil end
  setmetatable(module, { __index = own })
  module.__index = shipped.__index and own -- of a class
  migrate.adapt(name, own, shipped)
  for key, value in pairs(shipped) do
    if own[key] == nil and type(value) == 'function' then own[key] = value end
  end
  -- Parameters come only as defaults, for lib/values.lua. A config cannot set them, because the copy may ignore them.
  if type(own.params) == 'table' and not getmetatable(own.params) then setmetatable(own.params, { inherited = shipped.params }) end
end
