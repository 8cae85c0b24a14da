-- flotilla: redis/consumers.lua
-- The commands of a stream's consumers: reading, alone or in a group, acknowledging, and claiming what others have left.
local commands = require 'redis.commands'
local elements = require 'redis.elements'
local groups = require 'redis.groups'
local ids = require 'redis.ids'
local native = require 'redis.native'
local parse = require 'redis.parse'
local resp = require 'redis.resp'
local streams = require 'redis.streams'
local command = commands.group 'stream'

local bulk, fail, integer, lower, huge = resp.bulk, resp.fail, resp.integer, string.lower, math.huge

local DELIVERIES_MAX = 2000 -- of one XREADGROUP or XAUTOCLAIM, whatever its COUNT: each is two or three writes
local NO_GROUP = "NOGROUP No such key '%s' or consumer group '%s'"
local MEANINGLESS = 'ERR The %s ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by '
  .. 'specifying a proper ID, or use the > ID to get new messages. The %s ID would just return an empty result set.'

--- Returns the group args[3] of the stream args[2], or fails the command.
---@param call redis.Call
---@param args string[]
---@return redis.Group
local function need_group(call, args)
  return groups.find(call, streams.find(call, args[2]), args[3]) or fail(NO_GROUP:format(args[2], args[3])) --[[@as redis.Group]]
end

-- XREAD and XREADGROUP ------------------------------------------------------------------------------------------------

local VALUES = { block = 1, count = 1, group = 2, noack = 0, streams = 1 } -- how many each option needs

