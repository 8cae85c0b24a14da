-- flotilla: redis/deadlines.lua
-- The *deadlines* of a hash: the times at which single fields expire. Such a field has three more rows:
--
--   row                                       value
--   user:7 \0\0 GENERATION : token            8c1f        the field
--   user:7 \0\0 GENERATION t: n token         TIME        for HTTL
--   user:7 \0\0 GENERATION t: o TIME token                in the order of time. `TIME token` is the field's *place*
--   user:7 \0\0 GENERATION t: s TIME token                its *sentinel*
--
-- The head's `extra` has their count, the first and the last place, and `seen`: see redis.Deadlines. A hash without
-- deadlines has none of this, and one with them is not packed.
--
-- 1. Any number of fields may expire at once. So they are only hidden, and `head.count` includes them, until the timer of
--    the generation has removed them in steps.
-- 2. A field that was seen expired must not be alive for a slower call, whose time is earlier. But a reader cannot write;
--    it can only end a value (native.end_value). So it ends the sentinel. A call that misses one knows that its time is over.
-- 3. A value is ended before the call's reads are checked, so the field may have been renewed meanwhile. Therefore the
--    sentinel is a row of its own, and has the time in its key.
-- 4. A call ends only the sentinels that its search passes. That search depends only on the head and on what it finds, so
--    a slower call takes the same way, and gets at least as far. Whoever changes a deadline saves `seen` with it.
--
-- A command first calls deadlines.advance(). The functions here change the head, and their caller saves it.
local native = require 'redis.native'
local rows = require 'redis.rows'
local values = require 'redis.values'

local byte, format, match, sub, tonumber = string.byte, string.format, string.match, string.sub, tonumber

local DIGITS = 14 -- of a time
local STEP = 1000 -- fields that a timer removes at once. It runs some 20 times a second, and must keep up with the writers
local FETCHED = 8 -- of these in one round trip, if they are in another region. So many whole rows fit into any budget

local deadlines = { TIME_MAX = 2 ^ 46 - 1 }

---@class redis.Deadlines
---@field count integer
---@field seen integer the latest deadline that is known to have passed, or 0
---@field first string place. Until deadlines.tighten(), this and `last` may be of a deadline that is gone
---@field last string place
---@field text? string the `extra` that stands for all this

---@class redis.Head
---@field deadlines? redis.Deadlines as they were decoded last

---@param head redis.Head of any type
---@return boolean
function deadlines.exist(head) return head.type == 'hash' and head.extra ~= '' and byte(head.extra) ~= 255 end

--- Returns a head for the rows of the deadlines. They are copied and reclaimed like a generation of their own.
---@param head redis.Head
---@return redis.Head head with only `row`, `generation` and `prefix`
function deadlines.rows_of(head)
  local generation = head.generation .. 't'
  local of_deadlines = { row = head.row, generation = generation, prefix = head.row .. generation .. ':' }
  return of_deadlines
end

---@param head redis.Head
---@return string prefix of the rows by name
function deadlines.by_name(head) return head.row .. head.generation .. 't:n' end

---@param head redis.Head
---@return string prefix of the rows by place
local function by_place(head) return head.row .. head.generation .. 't:o' end

---@param head redis.Head
---@param place string
---@return string row
local function sentinel(head, place) return head.row .. head.generation .. 't:s' .. place end

---@param time number
---@return string
local function digits(time) return format('%014d', time) end

---@param place string
---@return integer
local function time_of(place) return tonumber(sub(place, 1, DIGITS)) --[[@as integer]] end

---@param head redis.Head
---@return redis.Deadlines
local function decode(head)
  local text, all = head.extra, head.deadlines
  if all and all.text == text then return all end
  local count, seen, length, at = match(text, '^(%d+) (%d+) (%d+) ()')
  local first, last = sub(text, at, at + length - 1), sub(text, at + length)
  all = { count = tonumber(count) --[[@as integer]], seen = tonumber(seen) --[[@as integer]], first = first, last = last, text = text }
  head.deadlines = all
  return all
end

