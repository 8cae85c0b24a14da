-- flotilla: app/procedures/index_done.lua
-- The built-in procedure `.index_done`: the `done` of the jobs that build and remove indexes.
return require('flotilla.tables.changes').end_task
