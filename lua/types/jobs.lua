---@meta flotilla.jobs
-- Tells editors which file is the module `flotilla.jobs`. A node does not load this file.
return require 'app.jobs'
