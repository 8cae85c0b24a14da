-- flotilla: redis/stream_admin.lua
-- XGROUP and XINFO: making consumer groups, and looking at streams.
local groups = require 'redis.groups'
local heads = require 'redis.heads'
local ids = require 'redis.ids'
local native = require 'redis.native'
local parse = require 'redis.parse'
local resp = require 'redis.resp'
local streams = require 'redis.streams'
local command = require('redis.commands').group 'stream'

local array, bulk, fail, integer, lower = resp.array, resp.bulk, resp.fail, resp.integer, string.lower

---@class redis.Subcommand
---@field arity integer
---@field usage string
---@field takes_space? boolean so a full disk refuses it
---@field run redis.Run

--- Declares a command whose first argument names what it does, and whose second is the key. Adds HELP.
---@param name string
---@param flags string
---@param subcommands table<string, redis.Subcommand>
local function declare(name, flags, subcommands)
  local function help()
    local lines = {}
    for word, subcommand in pairs(subcommands) do
      lines[#lines + 1] = ('%s %s%s'):format(name:upper(), word:upper(), subcommand.usage)
    end
    table.sort(lines)
    local replies = {}
    for i, line in ipairs(lines) do replies[i] = resp.status(line) end
    return array(replies)
  end
  subcommands.help = { arity = 2, usage = '', run = help }
  command(name, { arity = -2, flags = flags, keys = { 2, 2, 1 } }, function(call, args)
    local subcommand = subcommands[lower(args[2])]
    if not subcommand then fail(("ERR unknown subcommand '%s'. Try %s HELP."):format(args[2]:sub(1, 128), name:upper())) end
    local arity = subcommand.arity
    if #args < math.abs(arity) or arity > 0 and #args > arity then fail(resp.wrong_arity(name .. '|' .. args[2])) end
    if subcommand.takes_space then native.exempt(false) end
    return subcommand.run(call, args)
  end)
end

---@param args string[]
local function fail_usage(args)
  fail(("ERR unknown subcommand or wrong number of arguments for '%s'. Try %s HELP."):format(args[2], args[1]:upper()))
end

---@param call redis.Call
---@param args string[]
---@param stream redis.Stream
---@return redis.Group
local function need_group(call, args, stream)
  return groups.find(call, stream, args[4])
    or fail(("NOGROUP No such consumer group '%s' for key name '%s'"):format(args[4], args[3])) --[[@as redis.Group]]
end

-- XGROUP --------------------------------------------------------------------------------------------------------------

---@param call redis.Call
---@param args string[]
---@return redis.Stream
local function stream_to_change(call, args)
  return streams.find(call, args[3]) or fail('ERR The XGROUP subcommand requires the key to exist. Note that for CREATE '
    .. 'you may want to use the MKSTREAM option to create an empty stream automatically.') --[[@as redis.Stream]]
end

--- Reads the options of CREATE and SETID.
---@param args string[]
---@param may_make boolean
---@return integer entries_read
---@return boolean mkstream
local function parse_options(args, may_make)
  local read, mkstream, i = groups.UNKNOWN, false, 6
  while args[i] do
    if may_make and lower(args[i]) == 'mkstream' then
      mkstream, i = true, i + 1
    elseif lower(args[i]) == 'entriesread' and args[i + 1] then
      read, i = streams.parse_counter(args[i + 1]), i + 2
      if read < groups.UNKNOWN then fail 'ERR value for ENTRIESREAD must be positive or -1' end
    else
      fail_usage(args)
    end
  end
  return read, mkstream
end

---@type redis.Run
local function create(call, args)
  local read, mkstream = parse_options(args, true)
  local stream = mkstream and streams.of(heads.open(call, args[3], 'stream')) or stream_to_change(call, args)
  local last = args[5] == '$' and stream.last or ids.parse(args[5])
  if groups.find(call, stream, args[4]) then fail 'BUSYGROUP Consumer Group name already exists' end
  local group = groups.new(stream, args[4])
  group.last, group.read = last, read
  groups.save(call, group)
  return resp.OK
end

---@type redis.Run
local function set_id(call, args)
  local read = parse_options(args, false)
  local group = need_group(call, args, stream_to_change(call, args))
  group.last, group.read = args[5] == '$' and group.stream.last or ids.parse_or_end(args[5]), read
  groups.save(call, group)
  return resp.OK
end

---@type redis.Run
local function destroy(call, args)
  local group = groups.find(call, stream_to_change(call, args), args[4])
  if group then groups.destroy(call, group) end
  return group and resp.ONE or resp.ZERO
end

---@type redis.Run
local function create_consumer(call, args)
  local group = need_group(call, args, stream_to_change(call, args))
  if groups.find_consumer(call, group, args[5]) then return resp.ZERO end
  groups.open_consumer(call, group, args[5])
  groups.save(call, group)
  return resp.ONE
end

---@type redis.Run
local function delete_consumer(call, args)
  local group = need_group(call, args, stream_to_change(call, args))
  if not groups.find_consumer(call, group, args[5]) then return resp.ZERO end
  local released = groups.delete_consumer(call, group, args[5])
  groups.save(call, group)
  return integer(released)
end

declare('xgroup', 'write', {
  create = { arity = -5, usage = ' key group id|$ [MKSTREAM] [ENTRIESREAD n]', run = create, takes_space = true },
  setid = { arity = -5, usage = ' key group id|$ [ENTRIESREAD n]', run = set_id },
  destroy = { arity = 4, usage = ' key group', run = destroy },
  createconsumer = { arity = 5, usage = ' key group consumer', run = create_consumer, takes_space = true },
  delconsumer = { arity = 5, usage = ' key group consumer', run = delete_consumer },
})

-- XINFO ---------------------------------------------------------------------------------------------------------------

--- Returns a map.
---@param call redis.Call
---@param ... redis.Reply[] lists of a name, a reply, a name, a reply ...
---@return redis.Reply
local function record(call, ...)
  local replies = {}
  for _, fields in ipairs { ... } do
    for _, field in ipairs(fields) do replies[#replies + 1] = field end
  end
  return call.resp.map(replies)
end

--- Returns an array with a reply for each item.
---@generic T
---@param items T[]
---@param describe fun(item: T): redis.Reply
---@return redis.Reply
local function array_of(items, describe)
  local replies = {}
  for i, item in ipairs(items) do replies[i] = describe(item) end
  return array(replies)
end

---@param call redis.Call
---@param args string[]
---@return redis.Stream
local function stream_to_show(call, args) return streams.find(call, args[3]) or fail 'ERR no such key' --[[@as redis.Stream]] end

---@param call redis.Call
---@param group redis.Group
---@return redis.Reply[] fields
local function progress(call, group)
  local lag = groups.lag(group)
  return {
    'last-delivered-id', ids.reply(group.last),
    'entries-read', group.read ~= groups.UNKNOWN and integer(group.read) or call.resp.null,
    'lag', lag and integer(lag) or call.resp.null,
  }
end

---@param call redis.Call
---@param group redis.Group
---@param limit number of pending entries in each list
---@return redis.Reply
local function full_group(call, group, limit)
  local function pending_of(owner)
    local replies = {}
    for pending in groups.pending(call, group, owner, ids.ZERO, ids.MAX, limit) do
      local fields = { ids.reply(pending.id), integer(pending.time), integer(pending.deliveries) }
      if not owner then table.insert(fields, 2, bulk(pending.owner)) end
      replies[#replies + 1] = array(fields)
    end
    return array(replies)
  end
  local consumers = array_of(groups.consumers(call, group), function(consumer)
    return record(call, {
      'name', bulk(consumer.name),
      'seen-time', integer(consumer.seen),
      'pel-count', integer(consumer.pending),
      'pending', pending_of(consumer.name),
    })
  end)
  return record(call, { 'name', bulk(group.name) }, progress(call, group),
    { 'pel-count', integer(group.pending), 'pending', pending_of(nil), 'consumers', consumers })
end

---@type redis.Run
local function show_stream(call, args)
  local stream = stream_to_show(call, args)
  if args[4] and (lower(args[4]) ~= 'full' or args[5] and (#args ~= 6 or lower(args[5]) ~= 'count')) then fail_usage(args) end
  local blocks = integer(math.ceil(stream.count / streams.block(call))) -- Redis's tree has a key for each
  local common = {
    'length', integer(stream.count),
    'radix-tree-keys', blocks,
    'radix-tree-nodes', blocks,
    'last-generated-id', ids.reply(stream.last),
    'max-deleted-entry-id', ids.reply(stream.deleted),
    'entries-added', integer(stream.added),
    'recorded-first-entry-id', ids.reply(stream.first),
  }
  if args[4] then
    local count = args[6] and parse.integer(args[6]) or -1
    local limit = count < 0 and 10 or count == 0 and math.huge or count
    return record(call, common, {
      'entries', streams.reply(call, streams.range(call, stream, ids.ZERO, ids.MAX, limit)),
      'groups', array_of(groups.list(call, stream), function(group) return full_group(call, group, limit) end),
    })
  end
  local function edge(reverse)
    local entry = streams.range(call, stream, ids.ZERO, ids.MAX, 1, reverse)()
    return entry and streams.entry_reply(call, entry) or call.resp.null
  end
  return record(call, common, { 'groups', integer(#groups.list(call, stream)), 'first-entry', edge(false), 'last-entry', edge(true) })
end

---@type redis.Run
local function show_groups(call, args)
  return array_of(groups.list(call, stream_to_show(call, args)), function(group)
    local consumers = integer(#groups.consumers(call, group))
    return record(call, { 'name', bulk(group.name), 'consumers', consumers, 'pending', integer(group.pending) }, progress(call, group))
  end)
end

---@type redis.Run
local function show_consumers(call, args)
  return array_of(groups.consumers(call, need_group(call, args, stream_to_show(call, args))), function(consumer)
    local idle = math.max(call.tx.now - consumer.seen, 0)
    return record(call, { 'name', bulk(consumer.name), 'pending', integer(consumer.pending), 'idle', integer(idle) })
  end)
end

declare('xinfo', 'readonly', {
  stream = { arity = -3, usage = ' key [FULL [COUNT n]]', run = show_stream },
  groups = { arity = 3, usage = ' key', run = show_groups },
  consumers = { arity = 4, usage = ' key group', run = show_consumers },
})

return {}
