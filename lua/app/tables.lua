-- flotilla: app/tables.lua
-- Tables with indexes. An app declares them in its file tables.lua; docs/reference/tables.md has what procedures can do.
--
--   (TABLE, key fields...)                           the row, in MessagePack          tables/rows.lua, ranges.lua
--   (TABLE.INDEX, indexed fields..., key fields...)  an entry: the row's key fields   tables/entries.lua
--   ('.tables', TABLE)                               the state of its indexes         tables/state.lua, changes.lua, copy.lua
local ranges = require 'flotilla.tables.ranges'
local rows = require 'flotilla.tables.rows'
local schema = require 'flotilla.tables.schema'
local stand_in = require 'flotilla.tables.stand_in'
local truncate = require 'flotilla.tables.truncate'

local tables = {}

local TABLE_METHODS = { get = rows.get, insert = rows.insert, put = rows.put, update = rows.update, delete = rows.delete,
  range = ranges.of_table, count = ranges.count_rows, truncate = truncate.start }
local INDEX_METHODS = { get = ranges.get_by_index, range = ranges.of_index, count = ranges.count_by_index, is_ready = stand_in.is_ready }
-- No index can have these names. Released apps may have one that is named like a later method, which it then hides.
local RESERVED = { get = true, insert = true, put = true, update = true, delete = true, range = true }

-- Returns an object whose methods call `functions` with (tx, subject, arguments...).
---@param t flotilla.TableSchema
---@param subject flotilla.TableSchema|flotilla.IndexSchema
---@param path string  as a procedure writes it
---@param functions table<string, function>
---@return table
local function object_of(t, subject, path, functions)
  local object, is_of_app = {}, false
  for name, method in pairs(functions) do
    object[name] = function(_, tx, ...)
      if type(tx) ~= 'userdata' then error(('write %s:%s(tx, ...), with a colon and tx'):format(path, name), 0) end
      is_of_app = is_of_app or schema.of_app()[t.name] == t
      if not is_of_app then error("declare all tables in the app's file tables.lua, and return the result of define there", 0) end
      return method(tx, subject, ...)
    end
  end
  return object
end

--- Checks the declarations, and returns the tables by name. They are sealed, so tables.lua runs only once.
---@param declarations table<string, flotilla.TableDeclaration>
---@return table<string, flotilla.Table>
function tables.define(declarations)
  local schemas = schema.check(declarations, RESERVED)
  local db = {}
  for name, t in pairs(schemas) do
    db[name] = object_of(t, t, name, TABLE_METHODS)
    for _, index in ipairs(t.indexes) do db[name][index.name] = object_of(t, index, index.path, INDEX_METHODS) end
  end
  return schema.attach(native.seal(db), schemas)
end

return tables
