-- The model of streams and their consumer groups. An id is one number. Which consumers exist is left out, because a
-- command that waits may add one before it takes effect.
local model = require 'sim.redis.model'
local command, map, sorted_keys = model.group 'stream', model.map, model.sorted_keys

local STEP = 4096 -- of an id, for each millisecond

---@class sim.Stream
---@field items table<number, string[]>
---@field last number
---@field is_rewound? boolean XSETID has lowered `last`, so new entries may be behind a group
---@field groups table<string, { last: number, pending: table<number, { owner: string, deliveries: integer }> }>

---@param text string
---@return number
local function parse(text)
  if text == '-' or text == '+' then return text == '-' and 0 or math.huge end
  local ms, sequence = text:match '^(%d+)%-?(%d*)$'
  return ms * STEP + (tonumber(sequence) or 0)
end

---@param id number
---@return string
local function text_of(id) return ('%d-%d'):format(math.floor(id / STEP), id % STEP) end

---@param run sim.Run
---@param key string
---@param creates? boolean
---@return sim.Stream?
local function edit(run, key, creates)
  return (creates or run:find(key, 'stream')) and run:edit(key, 'stream', { items = {}, last = 0, groups = {} }).value or nil
end

---@param run sim.Run
---@param key string
---@param name string
---@return table group
---@return sim.Stream
local function need_group(run, key, name)
  local stream = edit(run, key)
  return stream and stream.groups[name] or model.fail 'NOGROUP', assert(stream)
end

--- Returns the first ids of a table from `first` to `last`.
---@param by_id table<number, any>
---@param first number
---@param last number
---@param count any
---@param is_reverse? boolean
---@return number[]
local function ids_in(by_id, first, last, count, is_reverse)
  local ids = map(sorted_keys(by_id), 1, function(id) return id >= first and id <= last and id or nil end)
  return model.slice(is_reverse and model.reversed(ids) or ids, 0, (count or 0) - 1)
end

---@param stream sim.Stream
---@param ids number[]
---@return any[]
local function entries(stream, ids) return map(ids, 1, function(id) return { text_of(id), stream.items[id] or false } end) end

---@param stream sim.Stream
---@param options table<string, string>
---@return integer
local function trim(stream, options)
  local ids, count = sorted_keys(stream.items), 0
  for i, id in ipairs(ids) do
    if options.MAXLEN and #ids - i >= options.MAXLEN + 0 or options.MINID and id < parse(options.MINID) then
      stream.items[id], count = nil, count + 1
    end
  end
  return count
end

local TRIM = 'MAXLEN $count|MAXLEN 8|MINID $id'

