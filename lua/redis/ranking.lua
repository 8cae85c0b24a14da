-- flotilla: redis/ranking.lua
-- The rows of a sorted set. zsets.lua has the commands. Each member has two rows:
--
--   m NAME        ->  CODE                  its score, as 8 bytes that sort as the numbers do
--   s CODE NAME   ->  '', or a long member  CODE NAME is its *place*
--
-- 1. The head has the first and the last place, and every scan stays between them. Else each pop of a queue would step
--    over the deleted rows of all earlier pops.
-- 2. The name of a long member ends with a hash (elements.name). So long members with the same score and beginning are
--    neighbours, but in no order. Such a *run* is always read whole, and sorted here.
-- 3. No row knows its rank. Finding a rank means counting, from the nearer end.
-- luacheck: read globals bit
local elements = require 'redis.elements'
local heads = require 'redis.heads'
local rows = require 'redis.rows'
local stage = require 'redis.stage'
local values = require 'redis.values'

local byte, char, sub = string.byte, string.char, string.sub
local floor, frexp, ldexp, huge = math.floor, math.frexp, math.ldexp, math.huge
local rshift = bit.rshift
local name_of, NAME_MAX = elements.name, elements.NAME_MAX

local ranking = {}

local CODE_BYTES = 8
local RUN_BYTES = CODE_BYTES + NAME_MAX -- the places of a run share so many bytes, and have more
local PAGE = 1000 -- rows that one scan reads at most

---@class redis.Zset: redis.Head
---@field first string no place is below it
---@field last string no place is above it
---@field lost_first? boolean the member at `first` has been removed
---@field lost_last? boolean

---@class redis.Element
---@field place string
---@field member string a large one is read when this field is first used

---@class redis.Span a part of a sorted set. Its ends do not cut a run
---@field from? string the lowest place
---@field to? string the first place beyond it
---@field accepts? fun(member: string): boolean leaves out members that the ends cannot

-- Scores --------------------------------------------------------------------------------------------------------------

--- Returns the bits of an IEEE 754 double, highest first, with the sign inverted; for a negative number, all inverted.
---@param score number
---@return string code
function ranking.encode(score)
  if score == 0 then return '\128\0\0\0\0\0\0\0' end -- also for -0
  local size = score < 0 and -score or score
  local fraction, exponent = frexp(size)
  if size == huge then
    fraction, exponent = 0, 2047
  elseif exponent < -1021 then -- subnormal
    fraction, exponent = ldexp(size, 1074), 0
  else
    fraction, exponent = (fraction - 0.5) * 2 ^ 53, exponent + 1022
  end
  local high, low = 2 ^ 31 + exponent * 2 ^ 20 + floor(fraction / 2 ^ 32), fraction % 2 ^ 32
  if score < 0 then high, low = 0xffffffff - high, 0xffffffff - low end
  return char(rshift(high, 24), rshift(high, 16) % 256, rshift(high, 8) % 256, high % 256,
    rshift(low, 24), rshift(low, 16) % 256, rshift(low, 8) % 256, low % 256)
end
local encode = ranking.encode

---@param code string or a place
---@return number score
function ranking.decode(code)
  local a, b, c, d, e, f, g, h = byte(code, 1, CODE_BYTES)
  local high, low, sign = ((a * 256 + b) * 256 + c) * 256 + d, ((e * 256 + f) * 256 + g) * 256 + h, 1
  if a < 128 then high, low, sign = 0xffffffff - high, 0xffffffff - low, -1 end
  local exponent, fraction = rshift(high, 20) % 2048, high % 2 ^ 20 * 2 ^ 32 + low
  if exponent == 0 then return sign * ldexp(fraction, -1074) end
  return sign * ldexp(fraction + 2 ^ 52, exponent - 1075) -- infinite for the exponent 2047
end

--- Returns the least text that is greater than all which begin with `prefix`. No code consists only of \255.
---@param prefix string begins with a code
---@return string
local function beyond(prefix)
  local at = #prefix
  while byte(prefix, at) == 255 do at = at - 1 end
  return sub(prefix, 1, at - 1) .. char(byte(prefix, at) + 1)
end

-- Heads ---------------------------------------------------------------------------------------------------------------

