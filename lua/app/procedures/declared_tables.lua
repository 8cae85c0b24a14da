-- flotilla: app/procedures/declared_tables.lua
-- The built-in procedure `.declared_tables`. A command runs it on the files that it is about to push, without any keys.
local schema = require 'flotilla.tables.schema'

return {
  read_only = true,
  ---@return table<string, string>  the key and the fields of each table, in JSON
  run = function()
    local declared = {}
    for name, t in pairs(schema.of_app()) do declared[name] = json.encode { key = t.key, fields = t.fields } end
    return declared
  end,
}
