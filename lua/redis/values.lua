-- flotilla: redis/values.lua
-- The value of an element's row, which may be larger than a row can be. All types keep such a *large* value alike:
--
--   row                             value
--   jobs \0\0 GENERATION : 07       ''                    the element's row stays empty
--   jobs \0\0 GENERATION ; 07       PARTS LENGTH NAME     its note
--   jobs \0\0 PARTS : 0000          the first 256 KiB     its parts have a generation of their own
--
-- 1. Only the note makes a value large. A user cannot write a note, so no bytes of a value have a meaning.
-- 2. `head.large` counts the notes. Without any, nobody looks for one, and small elements cost nothing more.
-- 3. The note tells the length and the name (elements.name), so only a reply has to read the parts.
-- 4. Whoever deletes or overwrites an empty row calls values.release(). The parts then go by their generation's timer, so
--    one call can delete any number of large values.
--
-- The functions here change the head, and their caller saves it.
local name_of = require('redis.elements').name

local concat, format, match, sub = table.concat, string.format, string.match, string.sub

local WHOLE_MAX = 960 * 1024 -- bytes of a row's value
local VALUE_MAX = 14.5 * 1024 * 1024 -- as in a command. A script could make one that no reply has room for
local PART = 256 * 1024

local values = { WHOLE_MAX = WHOLE_MAX }

--- Returns what the rows of a generation's notes begin with.
---@param head redis.Head
---@return string
function values.notes(head) return head.row .. head.generation .. ';' end

---@param head redis.Head
---@param row string of an element
---@return string
local function note_row(head, row) return values.notes(head) .. sub(row, #head.prefix + 1) end

---@param call redis.Call
---@param head redis.Head
---@param row string
---@param stored string the row's value
---@return string? parts the prefix of their rows; nil: the value is not large
---@return integer length
---@return string? name
local function find_note(call, head, row, stored)
  local note = stored == '' and head.large and call.tx:get(note_row(head, row))
  if not note then return nil, #stored end
  local generation, length, name = match(note, '^(%x+) (%d+) (.*)')
  return head.row .. generation .. ':', tonumber(length) --[[@as integer]], name
end

-- ---- Reading ----

--- Returns the value of an element.
---@param call redis.Call
---@param head redis.Head
---@param row string
---@param stored string the row's value
---@return string
function values.read(call, head, row, stored)
  if stored ~= '' then return stored end
  local prefix, parts = find_note(call, head, row, stored), {}
  if not prefix then return stored end
  for i, part in ipairs(call.tx:scan { prefix = prefix }) do parts[i] = part.value end
  return concat(parts)
end

--- Returns the values of a page of rows.
---@param call redis.Call
---@param head redis.Head
---@param page flotilla.TxRow[]
---@return string[]
function values.read_page(call, head, page)
  local texts = {}
  for i = 1, #page do texts[i] = page[i].value end
  for i = 1, head.large and #page or 0 do texts[i] = values.read(call, head, page[i].key, texts[i]) end
  return texts
end

---@param call redis.Call
---@param head redis.Head
---@param row string
---@param stored string
---@return integer
function values.length(call, head, row, stored) return (select(2, find_note(call, head, row, stored))) end

---@param call redis.Call
---@param head redis.Head
---@param row string
---@param stored string
---@return string name elements.name() of the value
function values.name(call, head, row, stored)
  return stored == '' and select(3, find_note(call, head, row, stored)) or name_of(stored)
end

--- For a search: a row holds `value` if it stores the first result, and the second one confirms that.
---@param call redis.Call
---@param head redis.Head
---@param value string
---@return string stored
---@return (fun(row: string): boolean)? confirm nil: there is no need
function values.search(call, head, value)
  if #value <= WHOLE_MAX and (value ~= '' or not head.large) then return value end
  local name = name_of(value)
  return '', function(row) return values.name(call, head, row, '') == name end
end

-- ---- Writing ----

--- Writes the row of an element. If that had a large value, the caller has released it.
---@param call redis.Call
---@param head redis.Head
---@param row string
---@param value string
function values.put(call, head, row, value)
  local tx = call.tx
  if #value <= WHOLE_MAX then return tx:put(row, value) end
  if #value > VALUE_MAX then error(format('an element has %d bytes: at most %d; store it in pieces', #value, VALUE_MAX), 0) end
  local generation = tx:unique()
  for i = 0, (#value - 1) / PART do
    tx:put(head.row .. generation .. format(':%04x', i), sub(value, i * PART + 1, (i + 1) * PART))
  end
  tx:put(note_row(head, row), generation .. ' ' .. #value .. ' ' .. name_of(value))
  tx:put(row, '')
  head.large = (head.large or 0) + 1
end

--- Deletes a note, and sets the timer that removes its parts: heads.reclaim().
---@param call redis.Call
---@param head redis.Head
---@param row string of the note
---@param note string
function values.delete_note(call, head, row, note)
  local generation = match(note, '^%x+')
  call.tx:delete(row)
  call.tx:schedule(head.row .. generation .. ':', 0, '.redis', 'reclaim', head.row, generation)
  head.large = head.large and head.large > 1 and head.large - 1 or nil
end

--- Ends the large value of a row, if it has one. The caller deletes or overwrites the row.
---@param call redis.Call
---@param head redis.Head
---@param row string
function values.release(call, head, row)
  local note = head.large and call.tx:get(note_row(head, row))
  if note then values.delete_note(call, head, note_row(head, row), note) end
end

--- The same for a range of rows, without reading these.
---@param call redis.Call
---@param head redis.Head
---@param from string
---@param to string
function values.release_range(call, head, from, to)
  if not head.large then return end
  for _, note in ipairs(call.tx:scan { from = note_row(head, from), to = note_row(head, to) }) do
    values.delete_note(call, head, note.key, note.value)
  end
end

--- Gives the value of a row to another one of the same head. The caller has released that, and deletes the first one.
---@param call redis.Call
---@param head redis.Head
---@param from string
---@param to string
---@param stored string the value of the row `from`
function values.move(call, head, from, to, stored)
  local note = stored == '' and head.large and call.tx:get(note_row(head, from))
  call.tx:put(to, stored)
  if not note then return end
  call.tx:put(note_row(head, to), note)
  call.tx:delete(note_row(head, from))
end

return values
