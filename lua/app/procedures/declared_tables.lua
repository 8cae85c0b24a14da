-- flotilla: app/procedures/declared_tables.lua
-- The built-in procedure `.declared_tables`. A command runs it on the files that it is about to push, without any keys.
local schema = require 'flotilla.tables.schema'

return {
  read_only = true,
  ---@return table<string, string>  the key, the fields and the indexes of each table, in JSON
  run = function()
    local declared = {}
    for name, t in pairs(schema.of_app()) do
      local indexes = {}
      for _, index in ipairs(t.indexes) do indexes[index.name] = { fields = index.fields, unique = index.unique } end
      declared[name] = json.encode { key = t.key, fields = t.fields, indexes = indexes }
    end
    return declared
  end,
}
