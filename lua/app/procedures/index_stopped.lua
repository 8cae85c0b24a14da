-- flotilla: app/procedures/index_stopped.lua
-- The built-in procedure `.index_stopped`: a timer that fails while an index is `stopped`, and so raises an alert.
-- lib/alerts.lua and config/monitoring/alerts.yml know its name. Its error quotes no rows, because logs and the web page show it.
local state = require 'flotilla.tables.state'

---@param tx flotilla.Tx
---@param table_name string
---@param name string
return function(tx, table_name, name)
  local known = state.load(tx, table_name).indexes[name]
  if known and known.stage == 'stopped' then
    error(('the index %s.%s has stopped: some rows are duplicates, or too long'):format(table_name, name), 0)
  end
end
