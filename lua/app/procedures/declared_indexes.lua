-- flotilla: app/procedures/declared_indexes.lua
-- The built-in procedure `.declared_indexes`. The PD leader compares its result with the hard rules for tenants
-- (runtime/pd/plan/tenant_indexes.h). It needs no keys.
local schema = require 'flotilla.tables.schema'

return {
  read_only = true,
  ---@return table[]
  run = function()
    local indexes = {}
    for _, t in pairs(schema.of_app()) do
      for _, index in ipairs(t.indexes) do indexes[#indexes + 1] = schema.for_rules(t, index) end
    end
    return indexes
  end,
}
