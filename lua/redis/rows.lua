-- flotilla: redis/rows.lua
-- Ranges of rows: in pages, and at random.
local native = require 'redis.native'

local byte, random, sub = string.byte, math.random, string.sub

local rows = {}

local PAGE_BYTES = 512 * 1024 -- a call can delete or copy a page, even if one more large value ends it
local PAGE_ROWS = 4096
local NO_ROWS = {}

rows.PAGE_BYTES, rows.PAGE_ROWS = PAGE_BYTES, PAGE_ROWS

--- Returns a call's `tx` for a function in C, which takes no observer (events.lua).
---@param tx flotilla.Tx|redis.Observer
---@return flotilla.Tx
function rows.bare_tx(tx) return type(tx) == 'table' and (tx --[[@as redis.Observer]]).tx or tx --[[@as flotilla.Tx]] end

--- Counts the first rows of a range. That costs much less than to read them, because they do not become Lua values.
---@param tx flotilla.Tx
---@param range flotilla.TxRange has `from` and `to`, and loses these rows. It is empty if `from` is not below `to`
---@param limit number
---@return integer count below `limit` only if the range has ended
---@return string? key of the last one
function rows.pass(tx, range, limit)
  local count, last = 0, nil
  while count < limit and range.from < range.to do
    local size = math.min(limit - count, PAGE_ROWS)
    local page = { from = range.from, to = range.to, reverse = range.reverse, limit = size, bytes = PAGE_BYTES }
    local _, found, key, is_cut = native.write_rows(rows.bare_tx(tx), page, nil, 0)
    if found > 0 then count, last = count + found, key end
    if found < size and not is_cut then break end
    if range.reverse then range.to = key else range.from = key .. '\0' end
  end
  return count, last
end

--- Returns the first rows of a range: at most `limit`, and fewer if they are large.
---@param tx flotilla.Tx
---@param range flotilla.TxRange
---@param limit integer
---@param bytes? integer
---@return flotilla.TxRow[]
---@return boolean is_last no rows follow them
function rows.page(tx, range, limit, bytes)
  local page, is_cut = tx:scan { -- a new table is cheaper than two more fields
    prefix = range.prefix, from = range.from, to = range.to, reverse = range.reverse, limit = limit, bytes = bytes or PAGE_BYTES,
  }
  return page, #page < limit and not is_cut
end

--- Iterates over the pages of a range, none of which is empty. So a command need not hold all rows at once.
---@param tx flotilla.Tx
---@param range flotilla.TxRange is changed
---@param count? number at most so many rows
---@param size? integer of the first page, for a loop that may end early. The following ones grow
---@return fun(): flotilla.TxRow[]?, boolean returns a page, and whether it is the last
function rows.pages(tx, range, count, size)
  local left = count or math.huge
  size = size or PAGE_ROWS
  return function()
    if left == 0 then return nil, true end
    local page, is_last = rows.page(tx, range, left < size and left or size)
    left = is_last and 0 or left - #page
    if left == 0 then return page[1] and page, true end
    size = math.min(size * 8, PAGE_ROWS)
    if range.reverse then range.to = page[#page].key else range.from = page[#page].key .. '\0' end
    return page, false
  end
end

--- Like rows.pages(), for rows that are at hand.
---@param page? flotilla.TxRow[]
---@return fun(): flotilla.TxRow[]?, boolean
function rows.only(page)
  return function()
    local first = page
    page = nil
    return first, true
  end
end

--- Iterates over the rows of a range. The pages begin small, because most loops end early. A row keeps its whole page in
--- memory, so do not collect rows.
---@param tx flotilla.Tx
---@param range flotilla.TxRange is changed
---@param count? number at most so many
---@return fun(): flotilla.TxRow?
function rows.each(tx, range, count)
  local next_page, page, at = rows.pages(tx, range, count, 8), NO_ROWS, 0
  return function()
    if at >= #page then page, at = next_page() or NO_ROWS, 0 end
    at = at + 1
    return page[at]
  end
end

--- Returns some row with a prefix, after a few short scans: it takes a random branch wherever the rows' keys part.
--- Every row has a chance, but not the same one.
---@param tx flotilla.Tx
---@param prefix string
---@return flotilla.TxRow?
function rows.random(tx, prefix)
  while true do
    local page, is_last = rows.page(tx, { prefix = prefix }, 16)
    if is_last then return page[1] and page[random(#page)] end
    local low, high = page[1].key, tx:scan({ prefix = prefix, reverse = true, limit = 1 })[1].key
    if sub(high, 1, #low) == low then -- the first key ends where all others go on
      if low == high or random(16) == 1 then return page[1] end
      low = (page[2] or { key = high }).key
    end
    local at = #prefix + 1
    while at < #high and byte(low, at) == byte(high, at) do at = at + 1 end
    local branch = random(byte(low, at) or 0, byte(high, at))
    local found = tx:scan({ prefix = prefix, from = sub(high, 1, at - 1) .. string.char(branch), limit = 1 })[1]
    prefix = sub(found.key, 1, at)
  end
end

return rows
