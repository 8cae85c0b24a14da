-- flotilla: app/procedures/table_row.lua
-- The built-in procedure `.table_row`: the `each` of the job that empties a table.
return require('flotilla.tables.truncate').delete_row
