-- flotilla: redis/groups.lua
-- The rows of a stream's consumer groups. consumers.lua has the commands.
--
--   g NAME                   ->  the group, with its NUMBER
--   n NUMBER c CONSUMER      ->  when it was last seen, and how many entries it has pending
--   n NUMBER p ID            ->  a pending entry: when and how often it was delivered, and to whom
--   n NUMBER o CONSUMER ID   ->  ''   the same entries by their owner
--
-- A stream uses no number twice. So one write destroys a group, and the timer deletes the rows of its number.
local elements = require 'redis.elements'
local events = require 'redis.events'
local heads = require 'redis.heads'
local ids = require 'redis.ids'
local rows = require 'redis.rows'
local streams = require 'redis.streams'

local format, match, sub = string.format, string.match, string.sub

local groups = {}

groups.UNKNOWN = -1 -- in place of a number of entries

---@class redis.Group
---@field stream redis.Stream
---@field name string
---@field number integer
---@field prefix string of its other rows
---@field last redis.Id of the last entry that it has delivered
---@field read integer how many of all entries that the stream ever had are behind it; or UNKNOWN
---@field pending integer
---@field oldest redis.Id no pending entry is below it. Scans begin here, and not among the acknowledged ones
---@field lost_oldest? boolean
---@field changed table<string, redis.Consumer> by name; groups.save() writes them

---@class redis.Consumer
---@field name string
---@field seen integer milliseconds since 1970
---@field pending integer

---@class redis.Pending
---@field id redis.Id
---@field owner string
---@field time integer of the last delivery
---@field deliveries integer

---@param text string
---@return integer
local function number(text) return assert(tonumber(text)) end

---@param stream redis.Head
---@param group_number integer
---@return string
local function prefix_of(stream, group_number) return format('%sn%012x', stream.prefix, group_number) end

-- Groups --------------------------------------------------------------------------------------------------------------

---@param stream redis.Stream
---@param text string
---@return redis.Group
local function decode_group(stream, text)
  local group_number, last, read, pending, oldest, name = match(text, '^(%d+) (%w+) (%S+) (%d+) (%w+) (.*)')
  return {
    stream = stream,
    name = name,
    number = number(group_number),
    prefix = prefix_of(stream, number(group_number)),
    last = last,
    read = number(read),
    pending = number(pending),
    oldest = oldest,
    changed = {},
  }
end

---@param call redis.Call
---@param stream? redis.Stream
---@param name string
---@return redis.Group?
function groups.find(call, stream, name)
  local text = stream and call.tx:get(stream.prefix .. 'g' .. elements.name(name))
  return stream and text and decode_group(stream, text)
end

