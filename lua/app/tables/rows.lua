-- flotilla: app/tables/rows.lua
-- Reads and writes single rows, and keeps their index entries in step.
--
-- A stored row may have fields of another revision. Readers do not see them, and writers keep them.
local entries = require 'flotilla.tables.entries'
local fields = require 'flotilla.tables.fields'
local keys = require 'flotilla.keys'
local replaced = require 'flotilla.tables.replaced'
local state = require 'flotilla.tables.state'

local rows = {}

local VALUE_BYTES_MAX = 960 * 1024
local KEEP, NONE = { keep = true }, {}

local allows, encode, null = fields.allows, keys.encode, json.null
local put, delete = native.put, native.delete

--- Returns the declared fields of a row.
---@param t flotilla.TableSchema
---@param stored table
---@return table
function rows.present(t, stored)
  local row, names = {}, t.names
  for i = 1, #names do row[names[i]] = stored[names[i]] end
  return row
end

---@param key string
---@param value string
---@return table
function rows.decode(key, value)
  return entries.decode(value) or error(('the value of %s is no row: a plain write has made it, so delete or replace it'):format(
    entries.show(key)), 0)
end

-- Returns the id for the values of the key fields.
---@param t flotilla.TableSchema
---@param ... any
---@return string
local function id_of(t, ...)
  local names = t.key
  if select('#', ...) ~= #names then
    local given = type((...)) == 'table' and 'a table' or select('#', ...)
    error(('the key of %s is %s: give one value for each field, not %s'):format(t.name, table.concat(names, ', '), given), 0)
  end
  for i = 1, #names do fields.check(t, names[i], (select(i, ...))) end
  return encode(...)
end

-- Checks a whole row. One with a metatable is read only once, because its __index may give other values later.
---@param t flotilla.TableSchema
---@param row any
---@return string id
---@return table row  without a metatable
local function check_row(t, row)
  if type(row) ~= 'table' then error(('a row of %s is a table of its fields, not %s'):format(t.name, fields.quote(row)), 0) end
  local kinds, names, id = t.fields, t.names, ''
  for name, x in pairs(row) do
    if not kinds[name] then fields.check(t, name, x) end
  end
  if getmetatable(row) ~= nil then row = rows.present(t, row) end
  for i = 1, #names do
    local name = names[i]
    if not allows[kinds[name]](row[name]) then fields.check(t, name, row[name]) end
  end
  for i = 1, #t.key do id = id .. encode(row[t.key[i]]) end
  return id, row
end

local DUPLICATE = { __tostring = function(problem) return problem.code .. ': ' .. problem.message end, __metatable = false }

---@param t flotilla.TableSchema
---@param names string[]
---@param row table
local function raise_duplicate(t, names, row)
  local paths, values = {}, {}
  for i, name in ipairs(names) do paths[i], values[i] = t.name .. '.' .. name, fields.quote(row[name]) end
  local duplicate = table.concat(paths, ', ') -- the caller gets this too
  local message = ('%s must be unique%s, and another row has %s'):format(duplicate, names[2] and ' together' or '',
    table.concat(values, ', '))
  error(setmetatable({ code = 'ALREADY_EXISTS', message = message, table = t.name, field = names[1], duplicate = duplicate }, DUPLICATE))
end

---@param t flotilla.TableSchema
---@param expiry any
local function check_expiry(t, expiry)
  local is_valid, count = type(expiry) == 'table' and getmetatable(expiry) == nil, 0
  for name, x in pairs(is_valid and expiry or NONE) do
    if name ~= 'keep' then
      count = count + 1
      is_valid = count == 1 and (name == 'ttl_ms' or name == 'expires_ms') and type(x) == 'number' and x > 0 and math.floor(x) == x
    end
  end
  if not is_valid then error(('the expiry of a row of %s is { ttl_ms = N } or { expires_ms = TIME }, above 0'):format(t.name), 0) end
end

-- Returns the expiry for the entries of a row that is written, and whether it may differ from the one that they have.
---@param tx flotilla.Tx
---@param key string
---@param old table?
---@param expiry flotilla.TxExpiry
---@return flotilla.TxExpiry?
---@return boolean
local function expiry_of_entries(tx, key, old, expiry)
  if old and expiry.keep then return entries.expiry(tx, key), false end
  if expiry.ttl_ms then return { ttl_ms = expiry.ttl_ms + entries.GRACE_MS }, true end
  if expiry.expires_ms then return { expires_ms = expiry.expires_ms + entries.GRACE_MS }, true end
  return nil, old ~= nil and tx:expiry(key) ~= nil
end

-- Deletes the entries that only the old row has. An exclusive key may be of another row, unless the index is ready.
---@param tx flotilla.Tx
---@param indexes flotilla.IndexSchema[]
---@param former flotilla.IndexSchema[]?  the replaced ones. If there are any, a write deletes all entries, and makes them anew
---@param id string
---@param old table
---@param new table?
local function delete_entries(tx, indexes, former, id, old, new)
  if former then return replaced.delete_entries(tx, former, indexes, old, id) end
  for _, index in ipairs(indexes) do
    local key, is_exclusive = entries.key(index, old, id)
    local stays = new and entries.key(index, new, id) == key
    if not stays and #key <= entries.KEY_BYTES_MAX and (not is_exclusive or tx:get(key) == id) then delete(tx, key) end
  end
end

