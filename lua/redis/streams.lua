-- flotilla: redis/streams.lua
-- Streams: their entries. groups.lua has the rows of consumer groups, consumers.lua their commands.
--
--   e ID   ->  the entry's fields and values, as the RESP array that every reply has
--
-- Only the entries from the head's `first` on count. So one write trims any number, and the timer deletes their rows.
local commands = require 'redis.commands'
local elements = require 'redis.elements'
local heads = require 'redis.heads'
local ids = require 'redis.ids'
local parse = require 'redis.parse'
local resp = require 'redis.resp'
local rows = require 'redis.rows'
local values = require 'redis.values'
local command = commands.group 'stream'

local fail, format, lower, sub, huge = resp.fail, string.format, string.lower, string.sub, math.huge

local streams = {}

local BLOCK = 100 -- entries, unless CONFIG SET has changed it
local TRIM_BLOCKS = 100 -- the most that trimming with `~` removes, unless it has a LIMIT
local DELETES_MAX = 2 * BLOCK -- the rows of more entries are left to the timer

--- Trimming with `~` removes entries in blocks of this size, and so reads nothing for most XADDs.
---@param call redis.Call
---@return integer
function streams.block(call) return call.session.stream_block or BLOCK end

---@class redis.Stream: redis.Head
---@field first redis.Id of its first entry; 0-0 if it is empty
---@field last redis.Id the greatest that it has given out
---@field deleted redis.Id the greatest that XDEL has removed
---@field added integer how many entries it has ever had
---@field groups_made integer

---@class redis.Entry
---@field id redis.Id
---@field fields? string RESP, or empty if that is large; nil: the entry has been deleted
---@field stream? redis.Stream of a large one

local EMPTY = format('%s %s %s 0 0', ids.ZERO, ids.ZERO, ids.ZERO)

---@param head redis.Head
---@return redis.Stream
function streams.of(head)
  local stream = head --[[@as redis.Stream]]
  local first, last, deleted, added, made = (head.extra == '' and EMPTY or head.extra):match '(%w+) (%w+) (%w+) (%d+) (%d+)'
  stream.first, stream.last, stream.deleted = first, last, deleted
  stream.added, stream.groups_made = assert(tonumber(added)), assert(tonumber(made))
  return stream
end

---@param call redis.Call
---@param key string
---@return redis.Stream?
function streams.find(call, key)
  local head = heads.find(call, key, 'stream')
  return head and streams.of(head)
end

---@param call redis.Call
---@param stream redis.Stream
function streams.save(call, stream)
  stream.extra = format('%s %s %s %d %d', stream.first, stream.last, stream.deleted, stream.added, stream.groups_made)
  heads.save(call, stream)
end

--- Reads a number of entries or deliveries, which is kept and must stay exact.
---@param text string
---@param message? string
---@return integer
function streams.parse_counter(text, message)
  local n = parse.integer(text, message)
  if n >= 2 ^ 53 then fail(message or parse.NOT_INTEGER) end
  return n
end

-- Reading -------------------------------------------------------------------------------------------------------------

---@param stream redis.Stream
---@param id redis.Id
---@param fields? string
---@return redis.Entry
local function entry_of(stream, id, fields)
  return fields == '' and { id = id, fields = fields, stream = stream } or { id = id, fields = fields }
end

---@param call redis.Call
---@param stream redis.Stream
---@param id redis.Id
---@return redis.Entry
function streams.entry(call, stream, id)
  return entry_of(stream, id, stream.count > 0 and id >= stream.first and call.tx:get(stream.prefix .. 'e' .. id) or nil)
end

--- Returns about how many bytes the reply of an entry has.
---@param call redis.Call
---@param entry redis.Entry
---@return integer
function streams.entry_bytes(call, entry)
  local stream, fields = entry.stream, entry.fields or ''
  return #entry.id + 12 + (stream and values.length(call, stream, stream.prefix .. 'e' .. entry.id, fields) or #fields)
end

---@param call redis.Call
---@param entry redis.Entry
---@return redis.Reply
function streams.entry_reply(call, entry)
  local stream, fields = entry.stream, entry.fields
  if stream and fields then fields = values.read(call, stream, stream.prefix .. 'e' .. entry.id, fields) end
  return resp.array { ids.reply(entry.id), fields and resp.written(fields) or call.resp.null_array }
end