---@param head redis.Head
---@param all redis.Deadlines
local function encode(head, all)
  all.text = all.count == 0 and '' or format('%d %d %d ', all.count, all.seen, #all.first) .. all.first .. all.last
  head.extra, head.deadlines = all.text, all
end

--- Returns about how many bytes the rows of the deadlines have.
---@param head redis.Head of any type
---@return integer
function deadlines.bytes(head)
  if not deadlines.exist(head) then return 0 end
  local all = decode(head)
  return 3 * all.count * (#by_place(head) + #all.first)
end

--- Returns the first or last place of a range of places.
---@param call redis.Call
---@param head redis.Head
---@param from string
---@param to string exclusive
---@param reverse? boolean
---@return string?
local function find_place(call, head, from, to, reverse)
  local prefix = by_place(head)
  local row = from < to and call.tx:scan({ from = prefix .. from, to = prefix .. to, reverse = reverse, limit = 1 })[1]
  return row and sub(row.key, #prefix + 1) or nil
end

-- ---- What has expired ----

--- Whether the time of a place has passed, for this call or a faster one. If so, it has for all later calls that ask.
---@param call redis.Call
---@param head redis.Head
---@param place string
---@return boolean
local function has_passed(call, head, place)
  local row = sentinel(head, place)
  if time_of(place) <= call.tx.now then native.end_value(row, '') end
  return time_of(place) <= call.tx.now or not call.tx:get(row)
end

--- Finds out which fields have expired, by the time of this call or of a faster one. The steps double while they reach
--- deadlines that have passed, and halve otherwise, so a backlog of any length takes a few dozen reads.
---@param call redis.Call
---@param head redis.Head with deadlines
---@return integer seen fields with a deadline up to this have expired
function deadlines.advance(call, head)
  local all = decode(head)
  local seen, step, beyond = all.seen, 1, time_of(all.last) + 1
  while step >= 1 do
    local time = seen + step
    local place = time < beyond and (time <= time_of(all.first) and all.first or find_place(call, head, digits(time), all.last .. '\0'))
    if place and has_passed(call, head, place) then
      seen, step = time_of(place), step * 2
    else
      beyond, step = math.min(time, beyond), step / 2
    end
  end
  if seen > all.seen then
    all.seen = seen
    encode(head, all)
  end
  return seen
end

--- Whether all fields have expired, and so has the key. It needs no deadlines.advance().
---@param head redis.Head with deadlines
---@param now integer
---@return boolean
function deadlines.is_over(head, now)
  local all = decode(head)
  return all.count == head.count and time_of(all.last) <= math.max(all.seen, now)
end

---@param head redis.Head with deadlines
---@return integer the earliest one
function deadlines.first(head) return time_of(decode(head).first) end

--- Returns the latest deadline that has passed, or 0.
---@param head redis.Head of a hash
---@return integer
function deadlines.seen(head) return deadlines.exist(head) and decode(head).seen or 0 end

--- Whether there are expired fields, which must be hidden.
---@param head redis.Head of a hash
---@return boolean
function deadlines.hide(head)
  if not deadlines.exist(head) then return false end
  local all = decode(head)
  return time_of(all.first) <= all.seen
end

---@param call redis.Call
---@param head redis.Head of a hash
---@param name string
---@return integer? deadline
function deadlines.get(call, head, name)
  return deadlines.exist(head) and tonumber(call.tx:get(deadlines.by_name(head) .. name) or '') or nil
end

---@param call redis.Call
---@param head redis.Head of a hash
---@param name string
---@return boolean
function deadlines.has_expired(call, head, name)
  return deadlines.hide(head) and (deadlines.get(call, head, name) or math.huge) <= deadlines.seen(head)
end

--- Returns the range of the places of expired fields.
---@param head redis.Head with deadlines
---@return flotilla.TxRange
local function expired_range(head)
  local all, prefix = decode(head), by_place(head)
  return { from = prefix .. all.first, to = prefix .. digits(all.seen + 1) }
end

--- Counts the expired fields, or else those that are still to expire, if these are fewer.
---@param call redis.Call
---@param head redis.Head of a hash
---@return integer
function deadlines.count_expired(call, head)
  if not deadlines.hide(head) then return 0 end
  local all, range = decode(head), expired_range(head)
  local next_later = rows.pages(call.tx, { prefix = by_place(head), from = range.to }, nil, 8)
  local next_expired, expired, later = rows.pages(call.tx, range, nil, 8), 0, 0
  while true do
    local page, is_last = next_expired()
    expired = expired + #(page or {})
    if is_last then return expired end
    page, is_last = next_later()
    later = later + #(page or {})
    if is_last then return all.count - later end
  end
end

--- Returns the rows of the fields that have not expired.
---@param call redis.Call
---@param head redis.Head that has expired ones
---@return flotilla.TxRow[]
function deadlines.live_rows(call, head)
  local has_expired, live, name_at = {}, {}, #by_place(head) + DIGITS + 1
  for page in rows.pages(call.tx, expired_range(head)) do
    for _, row in ipairs(page) do has_expired[sub(row.key, name_at)] = true end
  end
  for page in rows.pages(call.tx, { prefix = head.prefix }) do
    for _, row in ipairs(page) do
      if not has_expired[sub(row.key, #head.prefix + 1)] then live[#live + 1] = row end
    end
  end
  return live
end

-- ---- Changes ----

--- Sets or clears the deadline of a field. The caller sees to it that the timer comes in time, and calls
--- deadlines.tighten() after its last change.
---@param call redis.Call
---@param head redis.Head of a hash with rows
---@param name string
---@param time? integer later than deadlines.seen()
function deadlines.set(call, head, name, time)
  local tx, old = call.tx, deadlines.get(call, head, name)
  if old == time then return end
  local all = deadlines.exist(head) and decode(head) or { count = 0, seen = 0, first = '\255', last = '' }
  if old then
    tx:delete(by_place(head) .. digits(old) .. name)
    tx:delete(sentinel(head, digits(old) .. name))
  end
  if time then
    local place = digits(time) .. name
    tx:put(by_place(head) .. place, '')
    tx:put(sentinel(head, place), '')
    tx:put(deadlines.by_name(head) .. name, digits(time))
    all.first, all.last = place < all.first and place or all.first, place > all.last and place or all.last
  else
    tx:delete(deadlines.by_name(head) .. name)
  end
  all.count = all.count + (time and 1 or 0) - (old and 1 or 0)
  encode(head, all)
  if all.count == 0 and head.expires == 0 then tx:cancel(head.prefix) end
end

--- Deletes all rows of a field that `head.count` includes, with or without a deadline.
---@param call redis.Call
---@param head redis.Head of a hash with rows
---@param name string
function deadlines.delete_field(call, head, name)
  local row = head.prefix .. name
  if head.large then values.release(call, head, row) end
  if head.extra ~= '' then deadlines.set(call, head, name, nil) end
  call.tx:delete(row)
  head.count = head.count - 1
end

--- Finds the first and the last place again. So no later scan passes the rows that were deleted around them.
---@param call redis.Call
---@param head redis.Head with deadlines
function deadlines.tighten(call, head)
  local all, prefix = decode(head), by_place(head)
  if not call.tx:get(prefix .. all.first) then all.first = assert(find_place(call, head, all.first, all.last .. '\0')) end
  if not call.tx:get(prefix .. all.last) then all.last = assert(find_place(call, head, all.first, all.last, true)) end
  encode(head, all)
end

--- A step of the timer: removes some of the expired fields. Their values count as read, so it takes fewer large ones.
---@param call redis.Call
---@param head redis.Head that has such fields
function deadlines.sweep(call, head)
  local places, name_at, bytes = rows.page(call.tx, expired_range(head), STEP), #by_place(head) + DIGITS + 1, 0
  for first = 1, #places, FETCHED do
    local names, wanted = {}, {}
    for i = first, math.min(first + FETCHED - 1, #places) do
      local name = sub(places[i].key, name_at)
      names[#names + 1], wanted[#wanted + 1], wanted[#wanted + 2] = name, head.prefix .. name, deadlines.by_name(head) .. name
    end
    local found = call.tx:get_many(wanted)
    for _, name in ipairs(names) do
      bytes = bytes + #found[head.prefix .. name]
      deadlines.delete_field(call, head, name)
    end
    if bytes >= rows.PAGE_BYTES then break end
  end
  if deadlines.exist(head) then deadlines.tighten(call, head) end
end

return deadlines
