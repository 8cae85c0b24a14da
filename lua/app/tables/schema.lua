-- flotilla: app/tables/schema.lua
-- Checks the declarations in an app's tables.lua, and makes schemas of them.
local fields = require 'flotilla.tables.fields'
local keys = require 'flotilla.keys'

local schema = {}

local NAME_BYTES_MAX = 64
local TABLES_MAX = 100
local FIELDS_MAX = 1000 -- of all tables together
local INDEXES_MAX = 100 -- the same: one call settles them all
local OPTIONAL = { indexes = 'table', plain_writes = 'boolean' } -- the types of these parts of a declaration

---@class flotilla.TableSchema
---@field name string
---@field prefix string                  of the keys of its rows
---@field state_key string
---@field key string[]
---@field fields table<string, string>   their types
---@field names string[]                 of the fields
---@field indexes flotilla.IndexSchema[]
---@field plain_writes? boolean          they may change its keys, although it has indexes

---@class flotilla.IndexSchema
---@field table string
---@field name string
---@field path string       TABLE.INDEX
---@field prefix string     of the keys of its entries
---@field rows string       the prefix of its table
---@field fields string[]
---@field unique boolean
---@field signature string  equal for indexes with the same entries
---@field of? flotilla.TableSchema  only for a declared one

---@param format string
---@param ... any
local function refuse(format, ...) error('tables.lua:1: ' .. format:format(...), 0) end -- `return define {}` leaves no line

---@param name any
---@param what string
local function check_name(name, what)
  if type(name) == 'string' and #name <= NAME_BYTES_MAX and name:find '^[%a_][%w_]*$' then return end
  refuse('%s cannot be the name of %s: use up to %d letters, digits and _, as for a variable', fields.show(name), what, NAME_BYTES_MAX)
end

-- Returns a copy of the fields of a key or an index.
---@param t flotilla.TableSchema
---@param list any
---@param what string
---@param option string?  may be in the list too
---@return string[]
local function parts_of(t, list, what, option)
  if type(list) ~= 'table' or list[1] == nil then refuse("%s must be a list of fields, such as { '%s' }", what, t.names[1]) end
  local parts, is_used = {}, {}
  for i, name in pairs(list) do
    if i == #parts + 1 then
      if not t.fields[name] then refuse('%s names %s, which is not among the fields of %s', what, fields.show(name), t.name) end
      if t.fields[name]:find 'table' then refuse('%s names %s, but a table has no order: use a field of another type', what, name) end
      if is_used[name] then refuse('%s names %s twice', what, name) end
      parts[i], is_used[name] = name, true
    elseif i ~= option or type(name) ~= 'boolean' then
      refuse('%s has only fields%s, not %s = %s', what, option and ' and `unique = true`' or '', tostring(i), fields.show(name))
    end
  end
  return parts
end

--- Returns the schema of an index, from its declaration or its stored state.
---@param table_name string
---@param name string
---@param of { fields: string[], unique: boolean }
---@return flotilla.IndexSchema
function schema.index(table_name, name, of)
  local path = table_name .. '.' .. name
  return {
    table = table_name, name = name, path = path, prefix = keys.encode(path), rows = keys.encode(table_name),
    fields = of.fields, unique = of.unique, signature = table.concat(of.fields, ', ') .. (of.unique and '; unique' or ''),
  }
end

--- Returns what the PD leader compares with the hard rules for tenants (runtime/pd/plan/tenant_indexes.h).
---@param t flotilla.TableSchema  a tenant is the first field of its key
---@param index flotilla.IndexSchema
---@return table
function schema.for_rules(t, index)
  return { table = t.name, name = index.name, signature = index.signature, rows = index.rows, prefix = index.prefix,
    tenant = t.key[1], begins_with_tenant = index.fields[1] == t.key[1] }
end

--- Returns the schema of a table without fields and indexes.
---@param name string
---@return flotilla.TableSchema
function schema.bare(name)
  return { name = name, prefix = keys.encode(name), state_key = keys.encode('.tables', name), key = {}, fields = {}, names = {},
    indexes = {} }
end

---@param name string
---@param given any
---@param methods table<string, boolean>  of a table, whose names no index can have
---@return flotilla.TableSchema
local function table_of(name, given, methods)
  if type(given) ~= 'table' or type(given.fields) ~= 'table' or next(given.fields) == nil then
    refuse("declare %s as { key = { 'id' }, fields = { id = 'integer' } }", name)
  end
  for part, value in pairs(given) do
    if part ~= 'key' and part ~= 'fields' and type(value) ~= OPTIONAL[part] then
      refuse('%s has only key, fields and a table of indexes, and may set plain_writes = true, not %s = %s', name, tostring(part),
        fields.show(value))
    end
  end
  local t = schema.bare(name)
  t.plain_writes = given.plain_writes
  for field, kind in pairs(given.fields) do
    check_name(field, 'a field of ' .. name)
    if not fields.allows[kind] then
      refuse("%s.%s has the type %s: use 'string', 'integer', 'number', 'boolean' or 'table', with ? if it may be missing",
        name, field, fields.show(kind))
    end
    t.fields[field], t.names[#t.names + 1] = kind, field
  end
  t.key = parts_of(t, given.key, 'the key of ' .. name)
  for _, field in ipairs(t.key) do
    if t.fields[field]:find '?' then refuse('%s.%s is in the key, so it cannot be missing: remove the ? of its type', name, field) end
  end
  for index_name, list in pairs(given.indexes or {}) do
    check_name(index_name, 'an index of ' .. name)
    if methods[index_name] then refuse('%s is a method of tables: name the index by_%s', index_name, index_name) end
    local parts = parts_of(t, list, ('the index %s.%s'):format(name, index_name), 'unique')
    local index = schema.index(name, index_name, { fields = parts, unique = list.unique == true })
    t.indexes[#t.indexes + 1], index.of = index, t
  end
  return t
end

---@param declarations any
---@param methods table<string, boolean>
---@return table<string, flotilla.TableSchema>
function schema.check(declarations, methods)
  if type(declarations) ~= 'table' then refuse('write define { users = { key = ..., fields = ... } }, with a dot before it') end
  local schemas, table_count, field_count, index_count = {}, 0, 0, 0
  for name, given in pairs(declarations) do
    check_name(name, 'a table')
    local t = table_of(name, given, methods)
    schemas[name], table_count, field_count, index_count = t, table_count + 1, field_count + #t.names, index_count + #t.indexes
    if table_count > TABLES_MAX or field_count > FIELDS_MAX or index_count > INDEXES_MAX then
      refuse('an app has at most %d tables, with %d fields and %d indexes in all: move some to another namespace',
        TABLES_MAX, FIELDS_MAX, INDEXES_MAX)
    end
  end
  return schemas
end

local schemas_of = setmetatable({}, { __mode = 'k' }) -- by the result of define(), in which an app could change them

--- Notes the schemas of what define() returns, and returns that.
---@param db table
---@param schemas table<string, flotilla.TableSchema>
---@return table
function schema.attach(db, schemas)
  schemas_of[db] = schemas
  return db
end

--- Returns the tables of the revision that runs. It may have no file tables.lua, or use that name for something else.
---@return table<string, flotilla.TableSchema>
function schema.of_app()
  local has_tables, db = pcall(require, 'tables')
  return has_tables and schemas_of[db] or {}
end

return schema
