-- How `flotilla redis import` copies a key of each type: in pages, with ordinary commands.

local fields_of = require('import.redis_client').fields_of
local pending = require 'import.redis_pending'

---@alias kv.RedisWords (string|integer)[]

---@class kv.RedisCopy
---@field key string
---@field fields_may_expire boolean the source has hashes whose fields do
---@field read fun(words: kv.RedisWords, is_expiry: boolean?): any asks the source
---@field has_short_replies boolean the source is Flotilla, which limits their size
---@field write fun(words: kv.RedisWords, is_expiry: boolean?) adds to the pipeline of the target
--- If a server refuses a command about the expiry of fields, the key is copied without it, and `read` returns nil.

---@class kv.RedisType
---@field first fun(key: string): kv.RedisWords reads the first page; these commands of many keys are sent together
---@field copy fun(c: kv.RedisCopy, page: any) writes that page, and the rest

local PAGE = 200 -- elements
local SHORT_STRING_BYTES, WRITE_BYTES, REPLY_BYTES = 16 * 1024, 512 * 1024, 8 * 1024 * 1024

---@type table<string, kv.RedisType>
local types = {}

--- Writes `items` with as many commands as their size needs. An element consists of `width` items.
---@param c kv.RedisCopy
---@param name string
---@param items string[]
---@param width integer
local function write_elements(c, name, items, width)
  local words, bytes = { name, c.key }, 0
  for i, item in ipairs(items) do
    words[#words + 1], bytes = item, bytes + #item
    if i == #items or i % width == 0 and (bytes >= WRITE_BYTES or #words >= 2 * PAGE) then
      c.write(words)
      words, bytes = { name, c.key }, 0
    end
  end
end

---@param c kv.RedisCopy
---@return string|false
local function read_long_string(c)
  local bytes = c.has_short_replies and tonumber(c.read { 'STRLEN', c.key }) or 0
  if bytes <= REPLY_BYTES then return c.read { 'GET', c.key } end -- pages could mix two values
  local pages = {}
  for at = 0, bytes - 1, REPLY_BYTES do pages[#pages + 1] = c.read { 'GETRANGE', c.key, at, at + REPLY_BYTES - 1 } end
  return table.concat(pages)
end

types.string = {
  first = function(key) return { 'GETRANGE', key, 0, SHORT_STRING_BYTES - 1 } end,
  copy = function(c, value)
    if #value == SHORT_STRING_BYTES then value = read_long_string(c) end
    if not value then return end
    c.write { 'SET', c.key, value:sub(1, WRITE_BYTES) }
    for at = WRITE_BYTES + 1, #value, WRITE_BYTES do c.write { 'APPEND', c.key, value:sub(at, at + WRITE_BYTES - 1) } end
  end,
}

types.list = {
  first = function(key) return { 'LRANGE', key, 0, PAGE - 1 } end,
  copy = function(c, page)
    local copied = 0
    while true do
      write_elements(c, 'RPUSH', page, 1)
      if #page < PAGE then return end
      copied = copied + PAGE
      page = c.read { 'LRANGE', c.key, copied, copied + PAGE - 1 }
    end
  end,
}

---@param scan string
---@param write fun(c: kv.RedisCopy, items: string[])
---@return kv.RedisType
local function scanned(scan, write)
  return {
    first = function(key) return { scan, key, 0, 'COUNT', PAGE } end,
    copy = function(c, page)
      while true do
        write(c, page[2])
        if page[1] == '0' then return end
        page = c.read { scan, c.key, page[1], 'COUNT', PAGE }
      end
    end,
  }
end

types.hash = scanned('HSCAN', function(c, items)
  write_elements(c, 'HSET', items, 2)
  if not (c.fields_may_expire and items[1]) then return end
  local question = { 'HPEXPIRETIME', c.key, 'FIELDS', #items / 2 }
  for i = 1, #items, 2 do question[#question + 1] = items[i] end
  local times = c.read(question, true)
  for i = 1, times and #items / 2 or 0 do
    local field, ms = items[2 * i - 1], times[i] or '-2'
    if ms == '-2' then -- it has expired since the scan
      c.write { 'HDEL', c.key, field }
    elseif ms ~= '-1' then
      c.write({ 'HPEXPIREAT', c.key, ms, 'FIELDS', 1, field }, true)
    end
  end
end)

types.set = scanned('SSCAN', function(c, items) write_elements(c, 'SADD', items, 1) end)
types.zset = scanned('ZSCAN', function(c, items)
  for i = 1, #items, 2 do items[i], items[i + 1] = items[i + 1], items[i] end
  write_elements(c, 'ZADD', items, 2)
end)

-- ---- Streams ----

--- Visits the rows of a command that lists them by their ids. Before Redis 6.2, a range cannot exclude its start.
---@param page any[][]
---@param read_from fun(id: string): any[][]
---@param visit fun(row: any[])
local function each_by_id(page, read_from, visit)
  local last
  while true do
    for _, row in ipairs(page) do
      if row[1] ~= last then visit(row) end
    end
    if #page < PAGE then return end
    last = page[#page][1]
    page = read_from(last)
  end
end

---@param c kv.RedisCopy
---@param group table<string, any> from XINFO GROUPS
local function copy_group(c, group)
  local read = group['entries-read']
  c.write { 'XGROUP', 'CREATE', c.key, group.name, group['last-delivered-id'], 'ENTRIESREAD', read or -1 }
  for _, consumer in ipairs(c.read { 'XINFO', 'CONSUMERS', c.key, group.name }) do
    c.write { 'XGROUP', 'CREATECONSUMER', c.key, group.name, fields_of(consumer).name }
  end
  local function pending_from(id) return c.read { 'XPENDING', c.key, group.name, id, '+', PAGE } end
  each_by_id(pending_from '-', pending_from, function(row) c.write(pending.claim(c.key, group.name, row)) end)
end

types.stream = {
  first = function(key) return { 'XRANGE', key, '-', '+', 'COUNT', PAGE } end,
  copy = function(c, page)
    c.write { 'XGROUP', 'CREATE', c.key, '', 0, 'MKSTREAM' } -- the stream may have no entries
    c.write { 'XGROUP', 'DESTROY', c.key, '' }
    each_by_id(page, function(id) return c.read { 'XRANGE', c.key, id, '+', 'COUNT', PAGE } end, function(entry)
      local words = { 'XADD', c.key, entry[1] }
      for i, word in ipairs(entry[2]) do words[i + 3] = word end
      c.write(words)
    end)
    local stream = fields_of(c.read { 'XINFO', 'STREAM', c.key })
    local words = { 'XSETID', c.key, stream['last-generated-id'] }
    if stream['entries-added'] then -- since Redis 7
      words = { 'XSETID', c.key, words[3], 'ENTRIESADDED', stream['entries-added'], 'MAXDELETEDID', stream['max-deleted-entry-id'] }
    end
    c.write(words)
    for _, group in ipairs(c.read { 'XINFO', 'GROUPS', c.key }) do copy_group(c, fields_of(group)) end
  end,
}

return types
