-- Compares a key that has the same type on both sides, and writes what makes the target equal. For --verify, the first such
-- write is the difference. Streams are in redis_diff_stream.lua.
--
-- The source may change meanwhile. The result is then a mix of its states, which the next comparison of the key corrects.

local diff = {}

local STRING_PAGE_BYTES, BYTES_PER_ELEMENT = 256 * 1024, 16
local CHUNK_ELEMENTS, CHUNK_BYTES = 1000, 512 * 1024
local LIST_BYTES_MAX = 256 * 1024 * 1024 -- of memory for one side
local ANCHORS_MAX = 8
local MEMORY_PER_ELEMENT = 100 -- bytes, besides its text

---@param name string
---@param key string
---@param items string[]
---@return kv.RedisWords
local function command(name, key, items)
  local words = { name, key }
  for i = 1, #items do words[i + 2] = items[i] end
  return words
end

--- Iterates over parts of `items` that fit into a command or a reply. An element consists of `width` items.
---@param items string[]
---@param width integer
---@return fun(): string[]?
local function chunks(items, width)
  local at = 0
  return function()
    local chunk, count, bytes = {}, 0, 0
    while at < #items and (at % width ~= 0 or count < CHUNK_ELEMENTS * width and bytes < CHUNK_BYTES) do
      at, count = at + 1, count + 1
      chunk[count], bytes = items[at], bytes + #items[at]
    end
    return chunk[1] and chunk or nil
  end
end

---@param c kv.RedisPair
function diff.string(c)
  local wanted, held = c:counts 'STRLEN'
  c:expect(wanted / BYTES_PER_ELEMENT)
  if held > wanted then c:differ() end
  for at = 0, wanted - 1, STRING_PAGE_BYTES do
    local want, have = c:both { 'GETRANGE', c.key, at, at + STRING_PAGE_BYTES - 1 }
    if want ~= have and wanted <= STRING_PAGE_BYTES then c:differ() end
    if want ~= have then c:fix { 'SETRANGE', c.key, at, want } end
  end
end

-- ---- Hashes, sets and sorted sets ----

---@class kv.RedisCollection
---@field count string the command that counts its elements,
---@field scan string lists them,
---@field look_up string returns a value for each of several,
---@field add string
---@field remove string
---@field width integer items of an element in a scan
---@field absent string|false what `look_up` returns for no element

---@param items string[] of a scan
---@param width integer
---@return string[]
local function members_of(items, width)
  local members = {}
  for i = 1, #items / width do members[i] = items[(i - 1) * width + 1] end
  return members
end

