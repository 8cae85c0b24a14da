-- flotilla: app/tables/ranges.lua
-- Reads and counts ranges of a table, in the order of its key or of an index.
local cursor = require 'flotilla.tables.cursor'
local entries = require 'flotilla.tables.entries'
local fields = require 'flotilla.tables.fields'
local keys = require 'flotilla.keys'
local rows = require 'flotilla.tables.rows'
local stand_in = require 'flotilla.tables.stand_in'
local state = require 'flotilla.tables.state'

local ranges = {}

local SAMPLE_KEYS = 2
local OPTIONS = { all = true, from = true, to = true, after = true, limit = true, reverse = true }

---@class flotilla.TableOrder  of a key or an index
---@field path string
---@field prefix string
---@field fields string[]
---@field of flotilla.TableSchema

-- Returns the encoding of values for the fields after the first `skipped`.
---@param order flotilla.TableOrder
---@param skipped integer
---@param values any[]
---@param count integer
---@return string
local function encode_values(order, skipped, values, count)
  if skipped + count > #order.fields then
    error(('%s is ordered by %s, so it cannot take %d values'):format(order.path, table.concat(order.fields, ', '), skipped + count), 0)
  end
  local t, encoded = order.of, ''
  for i = 1, count do
    local name, x = order.fields[skipped + i], values[i]
    if x == nil then error(('%s.%s is nil: give a value, or json.null for the rows without one'):format(t.name, name), 0) end
    fields.check(t, name, x)
    encoded = encoded .. keys.encode(x ~= json.null and x)
  end
  return encoded
end

-- Checks a range, and returns how many values it begins with.
---@param call string  such as users:range
---@param range any
---@return integer
local function check_range(call, range)
  if type(range) ~= 'table' then error(('write %s(tx, { value, limit = 100 }), with a table'):format(call), 0) end
  local count = 0
  for name in pairs(range) do
    if type(name) == 'number' and name >= 1 and name % 1 == 0 then
      count = name
    elseif not OPTIONS[name] then
      error(('%s has no option %s: give values in the order of the fields, and all, from, to, after, limit or reverse'):format(
        call, fields.show(name)), 0)
    end
  end
  if range.limit ~= nil and not (type(range.limit) == 'number' and range.limit >= 1 and range.limit % 1 == 0) then
    error(('the limit of %s must be a whole number from 1, not %s'):format(call, fields.quote(range.limit)), 0)
  end
  return count
end

-- Lua cannot tell { tenant, limit = 20 } with a nil tenant from { limit = 20 }. So a range without a value says `all`.
-- A bound is enough only in an order of one field, where no value could stand before it.
---@param order flotilla.TableOrder
---@param call string
---@param range flotilla.TableRange
local function check_is_meant(order, call, range)
  if range.all == true or #order.fields == 1 and (range.from ~= nil or range.to ~= nil) then return end
  local text = ('%s has no value for %s, so it reads the rows of every %s: give one, or write all = true if you mean that'):format(
    call, order.fields[1], order.fields[1])
  if native.explicit_ranges then error(text, 0) end
  native.warn(text)
end

-- A nil at the end of a list, as in { tenant, user }, would widen the range too.
---@param order flotilla.TableOrder
---@param call string
---@param skipped integer  fields before those of the list
---@param values any[]
---@param count integer
local function check_is_whole(order, call, skipped, values, count)
  local lost, name = native.nils[values], order.fields[skipped + count + 1]
  if type(lost) ~= 'number' or lost <= count or not name or not native.explicit_ranges then return end
  native.report_mistake(('%s has nil for %s, so it reads the rows of every %s: give a value, or write all = true if you mean that')
    :format(call, name, name))
end

-- Without a cursor there is one result, so that `return db.users:count(tx, range)` gives the caller just a number.
---@param list any[]
---@param after string?
---@return integer
---@return string? cursor
local function counted(list, after)
  if after then return #list, after end
  return #list
end

-- Lets a scan go on after a key.
---@param scan flotilla.TxRange
---@param key string
local function pass(scan, key)
  if scan.reverse and key < scan.to then scan.to = key end
  if not scan.reverse and key >= scan.from then scan.from = native.key_after(key) or scan.to end
  if scan.from > scan.to then scan.from = scan.to end
end

