-- flotilla: redis/keyspace.lua
-- Commands that go through all keys. They see only those that their user may read.
--
-- KEYS, DBSIZE and FLUSHDB take one call for each few thousand rows, so they hold up nobody. The price is that they are
-- not atomic on a larger database, except in MULTI or a script.
local commands = require 'redis.commands'
local cursors = require 'redis.cursors'
local glob = require 'redis.glob'
local heads = require 'redis.heads'
local native = require 'redis.native'
local parse = require 'redis.parse'
local resp = require 'redis.resp'
local rights = require 'redis.rights'
local rows = require 'redis.rows'
local command, server_command = commands.group 'generic', commands.group 'server'

---@class redis.Session
---@field other_databases? boolean only for scripts and FLUSHALL: the node has more than one

local SCAN_STEP, READ_STEP, DELETE_STEP = 10000, 5000, 1000 -- rows
local STEP_BYTES = 400 * 1024 -- FLUSHDB may write two keys for each row
local CARRIED_BYTES = 512 * 1024 -- for so much that KEYS brings along from call to call, each takes one more step
local FIRST_PAGE = 16 -- rows
local PAGES = 32 -- of a step, since each may take a round trip
local NEAR_PAGE_COST = 10 -- rows: SCAN reads more pages in the region of its call
local CURSORS = '\0\1cursor:'
local NO_KEYS = {}

