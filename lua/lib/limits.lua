-- flotilla: lib/limits.lua
-- Limits that grow with the cluster. Four moves at a time suit ten stores, but a thousand would never get balanced.
--
--   moves_max = { type = 'integer', default = 4, max = 1000, per_stores = 16 }
--
-- Such a default counts once for each `per_stores` stores that are up, and grows to at most `grows_to`, or else `max`.
-- A value that is set stays as it is.

local values_of = require 'lib.values'

--- Like lib.values, with the defaults for this cluster.
---@param params? table<string, kv.Param>
---@param stores kv.Stores
---@return table
return function(params, stores)
  local values, up = values_of(params), nil
  for name, param in pairs(params or {}) do
    if param.per_stores and param.value == nil then
      if not up then
        up = 0
        for i = 1, #stores do up = up + (stores[i].serves and 1 or 0) end
      end
      local grown = math.min(param.default * math.floor(up / param.per_stores), param.grows_to or param.max --[[@as number?]] or math.huge)
      values[name] = math.max(param.default, grown)
    end
  end
  return values
end
