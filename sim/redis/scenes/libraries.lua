-- A library is loaded, replaced and deleted through any node. Once a change is answered, each node and region must show it.
local scene = require 'sim.redis.scene'

local any, like, random = scene.any, scene.like, math.random

local SOURCE = [[#!lua name=%s
redis.register_function { function_name = '%s', description = 'its version', flags = { '%s' }, callback = function() return %d end }]]

---@param line sim.Line
---@param name string
---@param version? integer nil: the library is absent
local function look(line, name, version)
  local functions = { { 'name', name, 'description', 'its version', 'flags', { 'no-writes' } } }
  local listed = version and { 'library_name', name, 'engine', 'LUA', 'functions', functions,
    'library_code', SOURCE:format(name, name, 'no-writes', version) }
  line:expect_all {
    { { 'FCALL', name, 1, scene.home() }, version or like '^ERR Function not found' },
    { { 'FCALL_RO', name, 1, scene.home() }, version or like '^ERR Function not found' },
    { { 'FUNCTION', 'LIST', 'WITHCODE', 'LIBRARYNAME', name }, { listed } },
  }
end

---@param s sim.Scene
return function(s)
  local lines, name, version = { s:connect(), s:connect() }, s.name, nil
  for new = 1, random(2, 4) do
    local line, kind, source = any(lines), random(new == 1 and 2 or 6), SOURCE:format(name, name, 'no-writes', new)
    if kind == 1 then
      line:expect({ 'FUNCTION', 'LOAD', source }, version and like 'already exists' or name)
      version = version or new
    elseif kind <= 3 then
      line:expect({ 'FUNCTION', 'LOAD', 'REPLACE', source }, name)
      version = new
    elseif kind == 4 then
      line:expect({ 'FUNCTION', 'LOAD', 'REPLACE', SOURCE:format(name, name, 'wrong', new) }, like 'unknown flag')
    else
      line:expect({ 'FUNCTION', 'DELETE', name }, version and 'OK' or like 'Library not found')
      version = nil
    end
    look(any(lines), name, version)
  end
  if not s.is_calm then return end -- the episodes need their libraries
  local count = #lines[1]:ask { 'FUNCTION', 'LIST' }
  lines[1]:expect_all {
    { 'FUNCTION STATS', { 'running_script', false, 'engines', { 'LUA', { 'libraries_count', count, 'functions_count', count } } } },
    { 'FUNCTION FLUSH', 'OK' },
  }
  look(lines[2], name, nil)
end
