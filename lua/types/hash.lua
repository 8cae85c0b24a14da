---@meta flotilla.hash
-- Tells editors which file is the module `flotilla.hash`. A node does not load this file.
return require 'app.hash'