-- Returns the argument of tx:scan() for a range.
---@param order flotilla.TableOrder
---@param method string
---@param range flotilla.TableRange
---@return flotilla.TxRange
local function scan_of(order, method, range)
  local call = order.path .. ':' .. method
  local count = check_range(call, range)
  if count == 0 then check_is_meant(order, call, range) end
  if count > 0 and range.all ~= true then check_is_whole(order, call, 0, range, count) end
  local prefix = order.prefix .. encode_values(order, 0, range, count)
  local function bound(given, open)
    if given == nil then return prefix .. open end
    local values = type(given) == 'table' and given or { given }
    if range.all ~= true then check_is_whole(order, call, count, values, #values) end
    return prefix .. encode_values(order, count, values, #values)
  end
  local scan = { from = bound(range.from, ''), to = bound(range.to, '\255'), limit = range.limit, reverse = range.reverse }
  if scan.from > scan.to then scan.from = scan.to end
  if range.after ~= nil and range.after ~= json.null then
    local key = cursor.decode(range.after)
    if not key or key:sub(1, #order.prefix) ~= order.prefix then
      error(('`after` must be a cursor that %s has returned, not %s'):format(call, fields.quote(range.after)), 0)
    end
    pass(scan, key)
  end
  return scan
end

---@param tx flotilla.Tx
---@param t flotilla.TableSchema
---@param method string
---@param range flotilla.TableRange?
---@return { key: string, value: string }[]
---@return string? cursor
local function scan_table(tx, t, method, range)
  local scan = scan_of({ path = t.name, prefix = t.prefix, fields = t.key, of = t }, method, range or {})
  local page = tx:scan(scan)
  return page, #page == scan.limit and cursor.encode(page[#page].key) or nil
end

---@param tx flotilla.Tx
---@param t flotilla.TableSchema
---@param range flotilla.TableRange?
---@return table[]
---@return string? cursor
function ranges.of_table(tx, t, range)
  local found, page, after = {}, scan_table(tx, t, 'range', range)
  for i, item in ipairs(page) do found[i] = rows.present(t, rows.decode(item.key, item.value)) end
  return found, after
end

---@param tx flotilla.Tx
---@param t flotilla.TableSchema
---@param range flotilla.TableRange?
---@return integer
---@return string? cursor
function ranges.count_rows(tx, t, range) return counted(scan_table(tx, t, 'count', range)) end

-- After its first fetch from a region, a call reads from the node's own replica. So a few keys go first.
---@param tx flotilla.Tx
---@param row_keys string[]
---@return table<string, string>
local function read_rows(tx, row_keys)
  if #row_keys > 4 * SAMPLE_KEYS then
    local sample = {}
    for i = 1, SAMPLE_KEYS do sample[i] = row_keys[math.ceil(#row_keys * (i - 0.5) / SAMPLE_KEYS)] end
    tx:get_many(sample)
  end
  return tx:get_many(row_keys)
end

-- Also a count reads the rows, because only they tell whether an entry counts.
---@param tx flotilla.Tx
---@param index flotilla.IndexSchema
---@param method string
---@param range flotilla.TableRange?
---@return any[]  the rows; for a count, true in place of each
---@return string? cursor
local function scan_index(tx, index, method, range)
  local scan, t, found = scan_of(index --[[@as flotilla.TableOrder]], method, range or {}), assert(index.of), {}
  local limit, skipped = scan.limit, 0
  while true do
    local page, row_keys, before, last = tx:scan(scan), {}, #found, nil -- before the state, because a call runs at its first key
    if not state.of_index(tx, index) then page, last = stand_in.scan(tx, index, scan) end
    for i, entry in ipairs(page) do row_keys[i] = (t.prefix .. entry.value):sub(1, entries.KEY_BYTES_MAX) end
    local values = read_rows(tx, row_keys)
    for i, entry in ipairs(page) do
      local row = entries.row(index, entry.key, entry.value, values[row_keys[i]])
      found[#found + 1] = row and (method == 'count' or rows.present(t, row))
      if #found == limit then return found, cursor.encode(last or entry.key) end
    end
    if #page ~= scan.limit then return found, nil end
    pass(scan, page[#page].key)
    skipped = skipped + #page - (#found - before)
    scan.limit = limit - #found + skipped -- pages grow while many entries do not count
  end
end

---@param tx flotilla.Tx
---@param index flotilla.IndexSchema
---@param range flotilla.TableRange?
---@return table[]
---@return string? cursor
function ranges.of_index(tx, index, range) return scan_index(tx, index, 'range', range) end

---@param tx flotilla.Tx
---@param index flotilla.IndexSchema
---@param range flotilla.TableRange?
---@return integer
---@return string? cursor
function ranges.count_by_index(tx, index, range) return counted(scan_index(tx, index, 'count', range)) end

---@param tx flotilla.Tx
---@param index flotilla.IndexSchema
---@param ... any
---@return table?
function ranges.get_by_index(tx, index, ...)
  local count = select('#', ...)
  if not index.unique or count ~= #index.fields then
    error(('%s:get needs a unique index, and a value for each of its fields: use %s:range'):format(index.path, index.path), 0)
  end
  local key = index.prefix .. encode_values(index --[[@as flotilla.TableOrder]], 0, { ... }, count)
  local id = #key <= entries.KEY_BYTES_MAX and tx:get(key) or nil
  if not state.of_index(tx, index) then
    local entry = stand_in.scan(tx, index, { from = key, to = #key < entries.KEY_BYTES_MAX and key .. '\1' or key, limit = 1 })[1]
    id = entry and entry.value
  end
  local row = entries.read_row(tx, index, key, id)
  return row and rows.present(assert(index.of), row)
end

return ranges
