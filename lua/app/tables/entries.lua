-- flotilla: app/tables/entries.lua
-- The entries of an index. The *id* of a row is its key without the table's prefix.
--
--   key     the index's prefix, the indexed fields, the id. A unique index leaves the id out, unless a field is missing
--   value   the id
--
-- An entry counts only while its row would make it. So nobody minds an entry whose row has expired or was changed.
local keys = require 'flotilla.keys'

local entries = { KEY_BYTES_MAX = 4096, GRACE_MS = 1000 } -- an entry outlives its row by this time

local encode, null = keys.encode, json.null

--- Returns the row in a stored value; nil if that is absent, or something else.
---@param value string?
---@return table?
function entries.decode(value)
  local row = value and native.decode_if_valid(value)
  return type(row) == 'table' and row or nil
end

--- Returns the key of a row's entry. Any row has one, also a row of another revision: what has no order counts as false.
---@param index flotilla.IndexSchema
---@param row table
---@param id string
---@return string key
---@return boolean is_exclusive  no other row may have this key
function entries.key(index, row, id)
  local key, names, is_exclusive = index.prefix, index.fields, index.unique
  for i = 1, #names do
    local x = row[names[i]]
    if x == nil or x == null or x ~= x or type(x) == 'table' then x, is_exclusive = false, false end
    key = key .. encode(x)
  end
  return is_exclusive and key or key .. id, is_exclusive
end

--- Returns the row for which an entry counts.
---@param index flotilla.IndexSchema
---@param key string
---@param id string      the entry's value
---@param value string?  that of the row with this id
---@return table?
function entries.row(index, key, id, value)
  local row = entries.decode(value)
  return row and entries.key(index, row, id) == key and row or nil
end

--- The same, but reads the row.
---@param tx flotilla.Tx
---@param index flotilla.IndexSchema
---@param key string
---@param id string?
---@return table?
function entries.read_row(tx, index, key, id)
  if not id or #index.rows + #id > entries.KEY_BYTES_MAX then return nil end
  return entries.row(index, key, id, tx:get(index.rows .. id))
end

--- Returns the id of another row that has this exclusive key.
---@param tx flotilla.Tx
---@param index flotilla.IndexSchema
---@param key string
---@param id string
---@return string?
function entries.rival(tx, index, key, id)
  local holder = tx:get(key)
  return holder ~= id and entries.read_row(tx, index, key, holder) and holder or nil
end

--- Returns the expiry for the entries of a stored row.
---@param tx flotilla.Tx
---@param row_key string
---@return flotilla.TxExpiry?
function entries.expiry(tx, row_key)
  local at = tx:expiry(row_key)
  return at and { expires_ms = at + entries.GRACE_MS }
end

--- Returns a key for a message. It consists of fields, so the log and the status do not show it.
---@param key string
---@return string
function entries.show(key) return native.quote(keys.text(key:sub(1, 120))) end

--- Says that two rows have the same exclusive key.
---@param index flotilla.IndexSchema
---@param id string
---@param rival string
---@param key string?  nil: its values are left out
---@return string
function entries.duplicate(index, id, rival, key)
  return ('the rows %s and %s have the same %s%s'):format(entries.show(index.rows .. rival), entries.show(index.rows .. id),
    table.concat(index.fields, ' and '), key and ': ' .. entries.show(key:sub(#index.prefix + 1)) or '')
end

--- Says that a row cannot have an entry.
---@param index flotilla.IndexSchema
---@param id string
---@return string
function entries.too_long(index, id)
  return ('the row %s is too long for the index %s: its %s and its key may have %d bytes together'):format(
    entries.show(index.rows .. id), index.path, table.concat(index.fields, ', '), entries.KEY_BYTES_MAX - #index.prefix)
end

return entries
