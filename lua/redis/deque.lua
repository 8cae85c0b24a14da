-- flotilla: redis/deque.lua
-- How a list is kept. Each element has a row, named by its position in 13 hex digits. A list begins in the middle of
-- these numbers, and grows to both sides.
--
--   dense    ..07 ..08 ..09 ..0a          the head's `extra` is the first position, so an index is a sum
--   sparse   ..07 ..07\128 ..0a           `extra` is a first and a last position, and an index is found by counting
--
-- LREM and LINSERT make a list sparse, by leaving a gap or adding a fraction. So they write one row, and move no others.
-- Rows outside of the two ends are garbage. They never have a fraction, so a push overwrites them.
--
-- The functions here change the head, and their caller saves it.
-- luacheck: read globals bit
local heads = require 'redis.heads'
local rows = require 'redis.rows'
local values = require 'redis.values'

local sub, tohex, tonumber = string.sub, bit.tohex, tonumber

local deque = {}

local DIGITS, MIDDLE = 13, 2 ^ 51
local FRACTION_MAX = 128 -- bytes
local DROP_AT_ONCE = 256 -- more elements are left to the timer, if the list is dense

---@param position integer
---@return string
local function name(position)
  local low = position % 2 ^ 32
  return tohex((position - low) / 2 ^ 32, DIGITS - 8) .. tohex(low) -- format() is slow
end

---@param head redis.Head
---@return integer first no element has a lower position
---@return integer last none has a higher one, but for a fraction
local function ends(head)
  local extra = head.extra
  if #extra > DIGITS then return tonumber(sub(extra, 1, DIGITS), 16), tonumber(sub(extra, DIGITS + 1), 16) end
  local first = tonumber(extra, 16) or MIDDLE
  return first, first + head.count - 1
end

---@param head redis.Head
---@param first integer
---@param last integer
---@param is_sparse boolean
local function set_ends(head, first, last, is_sparse) head.extra = is_sparse and name(first) .. name(last) or name(first) end