--- Returns the expiry of fields on both sides. A side that cannot tell has none.
---@param c kv.RedisPair
---@param fields string[]
---@return string[] wanted, string[] held
local function field_expiry(c, fields)
  local words = command('HPEXPIRETIME', c.key, fields)
  table.insert(words, 3, 'FIELDS')
  table.insert(words, 4, #fields)
  return c.fields_may_expire and c:try(c.source, words) or {}, c:try(c.target, words) or {}
end

--- Gives the target some elements of the source.
---@param c kv.RedisPair
---@param kind kv.RedisCollection
---@param items string[]
local function add_elements(c, kind, items)
  local members, added, expiring, wanted_ms, held_ms = members_of(items, kind.width), {}, {}, {}, {}
  local values = c:ask(c.target, command(kind.look_up, c.key, members))
  if kind.add == 'HSET' and (c.fields_may_expire or not c.is_known) then wanted_ms, held_ms = field_expiry(c, members) end
  for i, member in ipairs(members) do
    local want, have, ms = kind.width == 2 and items[2 * i] or '1', values[i], wanted_ms[i] or '-1'
    local is_same = want == have or kind.add == 'ZADD' and have and tonumber(want) == tonumber(have)
    if not (is_same and c:is_same_time(ms, held_ms[i] or '-1')) and not c:is_over(ms) then
      if kind.add == 'ZADD' then added[#added + 1] = want end
      added[#added + 1] = member
      if kind.add == 'HSET' then added[#added + 1] = want end
      if ms ~= '-1' then expiring[#expiring + 1] = { 'HPEXPIREAT', c.key, ms, 'FIELDS', 1, member } end
    end
  end
  if added[1] then c:fix(command(kind.add, c.key, added)) end
  for _, words in ipairs(expiring) do c:fix(words) end
end

--- Adds elements of the source to `c.elements`, while there is room. Returns those that the target is not known to have.
---@param c kv.RedisPair
---@param items string[]
---@param width integer
---@return string[]
local function remember(c, items, width)
  local elements, known, unknown = c.elements, c.known and c.known.values or {}, {}
  if not elements then return items end
  local members, values, bytes = elements.members, assert(elements.values), elements.bytes
  for i = 1, #items, width do
    local member, value = items[i], width == 2 and items[i + 1] or ''
    if known[member] ~= value or values[member] then -- a scan may repeat an element, with another value
      for j = i, i + width - 1 do unknown[#unknown + 1] = items[j] end
    end
    if not values[member] then members[#members + 1] = member end
    values[member], bytes = value, bytes + #member + #value + MEMORY_PER_ELEMENT
  end
  elements.bytes, c.elements = bytes, bytes <= c.room and elements or nil
  return unknown
end

--- Returns those fields that the target has, and that do not expire at about this time.
---@param c kv.RedisPair
---@param fields string[]
---@return string[]
local function lasting(c, fields)
  local kept, _, held_ms = {}, field_expiry(c, fields)
  for i, field in ipairs(fields) do
    if not c:is_over(held_ms[i] or '-1') then kept[#kept + 1] = field end
  end
  return kept
end

--- Removes elements that the source lacks, until there are `excess` fewer.
---@param c kv.RedisPair
---@param kind kv.RedisCollection
---@param excess number
local function remove_elements(c, kind, excess)
  local function remove_among(members)
    local removed, values = {}, c.elements and c.elements.values
    local replies = not values and c:ask(c.source, command(kind.look_up, c.key, members))
    for i, member in ipairs(members) do
      if values and not values[member] or replies and replies[i] == kind.absent then removed[#removed + 1] = member end
    end
    if removed[1] and kind.add == 'HSET' and c.fields_may_expire then removed = lasting(c, removed) end
    if removed[1] then c:fix(command(kind.remove, c.key, removed)) end
    excess = excess - #removed
  end
  for members in chunks(c.known and c.known.members or {}, 1) do remove_among(members) end
  local next_page = c:scan(c.target, kind.scan)
  while excess > 0 do
    local items = next_page()
    if not items then return end
    for members in chunks(members_of(items, kind.width), 1) do remove_among(members) end
  end
end

---@param kind kv.RedisCollection
---@return fun(c: kv.RedisPair)
local function collection(kind)
  return function(c)
    local wanted, held = c:counts(kind.count)
    c:expect(math.max(wanted, held))
    local may_expire = kind.add == 'HSET' and c.fields_may_expire
    if c.is_alone and not may_expire then c:recall(held, { members = {}, values = {} }) end
    for items in c:scan(c.source, kind.scan) do
      for chunk in chunks(remember(c, items, kind.width), kind.width) do add_elements(c, kind, chunk) end
    end
    if may_expire then return remove_elements(c, kind, math.huge) end -- the counts change by themselves, and prove nothing
    if c.has_fixed then wanted, held = c:counts(kind.count) end
    wanted = c.elements and #c.elements.members or wanted
    if held > wanted then remove_elements(c, kind, held - wanted) end
  end
end

diff.hash = collection { count = 'HLEN', scan = 'HSCAN', look_up = 'HMGET', add = 'HSET', remove = 'HDEL', width = 2, absent = false }
diff.zset = collection { count = 'ZCARD', scan = 'ZSCAN', look_up = 'ZMSCORE', add = 'ZADD', remove = 'ZREM', width = 2, absent = false }
diff.set = collection { count = 'SCARD', scan = 'SSCAN', look_up = 'SMISMEMBER', add = 'SADD', remove = 'SREM', width = 1, absent = '0' }

-- ---- Lists ----

--- Finds a long run of elements that two lists share: old[i] is new[i + shift] for each i from `first` to `last`.
---@param old string[]
---@param new string[]
---@return integer first
---@return integer last less than `first`: none was found
---@return integer shift
function diff.common_run(old, new)
  local first, last, shift = 1, 0, 0
  local function try(anchor, by)
    if not old[anchor] or old[anchor] ~= new[anchor + by] or by == shift and anchor >= first and anchor <= last then return end
    local low, high = anchor, anchor
    while old[low - 1] and old[low - 1] == new[low - 1 + by] do low = low - 1 end
    while old[high + 1] and old[high + 1] == new[high + 1 + by] do high = high + 1 end
    if high - low > last - first then first, last, shift = low, high, by end
  end
  for _, anchor in ipairs { math.ceil(#old / 2), 1, #old } do
    try(anchor, 0)
    try(anchor, #new - #old)
    local tries = 0
    for i = 1, #new do
      if new[i] == old[anchor] and tries < ANCHORS_MAX then
        try(anchor, i - anchor)
        tries = tries + 1
      end
    end
  end
  return first, last, shift
end

---@param c kv.RedisPair
---@param pipeline kv.RedisPipeline
---@return fun(): string?
local function list_elements(c, pipeline)
  return c:rows(pipeline, function(count, seen) return { 'LRANGE', c.key, seen, seen + count - 1 } end)
end

--- A queue changes at its ends, so its middle stays. The source is read with one command: a push would shift pages.
---@param c kv.RedisPair
---@param wanted integer
---@param held integer
local function patch_list(c, wanted, held)
  c:recall(held, { members = {} })
  local old, bytes = c.known and c.known.members or {}, c.known and c.known.bytes or 0
  if not c.known then
    for element in list_elements(c, c.target) do
      old[#old + 1], bytes = element, bytes + #element + MEMORY_PER_ELEMENT
      if bytes > LIST_BYTES_MAX then c:differ() end
    end
  end
  if not old[1] or bytes / #old * wanted > LIST_BYTES_MAX then c:differ() end
  local new, head, tail = c:ask(c.source, { 'LRANGE', c.key, 0, -1 }), {}, {}
  local first, last, shift = diff.common_run(old, new)
  if last < first then c:differ() end
  if first > 1 or last < #old then c:fix { 'LTRIM', c.key, first - 1, last - 1 } end
  for i = first + shift - 1, 1, -1 do head[#head + 1] = new[i] end
  for i = last + shift + 1, #new do tail[#tail + 1] = new[i] end
  for chunk in chunks(head, 1) do c:fix(command('LPUSH', c.key, chunk)) end
  for chunk in chunks(tail, 1) do c:fix(command('RPUSH', c.key, chunk)) end
  bytes = #new * MEMORY_PER_ELEMENT
  for _, element in ipairs(new) do bytes = bytes + #element end
  c.elements = c.elements and bytes <= c.room and { members = new, bytes = bytes } or nil
end

---@param c kv.RedisPair
function diff.list(c)
  local wanted, held = c:counts 'LLEN'
  c:expect(wanted)
  if c.may_fix and c.is_alone then return patch_list(c, wanted, held) end
  if wanted ~= held then c:differ() end
  local next_held = list_elements(c, c.target)
  for element in list_elements(c, c.source) do
    if element ~= next_held() then c:differ() end
  end
  if next_held() then c:differ() end
end

return diff
