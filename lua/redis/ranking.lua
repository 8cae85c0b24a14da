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
-- 3. No row knows its rank. A large set has a tree that counts its rows (counts.lua); others are counted from the nearer end.
local blocks = require 'redis.blocks'
local columns = require 'redis.columns'
local counts = require 'redis.counts'
local elements = require 'redis.elements'
local heads = require 'redis.heads'
local native = require 'redis.native'
local rows = require 'redis.rows'
local stage = require 'redis.stage'
local values = require 'redis.values'

local byte, char, sub = string.byte, string.char, string.sub
local floor, huge = math.floor, math.huge
local name_of, NAME_MAX = elements.name, elements.NAME_MAX

local ranking = {}

local CODE_BYTES = 8
local RUN_BYTES = CODE_BYTES + NAME_MAX -- the places of a run share so many bytes, and have more
local PAGE = 1000 -- rows that one scan reads at most

---@class redis.Element
---@field place string
---@field member string a large one is read when this field is first used

---@class redis.Span a part of a sorted set. Its ends do not cut a run
---@field from? string the lowest place
---@field to? string the first place beyond it
---@field min? number of a range of scores
---@field max? number
---@field accepts? fun(member: string): boolean leaves out members that the ends cannot
---@field edges? { code: string, min?: redis.Limit, max?: redis.Limit } if it does that only in the runs at the ends

-- Scores --------------------------------------------------------------------------------------------------------------

---@param score number
---@return string code
function ranking.encode(score) return native.pack('d', score) end
local encode = ranking.encode

---@param code string or a place
---@return number score
function ranking.decode(code) return (native.unpack('d', code)) end

--- Returns the least text that is greater than all which begin with `prefix`. No code consists only of \255.
---@param prefix string begins with a code
---@return string
local function beyond(prefix)
  local at = #prefix
  while byte(prefix, at) == 255 do at = at - 1 end
  return sub(prefix, 1, at - 1) .. char(byte(prefix, at) + 1)
end

-- Heads ---------------------------------------------------------------------------------------------------------------

ranking.of = counts.unpack

---@param call redis.Call
---@param key string
---@return redis.Zset?
function ranking.find(call, key)
  local head = heads.find(call, key, 'zset')
  return head and ranking.of(head)
end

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
  counts.save(call, zset)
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
  if zset.width then counts.note(zset, place) end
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
  if zset.width then counts.note(zset, place, member) end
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
  zset.count, zset.expires = #list, expires or 0
  counts.store(call, zset, list, suffixes, texts)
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
  return { from = min.is_open and beyond(from) or from, to = max.is_open and to or beyond(to), min = min.value, max = max.value }
end

--- Returns the run to which a place belongs, if that is longer than RUN_BYTES.
---@param place string or a code and a whole member
---@return redis.Span
local function run_of(place)
  local run = sub(place, 1, RUN_BYTES)
  return { from = run .. '\0', to = beyond(run) }
end

---@param zset redis.Zset
---@param min? redis.Limit nil: from the first member
---@param max? redis.Limit
---@return redis.Span
function ranking.by_member(zset, min, max)
  local span, code = {}, sub(zset.first, 1, CODE_BYTES)
  local is_flat = code == sub(zset.last, 1, CODE_BYTES) -- else the scores differ, and such members may be anywhere
  local long_min, long_max = min and #min.value > NAME_MAX and min or nil, max and #max.value > NAME_MAX and max or nil
  if is_flat then
    span.from = min and (long_min and run_of(code .. min.value).from or code .. min.value .. (min.is_open and '\0' or ''))
    span.to = max and (long_max and run_of(code .. max.value).to or code .. max.value .. (max.is_open and '' or '\0'))
    span.edges = { code = code, min = long_min, max = long_max }
  end
  if long_min or long_max or not is_flat and (min or max) then
    function span.accepts(member)
      return (not min or member > min.value or member == min.value and not min.is_open)
        and (not max or member < max.value or member == max.value and not max.is_open)
    end
  end
  return span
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