---@param head redis.Head
---@param row string
---@return integer
local function position_of(head, row) return tonumber(sub(row, #head.prefix + 1, #head.prefix + DIGITS), 16) end

---@param head redis.Head
---@param from_right boolean
---@return flotilla.TxRange
local function range_of(head, from_right)
  local first, last = ends(head)
  return { from = head.prefix .. name(first), to = head.prefix .. name(last + 1), reverse = from_right }
end

function heads.garbage.list(head)
  local range = range_of(head, false)
  return { { prefix = head.prefix, to = range.from }, { prefix = head.prefix, from = range.to } }
end

-- ---- Reading ----

--- Iterates over the rows of the elements.
---@param call redis.Call
---@param head redis.Head
---@param from_right boolean
---@return fun(): flotilla.TxRow?
function deque.each(call, head, from_right) return rows.each(call.tx, range_of(head, from_right), head.count) end

--- Iterates over the pages of so many rows from one end.
---@param call redis.Call
---@param head redis.Head
---@param from_right boolean
---@param count integer
---@return fun(): flotilla.TxRow[]?, boolean
function deque.outermost(call, head, from_right, count) return rows.pages(call.tx, range_of(head, from_right), count) end

--- Returns the rows from an index on, which is inside the list.
---@param call redis.Call
---@param head redis.Head
---@param start integer
---@return flotilla.TxRange
function deque.from(call, head, start)
  local range = range_of(head, false)
  if #head.extra == DIGITS then
    range.from = head.prefix .. name(ends(head) + start)
  elseif start > 0 then
    range.from = deque.at(call, head, start).key
  end
  return range
end

--- Returns the row at an index inside the list.
---@param call redis.Call
---@param head redis.Head
---@param index integer
---@return flotilla.TxRow
function deque.at(call, head, index)
  if #head.extra == DIGITS then
    local key = head.prefix .. name(ends(head) + index)
    return { key = key, value = call.tx:get(key) }
  end
  local from_right = head.count - index <= index -- count from the nearer end
  local _, key = rows.pass(call.tx, range_of(head, from_right), from_right and head.count - index or index + 1)
  return { key = key, value = call.tx:get(assert(key)) }
end

--- Returns the elements from one index to another.
---@param call redis.Call
---@param head redis.Head
---@param start integer
---@param stop integer
---@return string[]
---@return integer bytes of them
function deque.values(call, head, start, stop)
  local list, bytes = {}, 0
  if start > stop then return list, bytes end
  for page in rows.pages(call.tx, deque.from(call, head, start), stop - start + 1) do
    for _, text in ipairs(values.read_page(call, head, page)) do list[#list + 1], bytes = text, bytes + #text end
  end
  return list, bytes
end

-- ---- The ends ----

--- Pushes texts[from] and all that follow it.
---@param call redis.Call
---@param head redis.Head
---@param is_right boolean
---@param texts string[]
---@param from integer
function deque.push(call, head, is_right, texts, from)
  local put, prefix, first, last = values.put, head.prefix, ends(head)
  local position, direction, suffix = is_right and last or first, is_right and 1 or -1, ''
  for i = from, #texts do
    position = position + direction
    suffix = name(position)
    put(call, head, prefix .. suffix, texts[i])
  end
  if #head.extra > DIGITS then
    head.extra = is_right and name(first) .. suffix or suffix .. name(last)
  elseif not is_right or head.extra == '' then
    head.extra = is_right and name(first) or suffix
  end
  head.count = head.count + #texts - from + 1
end

--- Removes elements from one end.
---@param call redis.Call
---@param head redis.Head
---@param is_right boolean
---@param count integer at most as many as there are
function deque.drop(call, head, is_right, count)
  if count == 0 then return end
  local tx, is_sparse, first, last = call.tx, #head.extra > DIGITS, ends(head)
  local edge = is_right and last - count or first + count
  if is_sparse then
    for page in deque.outermost(call, head, is_right, count) do
      for _, row in ipairs(page) do
        if row.value == '' then values.release(call, head, row.key) end
        tx:delete(row.key)
      end
      edge = position_of(head, page[#page].key)
    end
  else
    local low = is_right and edge + 1 or first
    if head.large then values.release_range(call, head, head.prefix .. name(low), head.prefix .. name(low + count)) end
    if count > DROP_AT_ONCE then
      heads.reclaim_in(call, head, 0)
    else
      for position = low, low + count - 1 do tx:delete(head.prefix .. name(position)) end
    end
  end
  head.count = head.count - count
  set_ends(head, is_right and first or edge, is_right and edge or last, is_sparse)
end

--- Removes the element at one end, and returns it. For a dense list this takes no scan.
---@param call redis.Call
---@param head redis.Head
---@param is_right boolean
---@return string
function deque.pop(call, head, is_right)
  if #head.extra > DIGITS then
    local row = deque.at(call, head, is_right and head.count - 1 or 0)
    local value = values.read(call, head, row.key, row.value)
    deque.drop(call, head, is_right, 1)
    return value
  end
  local tx, first, last = call.tx, ends(head)
  local row = head.prefix .. (is_right and name(last) or head.extra)
  local value = tx:get(row) --[[@as string]]
  if value == '' then
    value = values.read(call, head, row, value)
    values.release(call, head, row)
  end
  tx:delete(row)
  head.count = head.count - 1
  if not is_right then head.extra = name(first + 1) end
  return value
end

-- ---- The middle ----

--- Removes elements.
---@param call redis.Call
---@param head redis.Head
---@param removed string[] their rows
---@param outermost string the row of the first or last element
---@param is_right boolean which of the two
function deque.remove(call, head, removed, outermost, is_right)
  local is_sparse, is_removed, first, last = #head.extra > DIGITS, {}, ends(head)
  for _, row in ipairs(removed) do
    values.release(call, head, row)
    call.tx:delete(row)
    is_removed[position_of(head, row)] = true
  end
  head.count = head.count - #removed
  if not is_sparse then
    while is_removed[first] do first = first + 1 end
    while is_removed[last] do last = last - 1 end
  elseif is_right then -- or else each scan from this end would pass more deleted rows than the one before
    last = position_of(head, outermost)
  else
    first = position_of(head, outermost)
  end
  set_ends(head, first, last, is_sparse or last - first + 1 ~= head.count)
end

--- Returns a name between two others. Its fraction never ends with a zero, so there is always room before it.
---@param low string
---@param high string
---@return string
local function between(low, high)
  local middle = sub(low, 1, DIGITS)
  local is_bounded = middle == sub(high, 1, DIGITS)
  while true do
    local below, above = low:byte(#middle + 1) or 0, is_bounded and high:byte(#middle + 1) or 256
    middle = middle .. string.char(math.floor((below + above) / 2))
    if above - below > 1 then return middle end
    is_bounded = is_bounded and below == above
  end
end

--- Inserts an element between two neighbours, unless a thousand inserts at this place have made the names too long.
---@param call redis.Call
---@param head redis.Head
---@param left flotilla.TxRow
---@param right flotilla.TxRow
---@param value string
---@return boolean is_done
function deque.insert(call, head, left, right, value)
  local suffix = between(sub(left.key, #head.prefix + 1), sub(right.key, #head.prefix + 1))
  if #suffix > DIGITS + FRACTION_MAX then return false end
  local first, last = ends(head)
  values.put(call, head, head.prefix .. suffix, value)
  head.count = head.count + 1
  set_ends(head, first, last, true)
  return true
end

-- ---- Whole lists ----

---@param head redis.Head
---@return boolean
function deque.is_sparse(head) return #head.extra > DIGITS end

--- Makes a new head that of a dense list, and returns the suffixes of its rows, for stage.store().
---@param head redis.Head
---@param count integer
---@return string[]
function deque.lay_out(head, count)
  local suffixes = {}
  for i = 1, count do suffixes[i] = name(MIDDLE + i - 1) end
  head.count, head.extra = count, name(MIDDLE)
  return suffixes
end

return deque
