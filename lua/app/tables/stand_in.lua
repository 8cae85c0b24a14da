-- flotilla: app/tables/stand_in.lua
-- Reads an index that is not whole yet, through the one that it replaces.
--
--   wanted    (city, age)  London, from 18, limit 10
--   read      (city)       all of London: one *group*, whose rows are then filtered and sorted
--
-- A group has the rows that are equal in all fields by which both indexes are ordered. After a renaming that is one row.
-- Until a unique index is whole, rows may have the same key in it. So they are ordered by their spare keys (replaced.lua).
local entries = require 'flotilla.tables.entries'
local keys = require 'flotilla.keys'
local replaced = require 'flotilla.tables.replaced'
local schema = require 'flotilla.tables.schema'
local state = require 'flotilla.tables.state'

local stand_in = {}

local PAGE_KEYS = 250

-- Returns the whole indexes that the revision lacks, and whose successor this one is. Until it settles they are not `replaced`.
---@param tx flotilla.Tx
---@param index flotilla.IndexSchema
---@return flotilla.IndexSchema[]
local function predecessors(tx, index)
  local t, found, declared = assert(index.of), {}, {}
  local stored = state.peek(tx, t)
  local function consider(old)
    if replaced.is_successor(index, old) then table.insert(found, old.signature == index.signature and 1 or #found + 1, old) end
  end
  for _, one in ipairs(t.indexes) do declared[one.name] = one.signature end
  for _, old in ipairs(stored.replaced or {}) do consider(old) end
  for name, known in pairs(stored.indexes) do
    if state.is_whole(known) and declared[name] ~= known.signature then consider(schema.index(t.name, name, known)) end
  end
  return found
end

---@class flotilla.StandIn  a way to read a range of an index
---@field old flotilla.IndexSchema
---@field range flotilla.TxRange              of `old`
---@field given number                        how many of its fields have one value there
---@field group_of fun(key: string): string?  for a key of the index

-- Returns the range of `old` that has the rows of a range of `index`; nil if only all its entries do.
---@param index flotilla.IndexSchema
---@param old flotilla.IndexSchema
---@param scan flotilla.TxRange
---@return flotilla.StandIn?
local function translate(index, old, scan)
  local from, to = scan.from:sub(#index.prefix + 1), scan.to:sub(#index.prefix + 1)
  if old.signature == index.signature then
    local head = keys.head(from, #old.fields)
    if head and from:byte(#head + 1) == 0 then from = head end -- any of its rows may have the usual key
    local range = { from = old.prefix .. from, to = old.prefix .. to }
    return { old = old, range = range, given = math.huge, group_of = function(key) return key end }
  end
  local values, fixed = {}, 0 -- of the first fields, as far as the range has only one
  for i, name in ipairs(index.fields) do
    local value = keys.head(from, 1)
    if not value or value ~= keys.head(to, 1) then break end
    values[name], fixed, from, to = value, i, from:sub(#value + 1), to:sub(#value + 1)
  end
  local prefix, at, shared = old.prefix, 1, 0
  while values[old.fields[at]] do prefix, at = prefix .. values[old.fields[at]], at + 1 end
  while old.fields[at + shared] and old.fields[at + shared] == index.fields[fixed + shared + 1] do shared = shared + 1 end
  if at == 1 and shared == 0 then return nil end
  local last = keys.head(to, shared)
  local range = { from = prefix .. (keys.head(from, shared) or from), to = prefix .. (last and last .. '\255' or to) }
  return { old = old, range = range, given = at - 1, group_of = function(key) return keys.head(key, 1 + fixed + shared) end }
end

-- Returns the entries that `index` would have in `scan`, in no order: whole groups, until there are enough.
---@param tx flotilla.Tx
---@param index flotilla.IndexSchema
---@param way flotilla.StandIn
---@param scan flotilla.TxRange
---@return { key: string, value: string, spare: string }[]
local function collect(tx, index, way, scan)
  local old, range, group_of = way.old, way.range, way.group_of
  local found, is_found, wanted = {}, {}, scan.limit or math.huge
  range.reverse, range.limit = scan.reverse, math.min(wanted + 1, PAGE_KEYS)
  while true do
    local page, row_keys = tx:scan(range), {}
    for i, entry in ipairs(page) do row_keys[i] = (old.rows .. entry.value):sub(1, entries.KEY_BYTES_MAX) end
    local values = tx:get_many(row_keys)
    for i, entry in ipairs(page) do
      local id = entry.value
      local row = not is_found[id] and entries.decode(values[row_keys[i]])
      if row and replaced.counts(old, entry.key, row, id) then
        local spare, key = replaced.keys(index, row, id)
        if #found >= wanted and group_of(key) ~= group_of(found[#found].key) then return found end
        local is_wanted = spare >= scan.from and spare < scan.to and scan.from ~= key .. '\0' -- which is after all rows of the key
        if is_wanted then found[#found + 1], is_found[id] = { key = key, value = id, spare = spare }, true end
      end
    end
    if #page < range.limit then return found end
    if range.reverse then range.to = page[#page].key else range.from = native.key_after(page[#page].key) end
    range.limit = math.min(2 * range.limit, PAGE_KEYS)
  end
end

--- Returns what tx:scan() would if the index were whole. Raises an error if no other index can tell.
---@param tx flotilla.Tx
---@param index flotilla.IndexSchema  a declared one
---@param scan flotilla.TxRange
---@return { key: string, value: string }[]
---@return string? last  where the page ends, if that is between rows with the same key
function stand_in.scan(tx, index, scan)
  local best
  for _, old in ipairs(predecessors(tx, index)) do
    if scan.from == scan.to then return {} end
    local way = translate(index, old, scan)
    if way and (not best or way.given > best.given) then best = way end
  end
  if not best then
    error(('the index %s is not ready: see flotilla app status; a procedure can ask %s:is_ready(tx)'):format(index.path, index.path), 0)
  end
  local found = collect(tx, index, best, scan)
  table.sort(found, scan.reverse and function(a, b) return a.spare > b.spare end or function(a, b) return a.spare < b.spare end)
  local limit = scan.limit or #found
  local last = found[limit + 1] and found[limit + 1].key == found[limit].key and found[limit].spare or nil
  for i = #found, limit + 1, -1 do found[i] = nil end
  return found, last
end

--- Returns true if the index is ready, or was only renamed: then no read of it fails, or needs large groups.
---@param tx flotilla.Tx
---@param index flotilla.IndexSchema  a declared one
---@return boolean
function stand_in.is_ready(tx, index)
  if native.seeks_home() then return true end -- else the state would become the call's home, however far that is
  local _, is_ready = state.of_index(tx, index)
  if is_ready then return true end
  local old = predecessors(tx, index)[1]
  return old ~= nil and old.signature == index.signature and old.name ~= index.name
end

return stand_in
