-- Parses the value of a policy's parameter, as it is typed on the command line.

local cli = require 'cli'
local units = require 'lib.units'

---@param name string
---@param text string
---@return any
return function(name, text)
  -- Only the node knows a parameter's type. It gets these as text, which scripts for releases up to 0.5 may expect.
  local is_for_node = name:find '_per_s$' or text:find '[nu]s$'
  local value = not is_for_node and units.number(name, text) or text:find '^[-%d.e]+$' and tonumber(text) or cli.json(text)
  if value == text and text:find '^[[{]' then cli.usage([[%s is not JSON, such as '["a","b"]' or '{"a":1}']], text) end
  return value
end