--- Returns the element of a row `s PLACE`. Much can be done with its place alone, so a large member is read only on demand.
---@param call redis.Call
---@param zset redis.Zset
---@param row flotilla.TxRow
---@return redis.Element
local function element_of(call, zset, row)
  local key, member = row.key, row.value
  local place = sub(key, #zset.prefix + 2)
  if #place <= RUN_BYTES then return { place = place, member = sub(place, CODE_BYTES + 1) } end
  if member ~= '' then return { place = place, member = member } end
  local function read_member(element, field)
    if field == 'member' then element.member = values.read(call, zset, key, '') end
    return rawget(element, field)
  end
  return setmetatable({ place = place }, { __index = read_member })
end

--- Returns the elements of a page of rows, in their order.
---@param call redis.Call
---@param zset redis.Zset
---@param found flotilla.TxRow[]
---@param reverse? boolean
---@return redis.Element[]
local function elements_of(call, zset, found, reverse)
  local page, has_run, previous = {}, false, nil
  for i = 1, #found do
    page[i] = element_of(call, zset, found[i])
    local run = sub(page[i].place, 1, RUN_BYTES)
    has_run, previous = has_run or run == previous, run
  end
  if has_run then table.sort(page, reverse and function(a, b) return precedes(b, a) end or precedes) end
  return page
end

--- Reads about `limit` rows from one end of `range`, and takes them out of it. A page does not cut a run.
---@param call redis.Call
---@param zset redis.Zset
---@param range flotilla.TxRange
---@param limit integer
---@return flotilla.TxRow[]
---@return redis.Element[]? elements of these rows in their order, if there are long members. Else the rows have that order
local function read_page(call, zset, range, limit)
  local found, is_last = rows.page(call.tx, range, limit)
  local reverse, longest = range.reverse, #zset.prefix + 1 + RUN_BYTES
  if is_last then
    range.from = range.to
  else
    local edge = found[#found].key
    local from, to = edge, edge .. '\0'
    if #edge > longest then -- the page has cut a run
      local run = sub(edge, 1, longest)
      from, to = run .. '\0', beyond(run)
      local rest = reverse and { from = from, to = edge, reverse = true } or { from = edge .. '\0', to = to }
      for _, row in ipairs(call.tx:scan(rest)) do found[#found + 1] = row end
    end
    if reverse then range.to = from else range.from = to end
  end
  for i = 1, #found do
    if #found[i].key > longest then return found, elements_of(call, zset, found, reverse) end
  end
  return found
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

--- Calls `visit` with the elements of a span in their order, until it has had `limit`. Returns how many it had.
---@param call redis.Call
---@param zset redis.Zset
---@param span redis.Span
---@param reverse boolean?
---@param limit number may be infinite
---@param visit? fun(element: redis.Element, number: integer)
---@return integer
function ranking.walk(call, zset, span, reverse, limit, visit)
  local range, accepts, count = range_of(zset, span, reverse), span.accepts, 0
  local size = limit + 1 -- with the row that ranking.save() asks for after a pop
  while count < limit and range.from < range.to do
    local found, page = read_page(call, zset, range, math.min(size, PAGE))
    for i = 1, #found do
      local element = page and page[i] or element_of(call, zset, found[i])
      if not accepts or accepts(element.member) then
        count = count + 1
        if visit then visit(element, count) end
        if count == limit then break end
      end
    end
    size = accepts and size * 4 or limit - count + 1
  end
  return count
end

-- Ranks ---------------------------------------------------------------------------------------------------------------

---@return integer rows that are cheaper to pass than to look up in a tree
local function near() return floor(select(3, native.limits()) / 4) + 1 end

---@param size integer rows that were counted at once
---@return integer rows to count next
local function grown(size) return math.min(8 * size, rows.PAGE_ROWS) end

--- Returns how many rows are below a place, by counting them.
---@param call redis.Call
---@param zset redis.Zset
---@param place string
---@return integer
local function count_below(call, zset, place)
  local low, high = range_of(zset, { to = place }), range_of(zset, { from = place }, true)
  local size, passed = near(), 0 -- on each side
  while true do -- nobody knows which end is nearer, so both are counted in turn
    local below = rows.pass(call.tx, low, size)
    if below < size then return passed + below end
    local above = rows.pass(call.tx, high, size)
    if above < size then return zset.count - passed - above end
    size, passed = grown(size), passed + size
    counts.await(call, zset, 2 * passed)
  end
end

--- Returns how many members come before one with this code and text. The set need not have it.
---@param call redis.Call
---@param zset redis.Zset
---@param tree? redis.Tree
---@param code string
---@param member string
---@return integer
local function members_below(call, zset, tree, code, member)
  local edge, in_run = code .. member, 0
  if #member > NAME_MAX then
    local run = run_of(edge)
    function run.accepts(other) return other < member end
    edge, in_run = assert(run.from), ranking.walk(call, zset, run, false, huge)
  end
  return in_run + (tree and blocks.below(tree, edge) or count_below(call, zset, edge))
end

--- Returns how many members come before this one.
---@param call redis.Call
---@param zset redis.Zset
---@param member string
---@param code string
---@return integer
function ranking.rank(call, zset, member, code) return members_below(call, zset, counts.find(call, zset), code, member) end

--- Returns the tree of a set, if that can tell the ranks of a span.
---@param call redis.Call
---@param zset redis.Zset
---@param span redis.Span
---@param passed integer rows that the command must pass without it
---@return redis.Tree?
local function tree_for(call, zset, span, passed)
  if not zset.width or span.accepts and not span.edges or passed < near() then return nil end
  return counts.find(call, zset) or counts.await(call, zset, passed)
end

--- Returns the rank of a span's first element, and the one after its last. If it has none, the second may be lower.
---@param call redis.Call
---@param zset redis.Zset
---@param tree redis.Tree
---@param span redis.Span
---@return integer first
---@return integer stop
local function ranks_of(call, zset, tree, span)
  local code, min, max = '', nil, nil
  if span.edges then code, min, max = span.edges.code, span.edges.min, span.edges.max end
  local first = min and members_below(call, zset, tree, code, min.is_open and min.value .. '\0' or min.value)
  local stop = max and members_below(call, zset, tree, code, max.is_open and max.value or max.value .. '\0')
  return first or blocks.below(tree, span.from or ''), stop or span.to and blocks.below(tree, span.to) or zset.count
end

--- Guesses whether a span is cheaper to count than to look up, as if the scores were evenly spread.
---@param zset redis.Zset
---@param span redis.Span
---@return boolean
local function seems_short(zset, span)
  if not span.min then return false end
  local lowest, highest = ranking.decode(zset.first), ranking.decode(zset.last)
  return (math.min(span.max, highest) - math.max(span.min, lowest)) * zset.count < near() * (highest - lowest)
end

---@param call redis.Call
---@param zset redis.Zset
---@param span redis.Span
---@return integer count of its elements
function ranking.count(call, zset, span)
  if ranking.covers(zset, span) then return zset.count end
  if span.accepts then
    local tree = tree_for(call, zset, span, zset.count)
    if not tree then return ranking.walk(call, zset, span, false, huge) end
    local first, stop = ranks_of(call, zset, tree, span)
    return math.max(stop - first, 0)
  end
  local range, size, passed = range_of(zset, span), zset.width and near() or huge, 0
  local is_counted = zset.width and zset.width > 0 -- else the tree may cost more than a few rows
  local tree = is_counted and not seems_short(zset, span) and counts.find(call, zset)
  while not tree do
    local count = rows.pass(call.tx, range, size)
    if count < size then return passed + count end
    size, passed = grown(size), passed + size
    tree = tree_for(call, zset, span, passed)
  end
  return blocks.between(tree, span.from or '', span.to or zset.last .. '\0')
end

--- Turns a selection into one of the same elements that skips none but those of a run, if the set has a tree.
---@param call redis.Call
---@param zset redis.Zset
---@param span redis.Span
---@param reverse boolean?
---@param offset integer
---@param limit number
---@return redis.Span
---@return integer offset
---@return number limit
local function seek(call, zset, span, reverse, offset, limit)
  local tree = offset > 0 and tree_for(call, zset, span, offset)
  if not tree then return span, offset, limit end
  local first, stop = ranks_of(call, zset, tree, span)
  if offset >= stop - first then return span, 0, 0 end
  local rank = reverse and stop - 1 - offset or first + offset
  local ahead = math.min(limit, stop - first - offset, near())
  local place, skipped = blocks.place(tree, rank, reverse and -ahead or ahead), 0
  local from, to = place, place .. '\0'
  if #place > RUN_BYTES then
    local run = run_of(place)
    from, to = assert(run.from), assert(run.to)
    skipped = reverse and blocks.below(tree, to) - 1 - rank or rank - blocks.below(tree, from)
  end
  return reverse and { to = to } or { from = from }, skipped, math.min(limit, stop - first - offset)
end

--- Returns a function that draws the row `m NAME` of a member, each with the same chance; nil: that would cost too much.
---@param call redis.Call
---@param zset redis.Zset
---@return (fun(): string)?
function ranking.picker(call, zset)
  local tree, prefix = counts.find(call, zset), zset.prefix .. 'm'
  if not tree and zset.width then return nil end
  return function()
    local number = math.random(zset.count)
    if tree then return prefix .. sub(blocks.place(tree, number - 1), CODE_BYTES + 1) end
    return call.tx:scan({ prefix = prefix, limit = number })[number].key
  end
end

-- Lists ---------------------------------------------------------------------------------------------------------------

---@param element redis.Element
---@return string
function ranking.place(element) return element.place end

---@param element redis.Element
---@return string
function ranking.member(element) return element.member end

--- Returns the elements of a span.
---@param call redis.Call
---@param zset redis.Zset
---@param span redis.Span
---@param reverse? boolean
---@param offset? integer so many are skipped. If any are, the command must not have written anything
---@param limit? number
---@param convert? fun(element: redis.Element): any what is kept of each. A string takes much less memory than an element
---@param second? redis.Second for a reply with these columns
---@return any[]
---@return redis.Written? first only with `second`: elements that come before the others
function ranking.list(call, zset, span, reverse, offset, limit, convert, second)
  local part, skipped, wanted = seek(call, zset, span, reverse, offset or 0, limit or huge)
  local list = {}
  if part.accepts then
    ranking.walk(call, zset, part, reverse, skipped + wanted, function(element, number)
      if number > skipped then list[number - skipped] = convert and convert(element) or element end
    end)
    return list
  end
  -- A place or a short member is just the end of its row's key, and needs no element.
  local start = convert == ranking.place and #zset.prefix + 2 or convert == ranking.member and #zset.prefix + 2 + CODE_BYTES
  local range, done, written = range_of(zset, part, reverse), -skipped, nil
  if second and skipped == 0 and range.from < range.to then
    written, wanted = columns.write(call, zset, range, wanted, #zset.prefix + 1 + CODE_BYTES, second)
  end
  while done < wanted and range.from < range.to do
    local found, page = read_page(call, zset, range, math.min(wanted - done + 1, PAGE))
    local first, last = math.max(1 - done, 1), math.min(#found, wanted - done)
    if start and not page then
      for i = first, last do list[done + i] = sub(found[i].key, start) end
    else
      for i = first, last do
        local element = page and page[i] or element_of(call, zset, found[i])
        list[done + i] = convert and convert(element) or element
      end
    end
    done = done + #found
  end
  return list, written
end

--- Returns the places of a span's elements, in any order.
---@param call redis.Call
---@param zset redis.Zset
---@param span redis.Span
---@return string[]
function ranking.places(call, zset, span)
  if span.accepts then return ranking.list(call, zset, span, false, 0, huge, ranking.place) end
  local places, start, range = {}, #zset.prefix + 2, range_of(zset, span)
  for page in rows.pages(call.tx, range, range.from < range.to and huge or 0) do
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
---@param second? redis.Second see ranking.list()
---@return any[]
---@return redis.Written?
function ranking.slice(call, zset, first, last, reverse, convert, second)
  local count, behind = last - first + 1, zset.count - 1 - last
  if count <= 0 then return {} end
  if first <= behind then return ranking.list(call, zset, {}, reverse, first, count, convert, second) end
  local list = ranking.list(call, zset, {}, not reverse, behind, count, convert)
  for i = 1, count / 2 do list[i], list[count + 1 - i] = list[count + 1 - i], list[i] end
  return list
end

return ranking
