-- flotilla: lib/units.lua
-- Sizes and times as configs write them. The end of a name says which units its value may have.
--
--   units.number('max_bytes', '64KiB') --> 65536        units.number('wait_ms', '10m') --> 600000
local units = {}

local BYTES = { B = 1, KiB = 2 ^ 10, MiB = 2 ^ 20, GiB = 2 ^ 30, TiB = 2 ^ 40 }
local MS = { ns = 1e-6, us = 1e-3, ms = 1, s = 1000, m = 60000, h = 3600000, d = 86400000 }

---@param name string
---@return table<string, number>?
local function units_of(name)
  if name:find '_bytes$' or name:find '_bytes_per_s$' then return BYTES end
  return name:find '_ms$' and MS or nil
end

--- Returns the number that a text with a unit stands for; nil for any other value.
---@param name string
---@param value any
---@return number?
function units.number(name, value)
  local sizes = type(value) == 'string' and units_of(name)
  if not sizes then return nil end
  local digits, unit = value:match '^([%d.]+) ?(%a+)$'
  local count = tonumber(digits or '')
  return count and sizes[unit] and count * sizes[unit]
end

--- Returns the end of an error message, which says how to write a value of this name; '' if it takes no unit.
---@param name string
---@return string
function units.advice(name)
  local sizes = units_of(name)
  if sizes == BYTES then return "; a size may have B, KiB, MiB, GiB or TiB, as in '64MiB'" end
  return sizes and "; a time may have ms, s, m, h or d, as in '10m'" or ''
end

return units
