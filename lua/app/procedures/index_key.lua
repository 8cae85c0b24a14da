-- flotilla: app/procedures/index_key.lua
-- The built-in procedure `.index_key`: the `each` of the jobs that build and remove indexes.
return require('flotilla.tables.changes').do_key
