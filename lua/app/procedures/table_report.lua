-- flotilla: app/procedures/table_report.lua
-- The built-in procedure `.table_report`: answers the questions of commands about tables.
local reports = require 'flotilla.tables.reports'

return {
  read_only = true,
  ---@param tx flotilla.Tx
  ---@param question string
  ---@param ... any
  ---@return table
  run = function(tx, question, ...) return assert(reports[question], 'use flotilla app indexes')(tx, ...) end,
}