--- Iterates over the entries from `start` to `stop`.
---@param call redis.Call
---@param stream redis.Stream
---@param start redis.Id
---@param stop redis.Id
---@param limit? number
---@param reverse? boolean
---@return fun(): redis.Entry?
function streams.range(call, stream, start, stop, limit, reverse)
  if start < stream.first then start = stream.first end
  if stop > stream.last then stop = stream.last end
  if start > stop or stream.count == 0 then return function() end end
  local base = stream.prefix .. 'e'
  local next_row = rows.each(call.tx, { from = base .. start, to = base .. stop .. '\0', reverse = reverse }, limit)
  return function()
    local row = next_row()
    return row and entry_of(stream, sub(row.key, #base + 1), row.value)
  end
end

---@param call redis.Call
---@param stream redis.Stream
---@param is_last boolean
---@return redis.Id id of its first or last entry; 0-0 if it has none
function streams.outermost_id(call, stream, is_last)
  local entry = streams.range(call, stream, ids.ZERO, ids.MAX, 1, is_last)()
  return entry and entry.id or ids.ZERO
end

---@param call redis.Call
---@param next_entry fun(): redis.Entry?
---@return redis.Reply
function streams.reply(call, next_entry)
  local replies = {}
  for entry in next_entry do replies[#replies + 1] = streams.entry_reply(call, entry) end
  return resp.array(replies)
end

---@param reverse boolean
---@return redis.Run
local function range(reverse)
  return function(call, args)
    local start, stop, limit = ids.parse_start(args[reverse and 4 or 3]), ids.parse_stop(args[reverse and 3 or 4]), huge
    for i = 5, #args, 2 do
      if lower(args[i]) ~= 'count' or i == #args then fail(parse.SYNTAX) end
      limit = parse.integer(args[i + 1])
    end
    local stream = streams.find(call, args[2])
    if not stream then return resp.EMPTY end
    if limit <= 0 then return call.resp.null_array end
    return streams.reply(call, streams.range(call, stream, start, stop, limit, reverse))
  end
end

command('xrange', { arity = -4, flags = 'readonly' }, range(false))
command('xrevrange', { arity = -4, flags = 'readonly' }, range(true))

command('xlen', { arity = 2, flags = 'readonly fast' }, commands.length 'stream')

-- Trimming ------------------------------------------------------------------------------------------------------------

---@class redis.Trim the options of XTRIM and XADD
---@field maxlen? integer
---@field minid? redis.Id
---@field is_rough? boolean `~`
---@field limit? integer
---@field nomkstream? boolean

--- Reads options, up to the first argument that is none.
---@param args string[]
---@param is_add boolean
---@return redis.Trim
---@return integer at where that argument is
local function parse_options(args, is_add)
  local options, i = {}, 3
  while args[i] do
    local option = lower(args[i])
    if (option == 'maxlen' or option == 'minid') and args[i + 1] then
      if options.maxlen or options.minid then
        fail 'ERR syntax error, MAXLEN and MINID options at the same time are not compatible'
      end
      if args[i + 2] and (args[i + 1] == '~' or args[i + 1] == '=') then options.is_rough, i = args[i + 1] == '~', i + 1 end
      options[option], i = option == 'minid' and ids.parse(args[i + 1]) or parse.integer(args[i + 1]), i + 2
      if (options.maxlen or 0) < 0 then fail 'ERR The MAXLEN argument must be >= 0.' end
    elseif option == 'limit' and args[i + 1] then
      options.limit, i = parse.integer(args[i + 1]), i + 2
      if options.limit < 0 then fail 'ERR The LIMIT argument must be >= 0.' end
    elseif option == 'nomkstream' and is_add then
      options.nomkstream, i = true, i + 1
    else
      break
    end
  end
  return options, i
end

---@param options redis.Trim
---@param is_add boolean
local function check_options(options, is_add)
  if not (options.maxlen or options.minid) then
    if (options.limit or 0) > 0 then fail 'ERR syntax error, LIMIT cannot be used without specifying a trimming strategy' end
    if not is_add then fail 'ERR syntax error, XTRIM must be called with a trimming strategy' end
  end
  if options.limit and not options.is_rough then fail 'ERR syntax error, LIMIT cannot be used without the special ~ option' end
end

--- Returns how many entries the options remove.
---@param call redis.Call
---@param stream redis.Stream
---@param options redis.Trim
---@return integer
local function excess(call, stream, options)
  local limit = options.is_rough and options.limit ~= 0 and (options.limit or TRIM_BLOCKS * streams.block(call)) or huge
  local count = options.maxlen and stream.count - options.maxlen or 0
  if options.minid and options.minid > stream.last then
    count = stream.count
  elseif options.minid and options.minid > stream.first then
    for _ in streams.range(call, stream, ids.ZERO, assert(ids.previous(options.minid)), limit) do count = count + 1 end
  end
  count = math.min(count, limit)
  if options.is_rough and count < stream.count then
    count = count - (stream.added - stream.count + count) % streams.block(call) -- back to where a block begins
  end
  return math.max(count, 0)
end

--- Removes the oldest entries. The caller saves the head.
---@param call redis.Call
---@param stream redis.Stream
---@param count integer
local function drop_oldest(call, stream, count)
  local kept, first, is_lazy = stream.count - count, ids.ZERO, count > DELETES_MAX
  local from_end = is_lazy and kept <= count -- the new first entry is nearer to the end
  local seen = 0
  for entry in streams.range(call, stream, ids.ZERO, ids.MAX, from_end and kept or count + 1, from_end) do
    first, seen = entry.id, seen + 1
    if not is_lazy and seen <= count then call.tx:delete(stream.prefix .. 'e' .. first) end
  end
  if stream.large then values.release_range(call, stream, stream.prefix .. 'e', stream.prefix .. (kept > 0 and 'e' .. first or 'f')) end
  stream.count, stream.first = kept, kept > 0 and first or ids.ZERO
  if is_lazy then heads.reclaim_in(call, stream, 0) end
end

--- Returns the range of the rows that trimming may have left.
---@param stream redis.Stream
---@return flotilla.TxRange
function streams.trimmed(stream)
  local base = stream.prefix .. 'e'
  return { prefix = base, to = stream.count > 0 and base .. stream.first or nil }
end

command('xtrim', { arity = -4, flags = 'write' }, function(call, args)
  local options, at = parse_options(args, false)
  if args[at] then fail(parse.SYNTAX) end
  check_options(options, false)
  local stream = streams.find(call, args[2])
  local count = stream and excess(call, stream, options) or 0
  if stream and count > 0 then
    drop_oldest(call, stream, count)
    streams.save(call, stream)
  end
  return resp.integer(count)
end)

-- Writing -------------------------------------------------------------------------------------------------------------

command('xadd', { arity = -5, flags = 'write denyoom fast' }, function(call, args)
  local options, at = parse_options(args, true)
  local text = args[at] or '*'
  local open_ms = text:match '^([^-]*)%-%*$' -- `5-*` leaves the sequence number to us
  local id = text == '*' and ids.new(format('%d', call.tx.now), '0') or ids.parse(open_ms or text)
  check_options(options, true)
  if #args - at < 2 or (#args - at) % 2 == 1 then fail(resp.wrong_arity 'xadd') end
  if id == ids.ZERO and not open_ms then fail 'ERR The ID specified in XADD must be greater than 0-0' end

  local stream = streams.find(call, args[2])
  if not stream and options.nomkstream then return call.resp.null end
  stream = stream or streams.of(heads.new(call, args[2], 'stream'))
  if stream.last == ids.MAX then fail 'ERR The stream has exhausted the last possible ID, unable to add more items' end
  if id <= stream.last then
    local following = assert(ids.next(stream.last))
    if text ~= '*' and not (open_ms and ids.parts(following) == ids.parts(id)) then
      fail 'ERR The ID specified in XADD is equal or smaller than the target stream top item'
    end
    id = following
  end

  local fields = {}
  for i = at + 1, #args do fields[i - at] = args[i] end
  values.put(call, stream, stream.prefix .. 'e' .. id, resp.write(resp.bulks(fields)))
  if stream.count == 0 then stream.first = id end
  stream.last, stream.count, stream.added = id, stream.count + 1, stream.added + 1
  local count = excess(call, stream, options)
  if count > 0 then drop_oldest(call, stream, count) end
  streams.save(call, stream)
  return ids.reply(id)
end)

command('xdel', { arity = -3, flags = 'write fast' }, function(call, args)
  local stream, list = streams.find(call, args[2]), {}
  if not stream then return resp.ZERO end
  for i = 3, #args do list[i - 2] = ids.parse(args[i]) end
  elements.prefetch(call.tx, stream.prefix .. 'e', list, 1, 1)
  local before, lost_first = stream.count, false
  for _, id in ipairs(list) do
    local fields = streams.entry(call, stream, id).fields
    if fields == '' then values.release(call, stream, stream.prefix .. 'e' .. id) end
    if fields then
      call.tx:delete(stream.prefix .. 'e' .. id)
      stream.count, lost_first = stream.count - 1, lost_first or id == stream.first
      if id > stream.deleted then stream.deleted = id end
    end
  end
  if lost_first then stream.first = streams.outermost_id(call, stream, false) end
  if stream.count < before then streams.save(call, stream) end
  return resp.integer(before - stream.count)
end)

command('xsetid', { arity = -3, flags = 'write denyoom fast' }, function(call, args)
  local id, added, deleted = ids.parse(args[3]), nil, ids.ZERO
  for i = 4, #args, 2 do
    local option = args[i + 1] and lower(args[i])
    if option == 'entriesadded' then
      added = streams.parse_counter(args[i + 1])
      if added < 0 then fail 'ERR entries_added must be positive' end
    elseif option == 'maxdeletedid' then
      deleted = ids.parse(args[i + 1])
      if id < deleted then fail 'ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id' end
    else
      fail(parse.SYNTAX)
    end
  end
  local stream = streams.find(call, args[2]) or fail 'ERR no such key' --[[@as redis.Stream]]
  if id < streams.outermost_id(call, stream, true) then
    fail 'ERR The ID specified in XSETID is smaller than the target stream top item'
  end
  if added and added < stream.count then
    fail 'ERR The entries_added specified in XSETID is smaller than the target stream length'
  end
  if stream.count == 0 then -- its ids may go back, to where trimmed entries still have rows
    local base = stream.prefix .. 'e'
    for row in rows.each(call.tx, { prefix = base, from = base .. id }) do call.tx:delete(row.key) end
  end
  stream.last, stream.added = id, added or stream.added
  if deleted ~= ids.ZERO then stream.deleted = deleted end
  streams.save(call, stream)
  return resp.OK
end)

return streams
