---@meta flotilla.dates
-- Tells editors which file is the module `flotilla.dates`. A node does not load this file.
return require 'app.dates'
