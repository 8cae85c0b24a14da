-- flotilla: app/tables/replaced.lua
-- The entries of a *replaced* index: one that the revision lacks, but that guards and serves until its successor is whole.
--
-- A successor with the same name has the same prefix, so rules go on covering it. It may then want a key that the replaced
-- index has for another row. It may also allow two rows that have one key there. So such an entry has two places:
--
--   its key                             where it was, until its row is written or the key is wanted
--   its key, 00, the id if that lacks   its *spare key*, in the same order. No part begins with 00, so it is always free
local entries = require 'flotilla.tables.entries'

local replaced = {}

--- Returns true if `new` has all fields of `old`, or forbids all that it does.
--- One call may ask that for 10,000 pairs, so it allocates nothing. The last fields are the likeliest to differ.
---@param new flotilla.IndexSchema|flotilla.IndexState
---@param old flotilla.IndexSchema|flotilla.IndexState
---@return boolean
function replaced.resembles(new, old)
  local more, fewer = new.fields, old.fields
  if #more < #fewer and new.unique and old.unique then more, fewer = fewer, more end
  for i = #fewer, 1, -1 do
    local name, at = fewer[i], #more
    while more[at] ~= name do
      if at == 1 then return false end
      at = at - 1
    end
  end
  return true
end

--- Returns true if `old` stays until `new` is whole. Any unique index may succeed another one: only the app knows whether a
--- field follows from another, as a lower-case address does.
---@param new flotilla.IndexSchema|flotilla.IndexState
---@param old flotilla.IndexSchema|flotilla.IndexState
---@return boolean
function replaced.is_successor(new, old) return new.unique and old.unique or replaced.resembles(new, old) end

--- Returns those that have their entries among the ones of `index`.
---@param all flotilla.IndexSchema[]?
---@param index flotilla.IndexSchema
---@return flotilla.IndexSchema[]?  nil: none
function replaced.beside(all, index)
  local found = {}
  for _, old in ipairs(all or {}) do found[#found + 1] = old.name == index.name and old or nil end
  return found[1] and found
end

---@param old flotilla.IndexSchema
---@param row table
---@param id string
---@return string spare_key
---@return string key
function replaced.keys(old, row, id)
  local key, is_exclusive = entries.key(old, row, id)
  return key .. '\0' .. (is_exclusive and id or ''), key
end

--- Appends the keys at which a row that is written gets its entries.
---@param all flotilla.IndexSchema[]
---@param row table
---@param id string
---@param list string[]
function replaced.add_spare_keys(all, row, id, list)
  for _, old in ipairs(all) do
    list[#list + 1] = replaced.keys(old, row, id)
    if #list[#list] > entries.KEY_BYTES_MAX then error(entries.too_long(old, id), 0) end
  end
end

---@param tx flotilla.Tx
---@param old flotilla.IndexSchema
---@param id string
---@return table?
local function read_row(tx, old, id) return #old.rows + #id <= entries.KEY_BYTES_MAX and entries.decode(tx:get(old.rows .. id)) or nil end

--- Returns true if the row would make this entry.
---@param old flotilla.IndexSchema
---@param key string
---@param row table
---@param id string
---@return boolean
function replaced.counts(old, key, row, id)
  local spare, usual = replaced.keys(old, row, id)
  return key == spare or key == usual
end

--- Returns true if an entry counts in one of these indexes.
---@param tx flotilla.Tx
---@param all flotilla.IndexSchema[]?
---@param key string
---@param id string
---@return boolean
function replaced.needs(tx, all, key, id)
  for _, old in ipairs(all or {}) do
    local row = read_row(tx, old, id)
    if row and replaced.counts(old, key, row, id) then return true end
  end
  return false
end

--- Frees a key for the row `id`: the entries of another row there go to their spare keys.
---@param tx flotilla.Tx
---@param all flotilla.IndexSchema[]
---@param key string
---@param id string
function replaced.make_room(tx, all, key, id)
  local holder = tx:get(key) or id
  local row = holder ~= id and read_row(tx, all[1], holder)
  if not row then return end
  for _, old in ipairs(all) do
    local spare, usual = replaced.keys(old, row, holder)
    if key == usual and #spare <= entries.KEY_BYTES_MAX then native.put(tx, spare, holder, entries.expiry(tx, old.rows .. holder)) end
  end
end

-- Returns the exclusive key of a row that is written, if it has one, and whether the write changes it.
---@param index flotilla.IndexSchema
---@param row table
---@param id string
---@param before table?
---@return string?
---@return boolean
local function claim(index, row, id, before)
  local key, is_exclusive = entries.key(index, row, id)
  if not is_exclusive or #key >= entries.KEY_BYTES_MAX then return nil, false end
  return key, not before or entries.key(index, before, id) ~= key
end

--- Returns the one of `indexes` in which `row` would duplicate a row that it also duplicates in a replaced index.
--- A write that changes the key in neither index makes no duplicate, even if the row has one.
---@param tx flotilla.Tx
---@param all flotilla.IndexSchema[]
---@param indexes flotilla.IndexSchema[]
---@param row table
---@param id string
---@param before table?  the stored row
---@return flotilla.IndexSchema?
function replaced.find_violated(tx, all, indexes, row, id, before)
  local wanted, is_new, is_any_new = {}, {}, false
  for i, index in ipairs(indexes) do
    wanted[i], is_new[i] = claim(index, row, id, before)
    is_any_new = is_any_new or is_new[i]
  end
  local is_cleared = { [id] = true } -- rows that are duplicates in none of `indexes`
  for _, old in ipairs(next(wanted) and all or {}) do
    local key, is_new_in_old = claim(old, row, id, before)
    for _, entry in ipairs(key and (is_new_in_old or is_any_new) and tx:scan { from = key, to = key .. '\1' } or {}) do
      local other = entry.value
      local rival = not is_cleared[other] and read_row(tx, old, other)
      if rival and entries.key(old, rival, other) == key then
        for i, index in ipairs(indexes) do
          if wanted[i] and (is_new_in_old or is_new[i]) and entries.key(index, rival, other) == wanted[i] then return index end
        end
        is_cleared[other] = is_new_in_old
      end
    end
  end
  return nil
end

--- Deletes all entries of a row, in a table that has replaced indexes. Any key may be of another row there.
---@param tx flotilla.Tx
---@param all flotilla.IndexSchema[]
---@param indexes flotilla.IndexSchema[]  the table's other ones
---@param row table
---@param id string
function replaced.delete_entries(tx, all, indexes, row, id)
  local function delete(key)
    if #key <= entries.KEY_BYTES_MAX and tx:get(key) == id then native.delete(tx, key) end
  end
  for _, index in ipairs(indexes) do delete((entries.key(index, row, id))) end
  for _, old in ipairs(all) do
    local spare, usual = replaced.keys(old, row, id)
    delete(spare)
    delete(usual)
  end
end

return replaced