---@param call redis.Call
---@param stream redis.Stream
---@return redis.Group[]
function groups.list(call, stream)
  local list = {}
  for row in rows.each(call.tx, { prefix = stream.prefix .. 'g' }) do list[#list + 1] = decode_group(stream, row.value) end
  return list
end

--- Nothing is written before groups.save().
---@param stream redis.Stream
---@param name string
---@return redis.Group
function groups.new(stream, name)
  stream.groups_made = stream.groups_made + 1
  return decode_group(stream, format('%d %s -1 0 %s ', stream.groups_made, ids.ZERO, ids.MAX) .. name)
end

--- Ends a change: writes the group, its consumers that have changed, and the stream's head.
---@param call redis.Call
---@param group redis.Group
function groups.save(call, group)
  if group.lost_oldest then
    local oldest = groups.pending(call, group, nil, ids.ZERO, ids.MAX, 1)()
    group.oldest, group.lost_oldest = oldest and oldest.id or ids.MAX, nil
  end
  for name, consumer in pairs(group.changed) do
    call.tx:put(group.prefix .. 'c' .. elements.name(name), format('%d %d ', consumer.seen, consumer.pending) .. name)
  end
  local text = format('%d %s %d %d %s ', group.number, group.last, group.read, group.pending, group.oldest)
  call.tx:put(group.stream.prefix .. 'g' .. elements.name(group.name), text .. group.name)
  streams.save(call, group.stream)
end

---@param call redis.Call
---@param group redis.Group
function groups.destroy(call, group)
  call.tx:delete(group.stream.prefix .. 'g' .. elements.name(group.name))
  streams.save(call, group.stream)
  heads.reclaim_in(call, group.stream, 0)
end

-- A stream's garbage: trimmed entries, and whatever is between the numbers of its groups.
heads.garbage.stream = function(head, call)
  local stream = streams.of(head)
  local list, ranges, from = groups.list(call, stream), { streams.trimmed(stream) }, 1
  table.sort(list, function(a, b) return a.number < b.number end)
  for i = 1, #list + 1 do
    local to = list[i] and list[i].number or stream.groups_made + 1
    if from < to then ranges[#ranges + 1] = { from = prefix_of(stream, from), to = prefix_of(stream, to) } end
    from = to + 1
  end
  return ranges
end

-- How far a group has read --------------------------------------------------------------------------------------------

---@param stream redis.Stream
---@param id redis.Id
---@return boolean may_have_gaps XDEL may have removed entries from this id on
local function has_gaps_from(stream, id)
  return stream.count > 0 and stream.deleted >= stream.first and stream.deleted >= id
end

--- Returns how many entries the stream has ever had up to an id, if its head tells that; else UNKNOWN.
---@param stream redis.Stream
---@param id redis.Id
---@return integer
local function entries_up_to(stream, id)
  if stream.added == 0 or id == stream.last or stream.count == 0 and id < stream.last then return stream.added end
  if id > stream.first or stream.deleted >= stream.first then return groups.UNKNOWN end
  return stream.added - stream.count + (id == stream.first and 1 or 0)
end

--- Like entries_up_to(), with the help of a group's counter. The head comes first, because the counter misses the entries
--- that were trimmed before the group has read them.
---@param group redis.Group
---@param id redis.Id
---@param ahead integer how many entries of the stream are after the group's last one, up to that id
---@return integer
local function read_up_to(group, id, ahead)
  local read = entries_up_to(group.stream, id)
  if read ~= groups.UNKNOWN or group.read == groups.UNKNOWN or has_gaps_from(group.stream, group.last) then return read end
  return group.read + ahead
end

--- Moves a group past its next entry.
---@param group redis.Group
---@param id redis.Id
function groups.advance(group, id) group.last, group.read = id, read_up_to(group, id, 1) end

---@param group redis.Group
---@return integer? lag how many entries it has not delivered yet; nil: unknown
function groups.lag(group)
  local stream, read = group.stream, read_up_to(group, group.last, 0)
  if stream.count == 0 then return 0 end
  local lag = stream.added - read
  return read ~= groups.UNKNOWN and lag >= 0 and lag <= stream.count and lag or nil -- ENTRIESREAD may have been wrong
end

-- Consumers -----------------------------------------------------------------------------------------------------------

---@param text string
---@return redis.Consumer
local function decode_consumer(text)
  local seen, pending, name = match(text, '^(%d+) (%d+) (.*)')
  return { name = name, seen = number(seen), pending = number(pending) }
end

---@param call redis.Call
---@param group redis.Group
---@return redis.Consumer[]
function groups.consumers(call, group)
  local list = {}
  for row in rows.each(call.tx, { prefix = group.prefix .. 'c' }) do list[#list + 1] = decode_consumer(row.value) end
  return list
end

---@param call redis.Call
---@param group redis.Group
---@param name string
---@return redis.Consumer?
function groups.find_consumer(call, group, name)
  local text = call.tx:get(group.prefix .. 'c' .. elements.name(name))
  return text and decode_consumer(text)
end

--- Returns a consumer, which may be new, for a change.
---@param call redis.Call
---@param group redis.Group
---@param name string
---@return redis.Consumer
function groups.open_consumer(call, group, name)
  local changed = group.changed
  changed[name] = changed[name] or groups.find_consumer(call, group, name)
  if not changed[name] then
    changed[name] = { name = name, seen = call.tx.now, pending = 0 }
    events.announce('t', 'xgroup-createconsumer', (assert(heads.key_of(group.stream.row))))
  end
  return changed[name]
end

--- Deletes a consumer and its pending entries, and returns how many these were.
---@param call redis.Call
---@param group redis.Group
---@param name string
---@return integer
function groups.delete_consumer(call, group, name)
  local before = group.pending
  for pending in groups.pending(call, group, name, ids.ZERO, ids.MAX) do groups.release(call, group, pending) end
  group.changed[name] = nil
  call.tx:delete(group.prefix .. 'c' .. elements.name(name))
  return before - group.pending
end

-- Pending entries -----------------------------------------------------------------------------------------------------

---@param group redis.Group
---@param owner string
---@return string prefix of the rows of its entries. It has the name's length, so it is no prefix of another one
local function owned_by(group, owner)
  local name = elements.name(owner)
  return group.prefix .. 'o' .. #name .. ':' .. name
end

---@param id redis.Id
---@param text string
---@return redis.Pending
local function decode_pending(id, text)
  local time, deliveries, owner = match(text, '^(%d+) (%d+) (.*)')
  return { id = id, time = number(time), deliveries = number(deliveries), owner = owner }
end

---@param call redis.Call
---@param group redis.Group
---@param id redis.Id
---@return redis.Pending?
function groups.find_pending(call, group, id)
  local text = id >= group.oldest and call.tx:get(group.prefix .. 'p' .. id)
  return text and decode_pending(id, text) or nil
end

--- Iterates over the pending entries from `start` to `stop`.
---@param call redis.Call
---@param group redis.Group
---@param owner? string nil: of all consumers
---@param start redis.Id
---@param stop redis.Id
---@param limit? number
---@param reverse? boolean
---@return fun(): redis.Pending?
function groups.pending(call, group, owner, start, stop, limit, reverse)
  if start < group.oldest then start = group.oldest end
  if start > stop or group.pending == 0 then return function() end end
  local base = owner and owned_by(group, owner) or group.prefix .. 'p'
  local next_row = rows.each(call.tx, { from = base .. start, to = base .. stop .. '\0', reverse = reverse }, limit)
  return function()
    local row = next_row()
    if not row then return nil end
    local id = sub(row.key, #base + 1)
    return owner and groups.find_pending(call, group, id) or decode_pending(id, row.value)
  end
end

---@param call redis.Call
---@param group redis.Group
---@param pending redis.Pending
local function disown(call, group, pending)
  local consumer = groups.open_consumer(call, group, pending.owner)
  consumer.pending = consumer.pending - 1
  call.tx:delete(owned_by(group, pending.owner) .. pending.id)
end

--- Records a delivery.
---@param call redis.Call
---@param group redis.Group
---@param pending redis.Pending
---@param old? redis.Pending the record that the entry has
function groups.assign(call, group, pending, old)
  if not old then group.pending = group.pending + 1 end
  if pending.id < group.oldest then group.oldest = pending.id end
  if not old or old.owner ~= pending.owner then
    if old then disown(call, group, old) end
    local consumer = groups.open_consumer(call, group, pending.owner)
    consumer.pending = consumer.pending + 1
    call.tx:put(owned_by(group, pending.owner) .. pending.id, '')
  end
  call.tx:put(group.prefix .. 'p' .. pending.id, format('%d %d ', pending.time, pending.deliveries) .. pending.owner)
end

--- Ends the wait for an acknowledgement.
---@param call redis.Call
---@param group redis.Group
---@param pending redis.Pending
function groups.release(call, group, pending)
  disown(call, group, pending)
  call.tx:delete(group.prefix .. 'p' .. pending.id)
  group.pending, group.lost_oldest = group.pending - 1, group.lost_oldest or pending.id == group.oldest
end

return groups