-- Writes a row. A procedure may catch an error and go on. So all checks come first, and all writes are in one
-- native.must(). There any error, such as that of too many writes, ends the call.
---@param tx flotilla.Tx
---@param t flotilla.TableSchema
---@param id string
---@param old table?
---@param new table
---@param expiry flotilla.TxExpiry?
local function write(tx, t, id, old, new, expiry)
  if expiry ~= nil and expiry ~= KEEP then check_expiry(t, expiry) end
  local key, value, indexes, former = t.prefix .. id, msgpack.encode(new), state.maintained(tx, t)
  if #value > VALUE_BYTES_MAX then error(('a row of %s has %d bytes: at most %d'):format(t.name, #value, VALUE_BYTES_MAX), 0) end
  if not indexes[1] and not former then return put(tx, key, value, expiry) end
  local added, its_expiry, is_renewed = {}, expiry_of_entries(tx, key, old, expiry or NONE)
  for i = 1, #indexes do
    local index = indexes[i]
    local entry, is_exclusive = entries.key(index, new, id)
    local is_new = not old or entries.key(index, old, id) ~= entry
    if #entry > entries.KEY_BYTES_MAX then
      if is_new then error(entries.too_long(index, id), 0) end
    elseif is_new or is_renewed or former then
      local rival = is_exclusive and entries.rival(tx, index, entry, id)
      if is_new and rival then raise_duplicate(t, index.fields, new) end
      if not rival then added[#added + 1] = entry end
    end
  end
  local violated = former and replaced.find_violated(tx, former, indexes, new, id, old)
  if violated then raise_duplicate(t, violated.fields, new) end
  if former then replaced.add_spare_keys(former, new, id, added) end
  native.must(function()
    put(tx, key, value, expiry)
    if old then delete_entries(tx, indexes, former, id, old, new) end
    for i = 1, #added do
      if former then replaced.make_room(tx, former, added[i], id) end
      put(tx, added[i], id, its_expiry)
    end
  end)
end

---@param tx flotilla.Tx
---@param t flotilla.TableSchema
---@param ... any  the key
---@return table?
function rows.get(tx, t, ...)
  local key = t.prefix .. id_of(t, ...)
  local value = tx:get(key)
  return value and rows.present(t, rows.decode(key, value))
end

---@param tx flotilla.Tx
---@param t flotilla.TableSchema
---@param row table
---@param expiry flotilla.TxExpiry?
function rows.insert(tx, t, row, expiry)
  local id, new = check_row(t, row)
  if tx:get(t.prefix .. id) then raise_duplicate(t, t.key, new) end
  write(tx, t, id, nil, new, expiry)
end

---@param tx flotilla.Tx
---@param t flotilla.TableSchema
---@param row table
---@param expiry flotilla.TxExpiry?
function rows.put(tx, t, row, expiry)
  local id, checked = check_row(t, row)
  local old, new = entries.decode(tx:get(t.prefix .. id)), rows.present(t, checked)
  for name, x in pairs(old or NONE) do
    if not t.fields[name] then new[name] = x end
  end
  write(tx, t, id, old, new, expiry)
end

-- A caller's null arrives as nil. It may mean "remove the field" or "keep it", so only the procedure can decide.
---@param t flotilla.TableSchema
---@param changes table
---@param expiry flotilla.TxExpiry?
local function check_changes(t, changes, expiry)
  local lost = native.nils[changes]
  if lost ~= nil and changes[lost] == nil then
    native.report_mistake(("%s:update would ignore the caller's null for %s: leave the field out to keep it; to remove it, set it to "
      .. 'json.null, which json.decode() makes of a null'):format(t.name, fields.show(lost)))
  elseif expiry == nil and next(changes) == nil then
    native.report_mistake(('%s:update has no changes, because a nil is none: write `value or json.null` to remove a field, '
      .. 'or skip the update'):format(t.name))
  end
end

---@param tx flotilla.Tx
---@param t flotilla.TableSchema
---@param which any  the key; a list if it has several fields
---@param changes table
---@param expiry flotilla.TxExpiry?
---@return table?
function rows.update(tx, t, which, changes, expiry)
  if type(changes) ~= 'table' then
    error(('write %s:update(tx, key, { field = value }); a key of several fields is a list'):format(t.name), 0)
  end
  check_changes(t, changes, expiry)
  local id = type(which) == 'table' and id_of(t, unpack(which)) or id_of(t, which)
  local key = t.prefix .. id
  local value = tx:get(key)
  local old, new = value and rows.decode(key, value), value and rows.decode(key, value) or {}
  for name, x in pairs(changes) do
    if t.fields[name] or x ~= null then fields.check(t, name, x) end -- null also removes a field that was dropped
    if x == null then new[name] = nil else new[name] = x end
  end
  if not old then return nil end
  for _, name in ipairs(t.key) do
    if changes[name] ~= nil and (old[name] == nil or encode(changes[name]) ~= encode(old[name])) then
      error(('%s.%s is in the key, so it cannot change: delete the row, and insert another'):format(t.name, name), 0)
    end
  end
  write(tx, t, id, old, new, expiry == nil and KEEP or expiry)
  return rows.present(t, new)
end

--- Deletes a stored row with its entries, and returns it.
---@param tx flotilla.Tx
---@param t flotilla.TableSchema
---@param id string
---@param value string
---@return table
function rows.remove(tx, t, id, value)
  local old, indexes, former = entries.decode(value) or NONE, state.maintained(tx, t)
  native.must(function()
    delete(tx, t.prefix .. id)
    delete_entries(tx, indexes, former, id, old, nil)
  end)
  return old
end

---@param tx flotilla.Tx
---@param t flotilla.TableSchema
---@param ... any  the key
---@return table?
function rows.delete(tx, t, ...)
  local id = id_of(t, ...)
  local value = tx:get(t.prefix .. id)
  if not value then return nil end
  return rows.present(t, rows.remove(tx, t, id, value))
end

return rows
