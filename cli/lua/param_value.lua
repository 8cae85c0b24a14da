-- Parses the value of a policy's parameter, as it is typed on the command line.

local cli = require 'cli'

local UNITS = {
  ms = { ms = 1, s = 1000, m = 60000, h = 3600000, d = 86400000 },
  bytes = { B = 1, KiB = 2 ^ 10, MiB = 2 ^ 20, GiB = 2 ^ 30, TiB = 2 ^ 40 },
}

---@param name string
---@param text string
---@return any
return function(name, text)
  local units, number, unit = UNITS[name:match '_(%a+)$'] or {}, text:match '^([%d.]+) ?(%a+)$'
  if tonumber(number) and units[unit] then return tonumber(number) * units[unit] end
  local value = text:find '^[-%d.e]+$' and tonumber(text) or cli.json(text)
  if value == text and text:find '^[[{]' then cli.usage([[%s is not JSON, such as '["a","b"]' or '{"a":1}']], text) end
  return value
end
