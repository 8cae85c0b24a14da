-- flotilla: app/procedures/tables.lua
-- The built-in procedure `.tables`: changes indexes and empties tables, for the PD leader and for commands.
local changes = require 'flotilla.tables.changes'
local truncate = require 'flotilla.tables.truncate'

local ACTIONS = { settle = changes.settle, rebuild = changes.rebuild, truncate = truncate.by_name }

---@param tx flotilla.Tx
---@param action string
---@param ... any
---@return any ...
return function(tx, action, ...)
  native.exempt(true) -- it writes only the states of tables, so an index can be removed from a full disk
  return assert(ACTIONS[action], 'use flotilla app indexes')(tx, ...)
end