command('XADD', { '$stream $new f $value', '$stream [NOMKSTREAM] [' .. TRIM .. '] $new f $value' }, function(run, args, options)
  local old, text = run:find(args[2], 'stream'), args[#args - 2]
  if not old and options.NOMKSTREAM then return false end
  local last, id = old and old.value.last or 0, parse(text:match '^%d+%-%d+' or text:match '^%d+' or '0')
  if text == '*' then
    local ms = tonumber(tostring(run.reply):match '^%d+') or 0
    if run.reply == nil and run.now[1] ~= run.now[2] then
      local times = run.times()
      ms = run.id_ms or times[run:choose(#times)]
      run.id_ms = ms
    end
    id = math.max(last + 1, math.min(math.max(ms, run.now[1]), run.now[2]) * STEP)
  elseif text:find '%*' and id == last - last % STEP then
    id = last + 1
  end
  if id <= last then model.fail() end
  local stream = assert(edit(run, args[2], true))
  stream.items[id], stream.last = { 'f', args[#args] }, id
  trim(stream, options)
  return text_of(id)
end)

command('XTRIM', '$stream (' .. TRIM .. ')', function(run, args, options) return trim(edit(run, args[2]) or { items = {} }, options) end)

---@param by_id table<number, any>
---@param args string[]
---@param first integer
---@return integer
local function remove(by_id, args, first)
  local count = 0
  for i = first, #args do count, by_id[parse(args[i])] = count + (by_id[parse(args[i])] and 1 or 0), nil end
  return count
end

command('XDEL', '$stream $id [$id]', function(run, args) return remove((edit(run, args[2]) or { items = {} }).items, args, 3) end)

command('XSETID', '$stream $id', function(run, args)
  local stream, id = edit(run, args[2]), parse(args[3])
  if not stream or ids_in(stream.items, id + 1, math.huge)[1] then return model.fail() end
  stream.last, stream.is_rewound = id, id < stream.last or stream.is_rewound
  return 'OK'
end)

command('XLEN', '$stream', function(run, args) return #sorted_keys(run:read(args[2], 'stream').items or {}) end)

for _, row in ipairs { { 'XRANGE', '(-|$id|$beyond) (+|$id|$beyond)', 3, 4 }, { 'XREVRANGE', '(+|$id|$beyond) (-|$id|$beyond)', 4, 3 } } do
  command(row[1], '$stream ' .. row[2] .. ' [COUNT (1|2|3)]', function(run, args, options)
    local stream = run:read(args[2], 'stream')
    local function bound(text, inward) return text:find '^%(' and parse(text:sub(2)) + inward or parse(text) end
    return entries(stream, ids_in(stream.items or {}, bound(args[row[3]], 1), bound(args[row[4]], -1), options.COUNT, row[3] == 4))
  end)
end

--- Returns the keys of an XREAD or XREADGROUP, each with its id.
---@param args string[]
---@return string[][]
local function reads_of(args)
  local first = map(args, 1, function(word, i) return word == 'STREAMS' and i + 1 or nil end)[1]
  local count = (#args + 1 - first) / 2
  return map(args, first + count, function(id, i) return { args[i - count], id } end)
end

-- An XREAD that waits for what follows `$` is two operations. This is the first, which has no reply.
model.group 'none'('$', '', function(run, args)
  local entry = run:find(args[2])
  run:session().last = entry and entry.type == 'stream' and entry.value.last or 0
  return model.anything
end)

local READ = '[COUNT (1|2|3)] [BLOCK $ms]'

command('XREAD', { READ .. ' STREAMS $stream [$stream $id] ($id|$id|+)', 'BLOCK $ms STREAMS $stream $' }, function(run, args, options)
  local session = run:session()
  local last = session.last
  session.last = nil
  return run:block(options.BLOCK and options.BLOCK / 1000, function()
    local found = map(reads_of(args), 1, function(read)
      local stream = run:awaited(read[1], 'stream')
      if not stream then return nil end
      local ids = ids_in(stream.items, (read[2] ~= '$' and parse(read[2]) or last or stream.last) + 1, math.huge, options.COUNT)
      if read[2] == '+' then ids = ids_in(stream.items, 0, math.huge, 1, true) end
      return ids[1] and { read[1], entries(stream, ids) }
    end)
    return found[1] and found
  end)
end)

-- ---- Groups ----

command = model.group 'group'

command('XGROUP', { 'CREATE $stream $group (0|0|$|$id) (MKSTREAM|[MKSTREAM])',
  '(SETID $stream $group (0|$|$id)|(DESTROY $stream $group|(CREATECONSUMER|DELCONSUMER|DELCONSUMER) $stream $group $consumer))' },
function(run, args, options)
  local stream, verb, name = edit(run, args[3], options.MKSTREAM ~= nil) or model.fail(), args[2], args[4]
  if verb == 'DESTROY' then
    local existed = stream.groups[name]
    stream.groups[name] = nil
    return existed and 1 or 0
  end
  if verb == 'CREATE' then stream.groups[name] = stream.groups[name] and model.fail 'BUSYGROUP' or { pending = {} } end
  local group, released = need_group(run, args[3], name), 0
  if verb == 'CREATECONSUMER' then return model.between(0, 1) end
  if verb ~= 'DELCONSUMER' then
    group.last = args[5] == '$' and stream.last or parse(args[5])
    return 'OK'
  end
  for id, pending in pairs(group.pending) do
    if pending.owner == args[5] then group.pending[id], released = nil, released + 1 end
  end
  return released
end)

---@param group table
---@param owner? string nil: any
---@return table<number, table>
local function pending_of(group, owner)
  local own = {}
  for id, pending in pairs(group.pending) do own[id] = pending.owner == (owner or pending.owner) and pending or nil end
  return own
end

command('XREADGROUP', { 'GROUP $group $consumer ' .. READ .. ' [NOACK] STREAMS ($stream >|$stream >|$stream $stream > >)',
  'GROUP $group $consumer [COUNT (1|2|3)] STREAMS $stream (>|0|$id)' }, function(run, args, options)
  return run:block(options.BLOCK and options.BLOCK / 1000, function()
    for _, read in ipairs(reads_of(args)) do
      local stream = run:awaited(read[1], 'stream')
      if not (stream and stream.groups[args[3]]) then model.fail(not stream and run:waits() and 'UNBLOCKED' or 'NOGROUP') end
    end
    local found = map(reads_of(args), 1, function(read)
      local group, stream = need_group(run, read[1], args[3])
      local is_new = read[2] == '>'
      local ids = is_new and ids_in(stream.items, group.last + 1, math.huge, options.COUNT)
        or ids_in(pending_of(group, args[4]), parse(read[2]) + 1, math.huge, options.COUNT)
      for _, id in ipairs(ids) do
        if is_new then group.last = id end
        if stream.items[id] and not options.NOACK then
          group.pending[id] = { owner = args[4], deliveries = is_new and 1 or group.pending[id].deliveries + 1 }
        end
      end
      return (ids[1] or not is_new) and { read[1], entries(stream, ids) } or nil
    end)
    return found[1] and found
  end)
end)

command('XACK', '$stream $group $id {$id}', function(run, args)
  return remove(((edit(run, args[2]) or { groups = {} }).groups[args[3]] or { pending = {} }).pending, args, 4)
end)

command('XPENDING', '$stream $group [(-|$id) + (2|100) [$consumer]]', function(run, args)
  local stream = run:find(args[2], 'stream')
  local group = stream and stream.value.groups[args[3]] or model.fail 'NOGROUP'
  if args[4] then
    return map(ids_in(pending_of(group, args[7]), parse(args[4]), math.huge, args[6]), 1, function(id)
      return { text_of(id), group.pending[id].owner, model.between(0, math.huge), group.pending[id].deliveries }
    end)
  end
  local ids, counts = sorted_keys(group.pending), {}
  if not ids[1] then return { 0, false, false, false } end
  for _, pending in pairs(group.pending) do counts[pending.owner] = (counts[pending.owner] or 0) + 1 end
  local owners = map(sorted_keys(counts), 1, function(owner) return { owner, tostring(counts[owner]) } end)
  return { #ids, text_of(ids[1]), text_of(ids[#ids]), owners }
end)

--- Returns the reply for the entries that a consumer has got, and the ids of those that the stream no longer has.
---@param run sim.Run
---@param args string[]
---@param options table<string, string>
---@param ids number[]
---@return any[]
---@return string[]
local function claim(run, args, options, ids)
  local group, stream = need_group(run, args[2], args[3])
  local claimed, deleted = {}, {}
  for _, id in ipairs(ids) do
    local old = group.pending[id]
    if not stream.items[id] then
      group.pending[id], deleted[#deleted + 1] = nil, text_of(id)
    elseif old or options.FORCE then
      local deliveries = tonumber(options.RETRYCOUNT) or (old and old.deliveries or 1) + (options.JUSTID and 0 or 1)
      group.pending[id], claimed[#claimed + 1] = { owner = args[4], deliveries = deliveries }, id
    end
  end
  return options.JUSTID and map(claimed, 1, text_of) or entries(stream, claimed), deleted
end

command('XCLAIM', '$stream $group $consumer 0 $id $id [FORCE] [JUSTID] [RETRYCOUNT 7]', function(run, args, options)
  return (claim(run, args, options, { parse(args[6]), parse(args[7]) }))
end)

command('XAUTOCLAIM', '$stream $group $consumer 0 (0|$id) COUNT (1|2|50) [JUSTID]', function(run, args, options)
  local ids = ids_in(need_group(run, args[2], args[3]).pending, parse(args[6]), math.huge)
  return { text_of(ids[options.COUNT + 1] or 0), claim(run, args, options, model.slice(ids, 0, options.COUNT - 1)) }
end)

-- ---- XINFO ----

--- Judges some fields of a map.
---@param fields table<string, any>
---@return fun(reply: any): boolean
local function record(fields)
  return function(reply)
    local got = {}
    for i = 1, type(reply) == 'table' and #reply or 0, 2 do got[reply[i]] = reply[i + 1] end
    for name, expected in pairs(fields) do
      if not model.fits(expected, got[name]) then return false end
    end
    return true
  end
end

--- Judges a list of consumers, which must have all that own an entry.
---@param group table
---@param field string that counts their entries
---@return fun(reply: any): boolean
local function consumers(group, field)
  return function(reply)
    if type(reply) ~= 'table' or reply.err then return false end
    local left = #sorted_keys(group.pending)
    for _, consumer in ipairs(reply) do
      local count = #sorted_keys(pending_of(group, consumer[2]))
      left = record { [field] = count }(consumer) and left - count or -1
    end
    return left == 0
  end
end

--- Judges the lag of a group. It may be unknown, unless the group is at the end.
---@param stream sim.Stream
---@param group table
---@return fun(reply: any): boolean
local function lag(stream, group)
  local unread = #ids_in(stream.items, group.last + 1, math.huge)
  return function(reply) return reply == unread or group.last ~= stream.last and (stream.is_rewound or reply == false) end
end

command('XINFO', '(STREAM $stream [FULL COUNT 0]|GROUPS $stream|CONSUMERS $stream $group)', function(run, args, options)
  local stream = (run:find(args[3], 'stream') or model.fail()).value
  if options.CONSUMERS then return consumers(stream.groups[args[4]] or model.fail 'NOGROUP', 'pending') end
  local groups = map(sorted_keys(stream.groups), 1, function(name)
    local group = stream.groups[name]
    local pending = map(sorted_keys(group.pending), 1, function(id)
      return { text_of(id), group.pending[id].owner, model.anything, group.pending[id].deliveries }
    end)
    return record { name = name, ['last-delivered-id'] = text_of(group.last), pending = options.FULL and pending or #pending,
      consumers = options.FULL and consumers(group, 'pel-count'), lag = lag(stream, group) }
  end)
  if options.GROUPS then return groups end
  local all = entries(stream, sorted_keys(stream.items))
  local fields = options.FULL and { entries = all, groups = groups }
    or { groups = #groups, ['first-entry'] = all[1] or false, ['last-entry'] = all[#all] or false }
  fields.length, fields['last-generated-id'] = #all, text_of(stream.last)
  return record(fields)
end)