--- Returns where the user's keys with a prefix are. Other rows are never read, because a cursor would tell of them.
---@param call redis.Call
---@param prefix string
---@return string[] prefixes of rows, in their order. None includes another
local function readable(call, prefix)
  local granted, parts, starts = call.session.rights, {}, {}
  if not granted or rights.cover(granted.read, prefix) then return { heads.row(prefix):sub(1, -3) } end
  for _, each in ipairs(granted.read) do
    if each:sub(1, #prefix) == prefix then parts[#parts + 1] = heads.row(each):sub(1, -3) end
  end
  table.sort(parts)
  for _, part in ipairs(parts) do
    if not rights.cover(starts, part) then starts[#starts + 1] = part end
  end
  return starts
end

---@alias redis.Detail 'count'|'key'|'head' what a command needs of each key. Each costs more than the one before

---@class redis.Visitor
---@field detail redis.Detail
---@field visit? fun(key: string, head?: redis.Head) gets each key, unless they are only counted; and its head if it wants that
---@field count? integer gets the number of keys added

--- Visits the keys of a page. C has judged most of its heads, but only heads.decode() can tell whether the others exist.
---@param call redis.Call
---@param page redis.HeadPage
---@param visitor redis.Visitor
local function visit_page(call, page, visitor)
  local visit, count = visitor.visit, page.heads
  for i = 1, #page do
    local listed = page[i]
    if type(listed) == 'table' then
      local head = heads.decode(call, listed[1], listed[2])
      if head and visit then visit((assert(heads.key_of(listed[1]))), head) end
      count = head and count or count - 1
    elseif visit then
      visit(listed)
    end
  end
  visitor.count = (visitor.count or 0) + count
end

--- Visits the keys of one step. A page that ends among the elements of a key goes on behind that key, so the pages are
--- short among large collections.
---@param call redis.Call
---@param prefix string of the keys
---@param from string a row; empty at the beginning
---@param budget integer about so many rows are read
---@param visitor redis.Visitor
---@param count? integer of SCAN: so many keys are enough
---@return string? from for the next step; nil: there is none
local function step(call, prefix, from, budget, visitor, count)
  local limit, page_cost = FIRST_PAGE, math.ceil(budget / PAGES)
  local keys_left, bytes_left = count or math.huge, STEP_BYTES
  for _, start in ipairs(readable(call, prefix)) do
    if from < start then from = start end
    local is_last = from:sub(1, #start) ~= start
    while not is_last do
      if budget <= 0 or keys_left <= 0 or bytes_left <= 0 then return from end
      local range = { prefix = start, from = from, limit = math.min(limit, budget), bytes = bytes_left }
      local page, last, is_cut = native.scan_heads(rows.bare_tx(call.tx), range, visitor.detail)
      visit_page(call, page, visitor)
      is_last = page.rows < range.limit and not is_cut
      if page.rows > 0 then from = select(2, heads.key_of(last)) end
      local keys, is_near = page.heads, call.tx:is_near(from)
      local useful = (is_near or call.is_atomic) and keys or keys + page.elements -- there rows count for more than round trips
      budget = budget - math.max(page.rows, count and is_near and NEAR_PAGE_COST or page_cost)
      keys_left, bytes_left = keys_left - keys, bytes_left - page.bytes
      limit = math.min(4 * useful + 4, keys_left * math.ceil((useful + 1) / (keys + 1)))
    end
  end
  return nil
end

--- Like step(), but to the end if the command cannot go on in another call.
---@param call redis.Call
---@param prefix string
---@param budget integer
---@param visitor redis.Visitor
---@param more_steps? number
---@return string? from
local function walk(call, prefix, budget, visitor, more_steps)
  local from = step(call, prefix, call.resumed and call.resumed[1] or '', budget, visitor)
  local left = call.is_atomic and math.huge or more_steps or 0
  while from and left >= 1 do from, left = step(call, prefix, from, budget, visitor), left - 1 end
  return from
end

command('scan', { arity = -2, flags = 'readonly', keys = NO_KEYS, has_cursor = true }, function(call, args)
  cursors.check(args[2], call.cannot_write)
  local scan, found = cursors.options(args, 3), {}
  local budget = call.is_procedure and scan.count or SCAN_STEP
  local function visit(key, head)
    if (not scan.type or scan.type == head.type) and scan.matches(key) then found[#found + 1] = key end
  end
  local visitor = { detail = scan.type and 'head' or 'key', visit = visit }
  local from = step(call, scan.prefix, cursors.position(call, CURSORS, args[2]), budget, visitor, scan.count)
  return cursors.reply(call, CURSORS, from, found)
end)

command('keys', { arity = 2, flags = 'readonly', keys = NO_KEYS }, function(call, args)
  local matches, prefix = glob.compile(args[2])
  local earlier, found = call.resumed or { '', '0', '' }, {}
  local function visit(key)
    if matches(key) then found[#found + 1] = key end
  end
  local from = walk(call, prefix, READ_STEP, { detail = 'key', visit = visit }, #earlier[3] / CARRIED_BYTES)
  local count, written = tonumber(earlier[2]) + #found, resp.write(resp.bulks(found)):sub(#('*%d\r\n'):format(#found) + 1)
  if from then return commands.resume(args, from, tostring(count), earlier[3] .. written) end
  return resp.written('*' .. count .. '\r\n' .. earlier[3] .. written)
end)

-- The front end takes the further steps itself where it can, and knows what is resumed: runtime/node/redis/dbsize.c.
server_command('dbsize', { arity = 1, flags = 'readonly', keys = NO_KEYS }, function(call, args)
  local visitor = { detail = 'count', count = call.resumed and tonumber(call.resumed[2]) or 0 }
  local from = walk(call, '', READ_STEP, visitor)
  if from then return commands.resume(args, from, tostring(visitor.count)) end
  return resp.integer(visitor.count)
end)

command('randomkey', { arity = 1, flags = 'readonly', keys = NO_KEYS }, function(call)
  local row, keys = rows.random(call.tx, ''), {}
  local collect = { detail = 'key', visit = function(key) keys[#keys + 1] = key end }
  -- The row may be an element, or have expired. So take one of the next keys, or else of the first ones.
  for _, start in ipairs { row and row.key or '', '' } do
    local from = step(call, '', start, 32, collect)
    while from and not keys[1] do from = step(call, '', from, 32, collect) end
    if keys[1] then return resp.bulk(keys[math.random(#keys)]) end
  end
  return call.resp.null
end)

---@type redis.Run
local function flush(call, args)
  local mode = (args[2] or 'sync'):lower()
  if #args > 2 or mode ~= 'sync' and mode ~= 'async' then resp.fail(parse.SYNTAX) end
  if call.is_atomic and call.session.other_databases and args[1]:lower() == 'flushall' then
    resp.fail 'ERR a transaction or script stays in one database: use FLUSHDB'
  end
  local from = walk(call, '', DELETE_STEP, { detail = 'head', visit = function(_, head) heads.delete(call, assert(head)) end })
  if from then return commands.resume(args, from) end
  return resp.OK
end

---@param granted redis.Rights
local function needs_all(granted) return not rights.cover(granted.write, '') and 'the right to write all keys of the database' end

-- The front end sends FLUSHALL to each database.
server_command('flushdb', { arity = -1, flags = 'write', keys = NO_KEYS, needs = needs_all }, flush)
server_command('flushall', { arity = -1, flags = 'write', keys = NO_KEYS, needs = needs_all }, flush)

return {}
