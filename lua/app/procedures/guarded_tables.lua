-- flotilla: app/procedures/guarded_tables.lua
-- The built-in procedure `.guarded_tables`. A push stores its result in the revision (runtime/script/app/app_settings.h).
-- It needs no keys.
local schema = require 'flotilla.tables.schema'

return {
  read_only = true,
  ---@return string[]  the names of the tables whose keys no plain write may change
  run = function()
    local names = {}
    for name, t in pairs(schema.of_app()) do
      if t.indexes[1] and not t.plain_writes then names[#names + 1] = name end
    end
    table.sort(names)
    return names
  end,
}