---@param head redis.Head
---@return redis.Zset
function ranking.of(head)
  local zset, extra = head --[[@as redis.Zset]], head.extra
  if extra == '' then
    zset.first, zset.last = '\255\255', ''
  else
    local high, low = byte(extra, 1, 2)
    local stop = 2 + high * 256 + low
    zset.first, zset.last = sub(extra, 3, stop), sub(extra, stop + 1)
  end
  return zset
end

---@param call redis.Call
---@param key string
---@return redis.Zset?
function ranking.find(call, key)
  local head = heads.find(call, key, 'zset')
  return head and ranking.of(head)
end

---@param first string
---@param last string
---@return string extra
local function pack_ends(first, last) return char(rshift(#first, 8), #first % 256) .. first .. last end

--- Ends a change: finds the ends that have moved, and writes the head.
---@param call redis.Call
---@param zset redis.Zset
function ranking.save(call, zset)
  if (zset.lost_first or zset.lost_last) and zset.count > 0 then
    local base = zset.prefix .. 's'
    local range = { from = base .. zset.first, to = base .. zset.last .. '\0', limit = 1 }
    if zset.lost_first then zset.first = sub(call.tx:scan(range)[1].key, #base + 1) end
    range.reverse = true
    if zset.lost_last then zset.last = sub(call.tx:scan(range)[1].key, #base + 1) end
  end
  zset.extra = pack_ends(zset.first, zset.last)
  heads.save(call, zset)
end

-- Members -------------------------------------------------------------------------------------------------------------

---@param call redis.Call
---@param zset redis.Head
---@param member string
---@return string? code of its score
function ranking.code(call, zset, member) return call.tx:get(zset.prefix .. 'm' .. name_of(member)) end

---@param call redis.Call
---@param zset redis.Zset
---@param place string
local function vacate(call, zset, place)
  local row = zset.prefix .. 's' .. place
  if #place > RUN_BYTES then values.release(call, zset, row) end
  call.tx:delete(row)
  if place == zset.first then zset.lost_first = true end
  if place == zset.last then zset.lost_last = true end
end

--- Adds a member, or gives it another score.
---@param call redis.Call
---@param zset redis.Zset
---@param member string
---@param code string
---@param old? string the code that it has
function ranking.put(call, zset, member, code, old)
  local tx, prefix, name = call.tx, zset.prefix, name_of(member)
  local place = code .. name
  if old then vacate(call, zset, old .. name) else zset.count = zset.count + 1 end
  tx:put(prefix .. 'm' .. name, code)
  if #name > NAME_MAX then values.put(call, zset, prefix .. 's' .. place, member) else tx:put(prefix .. 's' .. place, '') end
  if place <= zset.first then zset.first, zset.lost_first = place, nil end
  if place >= zset.last then zset.last, zset.lost_last = place, nil end
end

---@param call redis.Call
---@param zset redis.Zset
---@param place string of a member
function ranking.remove(call, zset, place)
  vacate(call, zset, place)
  call.tx:delete(zset.prefix .. 'm' .. sub(place, CODE_BYTES + 1))
  zset.count = zset.count - 1
end

--- Returns the member and the score of a row `m NAME`.
---@param call redis.Call
---@param zset redis.Head
---@param name string
---@param code string
---@return string member
---@return number score
function ranking.named(call, zset, name, code)
  local row = #name > NAME_MAX and zset.prefix .. 's' .. code .. name
  return row and values.read(call, zset, row, assert(call.tx:get(row))) or name, ranking.decode(code)
end

--- Replaces a key by a sorted set.
---@param call redis.Call
---@param args string[] the running command
---@param key string
---@param list redis.Element[] of different members, in any order
---@param reply redis.Reply
---@param expires? integer
---@return redis.Reply?, redis.More?
function ranking.store(call, args, key, list, reply, expires)
  local zset, suffixes, texts = ranking.of(heads.new(call, key, 'zset')), {}, {}
  for i, element in ipairs(list) do
    local place = element.place
    suffixes[2 * i - 1], texts[2 * i - 1] = 'm' .. sub(place, CODE_BYTES + 1), sub(place, 1, CODE_BYTES)
    suffixes[2 * i], texts[2 * i] = 's' .. place, #place > RUN_BYTES and element.member or ''
    if place < zset.first then zset.first = place end
    if place > zset.last then zset.last = place end
  end
  zset.count, zset.expires, zset.extra = #list, expires or 0, pack_ends(zset.first, zset.last)
  return stage.store(call, args, key, zset, suffixes, texts, reply)
end

-- Spans ---------------------------------------------------------------------------------------------------------------

---@class redis.Limit one end of a range
---@field value any a score, or a member
---@field is_open? boolean the value itself is outside

---@param min redis.Limit
---@param max redis.Limit
---@return redis.Span
function ranking.by_score(min, max)
  local from, to = encode(min.value), encode(max.value)
  return { from = min.is_open and beyond(from) or from, to = max.is_open and to or beyond(to) }
end

---@param zset redis.Zset
---@param min? redis.Limit nil: from the first member
---@param max? redis.Limit
---@return redis.Span
function ranking.by_member(zset, min, max)
  local span, code = {}, sub(zset.first, 1, CODE_BYTES)
  function span.accepts(member)
    return (not min or member > min.value or member == min.value and not min.is_open)
      and (not max or member < max.value or member == max.value and not max.is_open)
  end
  if code == sub(zset.last, 1, CODE_BYTES) then -- else the scores differ, and such members may be anywhere
    span.from = min and code .. sub(min.value, 1, NAME_MAX)
    span.to = max and (#max.value > NAME_MAX and beyond(code .. sub(max.value, 1, NAME_MAX)) or code .. max.value .. '\0')
  end
  return (min or max) and span or {}
end

---@param zset redis.Zset
---@param span redis.Span
---@return boolean is_all it surely has all members
function ranking.covers(zset, span)
  return not span.accepts and (span.from or '') <= zset.first and (not span.to or span.to > zset.last)
end

---@param a redis.Element
---@param b redis.Element
---@return boolean
local function precedes(a, b)
  local a_run, b_run = sub(a.place, 1, RUN_BYTES), sub(b.place, 1, RUN_BYTES)
  if a_run ~= b_run then return a_run < b_run end
  return a.member < b.member
end

--- Returns the element of a large member. Much can be done with its place alone, so the member is read only on demand.
---@param call redis.Call
---@param zset redis.Zset
---@param place string
---@return redis.Element
local function large_element(call, zset, place)
  local function read_member(element, field)
    if field == 'member' then element.member = values.read(call, zset, zset.prefix .. 's' .. place, '') end
    return rawget(element, field)
  end
  return setmetatable({ place = place }, { __index = read_member })
end

--- Reads about `limit` elements from one end of `range`, and takes them out of it.
---@param call redis.Call
---@param zset redis.Zset
---@param base string what the rows have before their places
---@param range flotilla.TxRange
---@param limit integer
---@return redis.Element[]
---@return boolean is_last
local function read_page(call, zset, base, range, limit)
  local found, is_last = rows.page(call.tx, range, limit)
  local reverse, start = range.reverse, #base + 1
  if not is_last then
    local edge = found[#found].key
    local from, to = edge, edge .. '\0'
    if #edge - #base > RUN_BYTES then -- the page has cut a run
      local run = sub(edge, 1, #base + RUN_BYTES)
      from, to = run .. '\0', beyond(run)
      local rest = reverse and { from = from, to = edge, reverse = true } or { from = edge .. '\0', to = to }
      for _, row in ipairs(call.tx:scan(rest)) do found[#found + 1] = row end
    end
    if reverse then range.to = from else range.from = to end
  end
  local page, long = {}, 0
  for i = 1, #found do
    local place, member = sub(found[i].key, start), found[i].value
    if #place > RUN_BYTES then long = long + 1 else member = sub(place, CODE_BYTES + 1) end
    page[i] = member == '' and #place > RUN_BYTES and large_element(call, zset, place) or { place = place, member = member }
  end
  if long > 1 then table.sort(page, reverse and function(a, b) return precedes(b, a) end or precedes) end
  return page, is_last
end

--- Returns the rows of a span. They are none if `from` is not below `to`.
---@param zset redis.Zset
---@param span redis.Span
---@param reverse? boolean
---@return flotilla.TxRange
local function range_of(zset, span, reverse)
  local from, to = zset.first, zset.last .. '\0'
  if span.from and span.from > from then from = span.from end
  if span.to and span.to < to then to = span.to end
  return { from = zset.prefix .. 's' .. from, to = zset.prefix .. 's' .. to, reverse = reverse }
end

--- Iterates over the pages of a span's rows. That is cheaper than its elements, but ignores `accepts` and the order in runs.
---@param call redis.Call
---@param zset redis.Zset
---@param span redis.Span
---@param reverse? boolean
---@param size? integer of the first page
---@return fun(): flotilla.TxRow[]?, boolean
local function pages(call, zset, span, reverse, size)
  local range = range_of(zset, span, reverse)
  return rows.pages(call.tx, range, range.from < range.to and huge or 0, size)
end

--- Calls `visit` with the elements of a span in their order, until it has had `limit`. Returns how many it had.
---@param call redis.Call
---@param zset redis.Zset
---@param span redis.Span
---@param reverse boolean?
---@param limit number may be infinite
---@param visit? fun(element: redis.Element, number: integer)
---@return integer
function ranking.walk(call, zset, span, reverse, limit, visit)
  local base, range, accepts, count = zset.prefix .. 's', range_of(zset, span, reverse), span.accepts, 0
  local size = limit + 1 -- with the row that ranking.save() asks for after a pop
  while count < limit and range.from < range.to do
    local page, is_last = read_page(call, zset, base, range, math.min(size, PAGE))
    for i = 1, #page do
      if not accepts or accepts(page[i].member) then
        count = count + 1
        if visit then visit(page[i], count) end
        if count == limit then break end
      end
    end
    if is_last then break end
    size = accepts and size * 4 or limit - count + 1
  end
  return count
end

---@param call redis.Call
---@param zset redis.Zset
---@param span redis.Span
---@return integer count of its elements
function ranking.count(call, zset, span)
  if ranking.covers(zset, span) then return zset.count end
  if span.accepts then return ranking.walk(call, zset, span, false, huge) end
  local count = 0
  for page in pages(call, zset, span) do count = count + #page end
  return count
end

---@param element redis.Element
---@return string
function ranking.place(element) return element.place end

--- Returns the elements of a span.
---@param call redis.Call
---@param zset redis.Zset
---@param span redis.Span
---@param reverse? boolean
---@param offset? integer so many are skipped
---@param limit? number
---@param convert? fun(element: redis.Element): any what is kept of each. A string takes much less memory than an element
---@return any[]
function ranking.list(call, zset, span, reverse, offset, limit, convert)
  local list, skipped = {}, offset or 0
  ranking.walk(call, zset, span, reverse, skipped + (limit or huge), function(element, number)
    if number > skipped then list[number - skipped] = convert and convert(element) or element end
  end)
  return list
end

--- Returns the places of a span's elements, in any order.
---@param call redis.Call
---@param zset redis.Zset
---@param span redis.Span
---@return string[]
function ranking.places(call, zset, span)
  if span.accepts then return ranking.list(call, zset, span, false, 0, huge, ranking.place) end
  local places, start = {}, #zset.prefix + 2
  for page in pages(call, zset, span) do
    for i = 1, #page do places[#places + 1] = sub(page[i].key, start) end
  end
  return places
end

--- Returns the elements with the ranks from `first` to `last`, which count from 0.
---@param call redis.Call
---@param zset redis.Zset
---@param first integer
---@param last integer below the count
---@param reverse? boolean
---@param convert? fun(element: redis.Element): any
---@return any[]
function ranking.slice(call, zset, first, last, reverse, convert)
  local count, behind = last - first + 1, zset.count - 1 - last
  if count <= 0 then return {} end
  if first <= behind then return ranking.list(call, zset, {}, reverse, first, count, convert) end
  local list = ranking.list(call, zset, {}, not reverse, behind, count, convert)
  for i = 1, count / 2 do list[i], list[count + 1 - i] = list[count + 1 - i], list[i] end
  return list
end

--- Returns how many members come before this one.
---@param call redis.Call
---@param zset redis.Zset
---@param member string
---@param code string
---@return integer
function ranking.rank(call, zset, member, code)
  local edge, in_run = code .. member, 0
  if #member > NAME_MAX then
    local run = sub(edge, 1, RUN_BYTES)
    edge = run .. '\0'
    local span = { from = edge, to = beyond(run), accepts = function(other) return other < member end }
    in_run = ranking.walk(call, zset, span, false, huge)
  end
  local next_below, next_above = pages(call, zset, { to = edge }, false, 64), pages(call, zset, { from = edge }, true, 64)
  local below, above = 0, 0
  while true do -- nobody knows which end is nearer, so both are counted in turn
    local page, is_last = next_below()
    below = below + (page and #page or 0)
    if is_last then return below + in_run end
    page, is_last = next_above()
    above = above + (page and #page or 0)
    if is_last then return zset.count - above + in_run end
  end
end

return ranking
