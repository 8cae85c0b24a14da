---@meta flotilla.tables
-- Type annotations of the module `flotilla.tables`, for editors. A node does not load this file.

---@alias flotilla.FieldType 'string'|'integer'|'number'|'boolean'|'table'|'string?'|'integer?'|'number?'|'boolean?'|'table?'

---@class flotilla.TableDeclaration
---@field key string[] the fields that identify a row
---@field fields table<string, flotilla.FieldType> with ?, a field may be missing
---@field indexes? table<string, { [integer]: string, unique: boolean? }>
---@field plain_writes? boolean allow writes that bypass the indexes, such as tx:put()

---@alias flotilla.Row table<string, any>

--- Its list has the values of the first fields.
---@class flotilla.TableRange
---@field [integer] any
---@field all? boolean true: it has no value on purpose
---@field from? any the lowest value of the next field; a list for several
---@field to? any the same; exclusive
---@field limit? integer
---@field reverse? boolean
---@field after? string the cursor of the page before

---@class flotilla.Index
local Index = {}

--- Finds a row by a unique index.
---@param tx flotilla.Tx
---@param ... any a value for each field of the index
---@return flotilla.Row?
function Index:get(tx, ...) end

---@param tx flotilla.Tx
---@param range? flotilla.TableRange
---@return flotilla.Row[] rows
---@return string? cursor only if the limit was reached
function Index:range(tx, range) end

--- Counts the rows that range() would return.
---@param tx flotilla.Tx
---@param range? flotilla.TableRange
---@return integer count
---@return string? cursor only if the limit was reached
function Index:count(tx, range) end

--- Returns false while the index is being built. Its other methods may raise an error then.
---@param tx flotilla.Tx
---@return boolean
function Index:is_ready(tx) end

---@class flotilla.Table
---@field [string] flotilla.Index
local Table = {}

---@param tx flotilla.Tx
---@param ... any a value for each field of the key
---@return flotilla.Row?
function Table:get(tx, ...) end

--- Raises { code = 'ALREADY_EXISTS' } if a row has this key, or this value of a unique index.
---@param tx flotilla.Tx
---@param row flotilla.Row
---@param expiry? flotilla.TxExpiry without a lease
function Table:insert(tx, row, expiry) end

--- Inserts a row, or replaces the one with its key.
---@param tx flotilla.Tx
---@param row flotilla.Row
---@param expiry? flotilla.TxExpiry without a lease
function Table:put(tx, row, expiry) end

---@param tx flotilla.Tx
---@param key any a list if it has several fields
---@param changes flotilla.Row json.null removes a field
---@param expiry? flotilla.TxExpiry nil: the row keeps its own
---@return flotilla.Row? row the new one; nil: there is none
function Table:update(tx, key, changes, expiry) end

---@param tx flotilla.Tx
---@param ... any a value for each field of the key
---@return flotilla.Row? row the old one
function Table:delete(tx, ...) end

---@param tx flotilla.Tx
---@param range? flotilla.TableRange
---@return flotilla.Row[] rows
---@return string? cursor only if the limit was reached
function Table:range(tx, range) end

--- Counts the rows that range() would return.
---@param tx flotilla.Tx
---@param range? flotilla.TableRange
---@return integer count
---@return string? cursor only if the limit was reached
function Table:count(tx, range) end

--- Starts a job that deletes all rows with their entries. Rows that are written before its end may be deleted too.
---@param tx flotilla.Tx
---@param done? string the procedure that gets (tx, the table's name) at the end
---@return string job its name
function Table:truncate(tx, done) end

local tables = {}

--- The app's file tables.lua returns the result.
---@param declarations table<string, flotilla.TableDeclaration>
---@return table<string, flotilla.Table>
function tables.define(declarations) end

return tables