---@param args string[] may be malformed
---@return string[]
local function keys_of(args)
  local at, keys = 2, {}
  while args[at] and lower(args[at]) ~= 'streams' do at = at + 1 + (VALUES[lower(args[at])] or 0) end
  for i = 1, (#args - at) / 2 do keys[i] = args[at + i] end
  return keys
end

---@class redis.Read
---@field keys string[]
---@field count number
---@field timeout_ms? integer
---@field group string
---@field consumer string
---@field noack? boolean
---@field bytes integer of the entries that it has taken

--- The ids are the last arguments, one for each key.
---@param call redis.Call
---@param args string[]
---@param in_group boolean
---@return redis.Read
local function parse_read(call, args, in_group)
  local read, i = { count = huge, bytes = 0 }, 2
  while not read.keys do
    local option = lower(args[i] or '')
    if not VALUES[option] or i + VALUES[option] > #args then fail(parse.SYNTAX) end
    if option == 'block' then
      if call.is_script then fail(('ERR %s command is not allowed with BLOCK option from scripts'):format(args[1])) end
      read.timeout_ms = math.min(parse.integer(args[i + 1], 'ERR timeout is not an integer or out of range'), 2 ^ 53)
      if read.timeout_ms < 0 then fail 'ERR timeout is negative' end
    elseif option == 'count' then
      local count = parse.integer(args[i + 1])
      read.count = count > 0 and count or huge
    elseif option == 'streams' then
      if (#args - i) % 2 == 1 then
        fail "ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified."
      end
      read.keys = keys_of(args)
    elseif not in_group then
      fail(('ERR The %s option is only supported by XREADGROUP. You called XREAD instead.'):format(option:upper()))
    elseif option == 'group' then
      read.group, read.consumer = args[i + 1], args[i + 2]
    else
      read.noack = true
    end
    i = i + 1 + VALUES[option]
  end
  if in_group and not read.group then fail 'ERR Missing GROUP option for XREADGROUP' end
  return read
end

--- Whether an entry still fits into the reply. The first one always does. A reader gets the others with its next command.
---@param call redis.Call
---@param taken { bytes: integer }
---@param entry redis.Entry
---@return boolean
local function take(call, taken, entry)
  local bytes = taken.bytes + streams.entry_bytes(call, entry)
  if taken.bytes > 0 and bytes > resp.FULL_BYTES then return false end
  taken.bytes = bytes
  return true
end

--- Iterates over the entries after an id.
---@param call redis.Call
---@param stream redis.Stream
---@param id redis.Id
---@param read redis.Read
---@return fun(): redis.Entry?
local function entries_after(call, stream, id, read)
  local next_entry = id < stream.last and streams.range(call, stream, assert(ids.next(id)), ids.MAX, read.count)
  return function()
    local entry = next_entry and next_entry()
    return entry and take(call, read, entry) and entry or nil
  end
end

--- Replies with what was found, or blocks.
---@param call redis.Call
---@param read redis.Read
---@param found redis.Reply[] replies: key, entries, key, entries ...
---@param again? string[]
---@return redis.Reply?, redis.More?
local function finish(call, read, found, again)
  if #found == 0 and read.timeout_ms then return commands.block(call, read.timeout_ms, call.resp.null_array, again) end
  if #found == 0 then return call.resp.null_array end
  if call.resp.version == 3 then return call.resp.map(found) end
  local pairs = {}
  for i = 1, #found / 2 do pairs[i] = resp.array { found[2 * i - 1], found[2 * i] } end
  return resp.array(pairs)
end

--- Returns the id after which XREAD reads. `$` asks for new entries, and `+` for the last one.
---@param call redis.Call
---@param stream? redis.Stream
---@param text string
---@return redis.Id
local function start_of(call, stream, text)
  if text == '>' then
    fail 'ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.'
  end
  if text ~= '$' and text ~= '+' then return ids.parse(text) end
  if not stream then return ids.ZERO end
  return text == '+' and ids.previous(streams.outermost_id(call, stream, true)) or stream.last
end

command('xread', { arity = -4, flags = 'readonly blocking', keys = { find = keys_of } }, function(call, args)
  local read, found, again = parse_read(call, args, false), {}, {}
  for i = 1, #args do again[i] = args[i] end
  for i, key in ipairs(read.keys) do
    local head, at = commands.find_awaited(call, key, 'stream'), #args - #read.keys + i
    local stream = head and streams.of(head)
    local id = start_of(call, stream, args[at])
    if args[at] == '$' then again[at] = ids.text(id) end -- a command that waits must keep what `$` means now
    local reply = stream and id < stream.last and streams.reply(call, entries_after(call, stream, id, read))
    if reply and #reply > 0 then found[#found + 1], found[#found + 2] = bulk(key), reply end
  end
  return finish(call, read, found, again)
end)

--- Delivers the entries that nobody in the group has got yet.
---@param call redis.Call
---@param group redis.Group
---@param read redis.Read
---@return redis.Entry[]
local function deliver_new(call, group, read)
  local entries, now = {}, call.tx.now
  for entry in entries_after(call, group.stream, group.last, read) do entries[#entries + 1] = entry end
  local taken = {} -- after XGROUP SETID, some of them may be pending
  if entries[1] and not read.noack then
    for old in groups.pending(call, group, nil, entries[1].id, entries[#entries].id) do taken[old.id] = old end
  end
  for _, entry in ipairs(entries) do
    groups.advance(group, entry.id)
    if not read.noack then
      groups.assign(call, group, { id = entry.id, owner = read.consumer, time = now, deliveries = 1 }, taken[entry.id])
    end
  end
  return entries
end

--- Delivers the consumer's pending entries after `id` again.
---@param call redis.Call
---@param group redis.Group
---@param read redis.Read
---@param id redis.Id
---@return redis.Entry[]
local function deliver_again(call, group, read, id)
  local entries, start = {}, ids.next(id)
  if not start then return entries end
  for pending in groups.pending(call, group, read.consumer, start, ids.MAX, read.count) do
    local entry = streams.entry(call, group.stream, pending.id)
    if not take(call, read, entry) and entries[1] then break end -- no entries would say that none are pending
    if entry.fields then
      pending.time, pending.deliveries = call.tx.now, pending.deliveries + 1
      groups.assign(call, group, pending, pending)
    end
    entries[#entries + 1] = entry
  end
  return entries
end

---@param call redis.Call
---@param key string
---@param name string
---@return redis.Group
local function group_to_read(call, key, name)
  local head = commands.find_awaited(call, key, 'stream')
  local group = groups.find(call, head and streams.of(head), name)
  if not group and commands.has_waited(call) then
    fail(head and 'NOGROUP the consumer group this client was blocked on no longer exists'
      or 'UNBLOCKED the stream key no longer exists')
  end
  return group or fail(NO_GROUP:format(key, name) .. ' in XREADGROUP with GROUP option') --[[@as redis.Group]]
end

command('xreadgroup', { arity = -7, flags = 'write blocking', keys = { find = keys_of } }, function(call, args)
  local read, by_key, after, found = parse_read(call, args, true), {}, {}, {}
  for i, key in ipairs(read.keys) do
    by_key[key] = by_key[key] or group_to_read(call, key, read.group)
    local text = args[#args - #read.keys + i]
    if text == '$' or text == '+' then fail(MEANINGLESS:format(text, text)) end
    after[i] = text ~= '>' and ids.parse(text)
  end
  read.count = math.min(read.count, math.ceil(DELIVERIES_MAX / #read.keys))
  for i, key in ipairs(read.keys) do
    local group = by_key[key]
    local entries = after[i] and deliver_again(call, group, read, after[i]) or deliver_new(call, group, read)
    if after[i] or #entries > 0 then
      groups.open_consumer(call, group, read.consumer).seen = call.tx.now
      groups.save(call, group)
      local replies = {}
      for k, entry in ipairs(entries) do replies[k] = streams.entry_reply(call, entry) end
      found[#found + 1], found[#found + 2] = bulk(key), resp.array(replies)
    end
  end
  native.wait_for(read.group) -- whichever of its consumers asks
  return finish(call, read, found)
end)

-- Pending entries -----------------------------------------------------------------------------------------------------

command('xack', { arity = -4, flags = 'write fast' }, function(call, args)
  local group, list = groups.find(call, streams.find(call, args[2]), args[3]), {}
  if not group then return resp.ZERO end
  for i = 4, #args do list[i - 3] = ids.parse(args[i]) end
  elements.prefetch(call.tx, group.prefix .. 'p', list, 1, 1)
  local before = group.pending
  for _, id in ipairs(list) do
    local pending = groups.find_pending(call, group, id)
    if pending then groups.release(call, group, pending) end
  end
  if group.pending < before then groups.save(call, group) end
  return integer(before - group.pending)
end)

---@param call redis.Call
---@param group redis.Group
---@return redis.Reply
local function pending_summary(call, group)
  if group.pending == 0 then return resp.array { resp.ZERO, call.resp.null, call.resp.null, call.resp.null_array } end
  local newest, owners = assert(groups.pending(call, group, nil, ids.ZERO, ids.MAX, 1, true)()), {}
  for _, consumer in ipairs(groups.consumers(call, group)) do
    if consumer.pending > 0 then owners[#owners + 1] = resp.bulks { consumer.name, tostring(consumer.pending) } end
  end
  return resp.array { integer(group.pending), ids.reply(group.oldest), ids.reply(newest.id), resp.array(owners) }
end

command('xpending', { arity = -3, flags = 'readonly' }, function(call, args)
  if #args == 3 then return pending_summary(call, need_group(call, args)) end
  if #args < 6 or #args > 9 then fail(parse.SYNTAX) end
  local at, min_idle = 4, 0
  if lower(args[4]) == 'idle' then at, min_idle = 6, parse.integer(args[5]) end
  local count = parse.integer(args[at + 2] or fail(parse.SYNTAX))
  local start, stop = ids.parse_start(args[at]), ids.parse_stop(args[at + 1])
  local group, replies, now = need_group(call, args), {}, call.tx.now
  if count <= 0 then return resp.EMPTY end
  for pending in groups.pending(call, group, args[at + 3], start, stop, min_idle > 0 and huge or count) do
    local idle = math.max(now - pending.time, 0)
    if idle >= min_idle then
      replies[#replies + 1] = resp.array { ids.reply(pending.id), bulk(pending.owner), integer(idle), integer(pending.deliveries) }
      if #replies == count then break end
    end
  end
  return resp.array(replies)
end)

---@class redis.Claim
---@field owner string
---@field min_idle integer
---@field time integer of the delivery
---@field retrycount? integer
---@field force? boolean
---@field justid? boolean
---@field lastid? redis.Id
---@field bytes? integer of XAUTOCLAIM: of the entries that it has taken

--- Gives an entry to another consumer if it has waited for long enough. Forgets one that the stream no longer has.
---@param call redis.Call
---@param group redis.Group
---@param claim redis.Claim
---@param id redis.Id
---@param old? redis.Pending
---@return redis.Reply? reply nil: not claimed
---@return string? why not: 'deleted', or the reply is 'full'
local function claim_entry(call, group, claim, id, old)
  local entry, now = streams.entry(call, group.stream, id), call.tx.now
  if not entry.fields then
    if old then groups.release(call, group, old) end
    return nil, 'deleted'
  end
  if old and math.max(now - old.time, 0) < claim.min_idle or not old and not claim.force then return nil end
  if claim.bytes and not claim.justid and not take(call, claim, entry) then return nil, 'full' end
  local deliveries = claim.retrycount or (old and old.deliveries or 1) + (claim.justid and 0 or 1)
  groups.assign(call, group, { id = id, owner = claim.owner, time = claim.time, deliveries = deliveries }, old)
  groups.open_consumer(call, group, claim.owner).seen = now
  return claim.justid and ids.reply(id) or streams.entry_reply(call, entry)
end

--- Reads the options of XCLAIM, which begin at args[i].
---@param args string[]
---@param i integer
---@param claim redis.Claim
local function parse_claim(args, i, claim)
  local now = claim.time
  while args[i] do
    local option, value = lower(args[i]), args[i + 1]
    local invalid = ('ERR Invalid %s option argument for XCLAIM'):format(option:upper())
    if option == 'force' or option == 'justid' then
      claim[option], i = true, i - 1
    elseif value and (option == 'idle' or option == 'time') then
      local ms = parse.integer(value, invalid)
      local time = option == 'idle' and now - ms or ms
      claim.time = time >= 0 and time <= now and time or now
    elseif value and option == 'retrycount' then
      local count = streams.parse_counter(value, invalid)
      claim.retrycount = count >= 0 and count or nil
    elseif value and option == 'lastid' then
      claim.lastid = ids.parse(value)
    else
      fail(("ERR Unrecognized XCLAIM option '%s'"):format(args[i]))
    end
    i = i + 2
  end
end

command('xclaim', { arity = -6, flags = 'write fast' }, function(call, args)
  local group, list, replies = need_group(call, args), {}, {}
  local min_idle = parse.integer(args[5], 'ERR Invalid min-idle-time argument for XCLAIM')
  while ids.from(args[6 + #list] or '') do list[#list + 1] = ids.parse(args[6 + #list]) end
  local claim = { owner = args[4], min_idle = min_idle, time = call.tx.now }
  parse_claim(args, 6 + #list, claim)
  local moves = claim.lastid and claim.lastid > group.last
  if moves then group.last, group.read = claim.lastid, groups.UNKNOWN end
  for _, id in ipairs(list) do replies[#replies + 1] = claim_entry(call, group, claim, id, groups.find_pending(call, group, id)) end
  if moves or next(group.changed) then groups.save(call, group) end
  return resp.array(replies)
end)

command('xautoclaim', { arity = -6, flags = 'write fast' }, function(call, args)
  local min_idle = parse.integer(args[5], 'ERR Invalid min-idle-time argument for XAUTOCLAIM')
  local claim = { owner = args[4], min_idle = min_idle, time = call.tx.now, bytes = 0 }
  local start, count, i = ids.parse_start(args[6]), 100, 7
  while args[i] do
    if lower(args[i]) == 'count' and args[i + 1] then
      count, i = parse.at_least(args[i + 1], 1, 'ERR COUNT must be > 0'), i + 2
      if count >= 2 ^ 59 then fail 'ERR COUNT must be > 0' end
    elseif lower(args[i]) == 'justid' then
      claim.justid, i = true, i + 1
    else
      fail(parse.SYNTAX)
    end
  end
  count = math.min(count, DELIVERIES_MAX)

  local group, claimed, deleted, cursor = need_group(call, args), {}, {}, ids.ZERO
  local attempts = 10 * count
  for pending in groups.pending(call, group, nil, start, ids.MAX, attempts + 1) do
    local reply, why
    local is_done = attempts == 0 or #claimed + #deleted == count
    if not is_done then reply, why = claim_entry(call, group, claim, pending.id, pending) end
    if is_done or why == 'full' then
      cursor = pending.id
      break
    end
    claimed[#claimed + 1], attempts = reply, attempts - 1
    if why == 'deleted' then deleted[#deleted + 1] = ids.reply(pending.id) end
  end
  if next(group.changed) then groups.save(call, group) end
  return resp.array { ids.reply(cursor), resp.array(claimed), resp.array(deleted) }
end)

return {}
