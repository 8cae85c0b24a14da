-- Compares what lua/redis derives with the rows of a key: counts, ends, second rows, trees of ranks, and timers. A reply
-- shows such a mistake late or never. The files of lua/redis explain the formats; this one shares no code with them.
local model = require 'sim.redis.model'
local show = require('sim.redis.order').show

local audit = {}

---@class sim.Stored a key with a head
---@field count integer
---@field extra string
---@field rows table<string, string> the values of its generation, by what follows that in their keys
---@field due number the latest time for the timer of the generation; the check of a type lowers it

---@param what string
---@param stored any
---@param truth any
local function same(what, stored, truth)
  if stored ~= truth then error(('%s is %s, and must be %s'):format(what, show(stored), show(truth)), 0) end
end

--- Returns in their order what follows a prefix in the keys of rows.
---@param key sim.Stored
---@param prefix string
---@return string[]
local function under(key, prefix)
  local names = {}
  for name in pairs(key.rows) do
    if name:sub(1, #prefix) == prefix then names[#names + 1] = name:sub(#prefix + 1) end
  end
  table.sort(names)
  return names
end

--- Returns the fields of a record, and the text behind them.
---@param text string
---@param size? integer bytes of a number; negative: of the length of a text
---@param ... integer
---@return any ...
local function fields(text, size, ...)
  if not size then return text end
  local number = 0
  for i = 1, math.abs(size) do number = number * 256 + text:byte(i) end
  if size > 0 then return number, fields(text:sub(size + 1), ...) end
  return text:sub(1 - size, number - size), fields(text:sub(number - size + 1), ...)
end

---@type table<string, fun(key: sim.Stored)> by the tag in the head
local TYPES = {}

function TYPES.s(key)
  local ones = {}
  for _, name in ipairs(under(key, ':')) do
    local chunk = tonumber(name:sub(1, 4), 16)
    for char in key.rows[':' .. name]:gmatch '%Z' do
      for place = 0, 7 do ones[chunk] = (ones[chunk] or 0) + math.floor(char:byte() / 2 ^ place) % 2 end
    end
  end
  for chunk = 0, key.count > 0 and #key.extra / 3 - 1 or -1 do
    local note = fields(key.extra:sub(3 * chunk + 1), 3)
    if note ~= 0 then same('the count of ones in a chunk', note % 2 ^ 22, ones[chunk] or 0) end
  end
end

---@param key sim.Stored
local function check_packed(key)
  same('the count of packed elements', key.count, select(2, key.extra:gsub('\255', '')) - 1)
  same('a row beside packed elements', under(key, '')[1], nil)
end

function TYPES.h(key)
  if key.extra:byte() == 255 then return check_packed(key) end
  same('the count of fields', key.count, #under(key, ':'))
  local places, count, length, ends = under(key, 't:o'), key.extra:match '^(%d+) %d+ (%d+) (.*)'
  same('the count of deadlines', tonumber(count) or 0, #places)
  same('the number of deadlines by name', #under(key, 't:n'), #places)
  for _, place in ipairs(places) do
    same('the deadline of a field', key.rows[':' .. place:sub(15)] and key.rows['t:n' .. place:sub(15)], place:sub(1, 14))
  end
  for _, place in ipairs(under(key, 't:s')) do same('the place of a sentinel', key.rows['t:o' .. place], '') end
  if not count then return end
  same('the first deadline', ends:sub(1, length), places[1])
  same('the last deadline', ends:sub(length + 1), places[#places])
  key.due = math.min(key.due, ends:sub(1, 14) + 0)
end

function TYPES.e(key)
  if key.extra:byte() == 255 then return check_packed(key) end
  local names = under(key, ':m')
  same('the count of members', key.count, #names)
  same('the number of slots', #under(key, ':s'), #names)
  for _, name in ipairs(names) do
    local slot = tonumber(key.rows[':m' .. name])
    local member = slot <= key.count and key.rows[(':s%09x'):format(slot)]
    same('the member in a slot', member and member:sub(1, 256), name:sub(1, 256))
  end
end

function TYPES.l(key)
  local first, count = tonumber(key.extra:sub(1, 13), 16), 0
  local last = tonumber(key.extra:sub(14), 16) or first + key.count - 1
  for _, name in ipairs(under(key, ':')) do
    local position = tonumber(name:sub(1, 13), 16)
    if position >= first and position <= last then count = count + 1 else key.due = 0 end
  end
  same('the length of the list', key.count, count)
end

--- Checks a node of the tree of ranks, and those below it. Returns how many these are together.
---@param key sim.Stored
---@param node string
---@param changes string that wait above it
---@param places string[] of its rows
---@param width number
---@return integer
local function check_node(key, node, changes, places, width)
  local parts, nodes = {}, 1
  while node ~= '' do
    local count, _, id, _, fence, waiting, rest = fields(node, 4, 4, 4, 4, -2, -4)
    if parts[1] and #fence > width then same('the width of the tree', width, #fence) end
    parts[#parts + 1], node = { count = count, id = id, fence = fence, changes = waiting, places = {} }, rest
  end
  local function part_of(place)
    local at = #parts
    while at > 1 and place < parts[at].fence do at = at - 1 end
    return parts[at]
  end
  while changes ~= '' do
    local weight, place, rest = fields(changes, 1, -2)
    local part = part_of(place)
    part.count, part.changes, changes = part.count + (weight > 0 and 1 or -1), part.changes .. changes:sub(1, 3 + #place), rest
  end
  for _, place in ipairs(places) do table.insert(part_of(place).places, place) end
  for _, part in ipairs(parts) do
    same('a count in the tree', part.count, #part.places)
    if part.id ~= 0 then
      nodes = nodes + check_node(key, assert(key.rows[':t' .. part.id], 'a node is missing'), part.changes, part.places, width)
    end
  end
  return nodes
end

function TYPES.z(key)
  local places, extra, root, nodes = under(key, ':s'), key.extra, key.rows[':t'], 0
  same('the count of members', key.count, #places)
  same('the number of scores', #under(key, ':m'), #places)
  for _, place in ipairs(places) do same('the score of a member', key.rows[':m' .. place:sub(9)], place:sub(1, 8)) end
  local width, _, first, last, changes
  if extra:byte() == 255 then
    width, _, first, last, changes = fields(extra:sub(2), 2, 1, -2, -2)
  else
    first, last = fields(extra, -2)
  end
  same('the first place', first, places[1])
  same('the last place', last, places[#places])
  if width and (root or width > 0) then
    local taken, node = assert(root, 'the tree is missing'):match '^%d+ %d+ (%d+) (.*)'
    nodes = check_node(key, node, changes:sub(taken + 1), places, width > 0 and width or math.huge)
  end
  same('the number of rows of the tree', #under(key, ':t'), nodes)
end

--- Returns how many rows a consumer group has under its number.
---@param key sim.Stored
---@param text string
---@return integer
local function check_group(key, text)
  local number, count, oldest = text:match '^(%d+) %w+ %S+ (%d+) (%w+)'
  local prefix, owned = (':n%012x'):format(number), {}
  local ids, consumers = under(key, prefix .. 'p'), under(key, prefix .. 'c')
  same('the count of pending entries', tonumber(count), #ids)
  same('the number of entries by owner', #under(key, prefix .. 'o'), #ids)
  same('the oldest pending entry', oldest, ids[1] or oldest)
  for _, id in ipairs(ids) do
    local owner = key.rows[prefix .. 'p' .. id]:match '^%d+ %d+ (.*)'
    same('the row of an owner', key.rows[prefix .. 'c' .. owner] and key.rows[prefix .. 'o' .. #owner .. ':' .. owner .. id], '')
    owned[owner] = (owned[owner] or 0) + 1
  end
  for _, name in ipairs(consumers) do
    same('the count of a consumer', tonumber(key.rows[prefix .. 'c' .. name]:match ' (%d+)'), owned[name] or 0)
  end
  return 2 * #ids + #consumers
end

function TYPES.x(key)
  local first, last = key.extra:match '^(%w+) (%w+)'
  local ids = model.map(under(key, ':e'), 1, function(id) return key.count > 0 and id >= first and id <= last and id or nil end)
  same('the length of the stream', key.count, #ids)
  same('the first id', first, ids[1] or 'A0A0')
  local used = #ids
  for _, name in ipairs(under(key, ':g')) do used = used + 1 + check_group(key, key.rows[':g' .. name]) end
  if used < #under(key, '') then key.due = 0 end
end

--- Raises an error unless the rows of a key agree.
---@param rows table<string, sim.Row> by what follows the head's row in their keys
---@param offset_ms integer a delay is longer by as much as another clock is ahead, and at most by this
function audit.check(rows, offset_ms)
  local head = rows[''] and rows[''].value or ''
  local tag, generation, expires, count, large, extra = head:match '^\255(.)(%x+) (%d+) (%d+)%+?(%d*) (.*)'
  local function timer_of(name) return rows[name .. ':'] and rows[name .. ':'].due end
  local own, is_noted = {}, {}
  for name, row in pairs(rows) do -- the parts of a large value have a generation of their own
    if row.value and name:find '^%x+;' then is_noted[row.value:match '^%x+'] = true end
  end
  for name, row in pairs(rows) do
    local owner, rest = name:match '^(%x+)(.*)'
    if owner and owner == generation then
      own[rest] = row.value
    elseif owner and row.value and not (is_noted[owner] or timer_of(owner) or rest:find '^t' and timer_of(owner .. 't')) then
      error('a generation that has ended has rows, but no timer', 0)
    end
  end
  if not tag then return end
  local key = { count = count + 0, extra = extra, rows = own, due = expires == '0' and math.huge or expires + 0 }
  same('the count of large values', tonumber(large) or 0, #under(key, ';'))
  for _, name in ipairs(under(key, ';')) do same('the row of a large value', own[':' .. name], '') end
  TYPES[tag](key)
  local due = timer_of(generation)
  if key.due < math.huge and not (due and due <= math.max(key.due + offset_ms, rows[generation .. ':'].ms)) then
    same('the time of the timer', due, key.due > 0 and key.due or 'now, because there is garbage')
  end
end

return audit
