-- flotilla: redis/sets.lua
-- Sets. The members fill the slots from 1 to their count, and each has two rows:
--
--   m NAME   ->  its slot       for SISMEMBER and SREM
--   s SLOT   ->  the member     for SMEMBERS, SPOP and SSCAN
--
-- The member of the last slot moves into the gap that another one leaves. So a random member costs one read, whatever
-- the set's size. And members only move down, so a cursor that goes down misses none.
--
-- A small set has no such rows: see packed.lua. There, the members after a gap all move down by one slot.
local columns = require 'redis.columns'
local commands = require 'redis.commands'
local cursors = require 'redis.cursors'
local elements = require 'redis.elements'
local heads = require 'redis.heads'
local native = require 'redis.native'
local packed = require 'redis.packed'
local parse = require 'redis.parse'
local resp = require 'redis.resp'
local rows = require 'redis.rows'
local stage = require 'redis.stage'
local values = require 'redis.values'
local command = commands.group 'set'

local format, is_packed, name_of = string.format, packed.holds, elements.name

local sets = {}

local FEW = 100 -- so many members are always popped in one call
local DRAW_ALL_MAX = 100000 -- a larger set is never read whole for a sample

---@param slot integer
---@return string suffix of its row. These are in the order of the slots
local function slot_row(slot) return format('s%09x', slot) end

---@param head redis.Head
---@return flotilla.TxRange
local function slot_range(head) return { from = head.prefix .. slot_row(1), to = head.prefix .. slot_row(head.count + 1) } end

--- Iterates over the pages of a set's slots.
---@param call redis.Call
---@param head redis.Head
---@param count? integer so many slots will do
---@return fun(): flotilla.TxRow[]?, boolean
local function slot_pages(call, head, count)
  if not is_packed(head) then return rows.pages(call.tx, slot_range(head), count or head.count) end
  local page = {}
  for slot, member in ipairs((packed.list(head))) do page[slot] = { value = member } end
  return rows.only(page)
end

--- Calls `visit` with each member.
---@param call redis.Call
---@param head redis.Head
---@param visit fun(member: string)
---@param count? integer so many members will do
function sets.walk(call, head, visit, count)
  for page in slot_pages(call, head, count) do
    for _, member in ipairs(values.read_page(call, head, page)) do visit(member) end
  end
end

---@param call redis.Call
---@param head redis.Head
---@return string[]
function sets.members(call, head)
  local members = {}
  sets.walk(call, head, function(member) members[#members + 1] = member end)
  return members
end

---@param call redis.Call
---@param head? redis.Head
---@param member string
---@return boolean
function sets.has(call, head, member)
  if head and is_packed(head) then return packed.get(head, member) ~= nil end
  return head ~= nil and call.tx:get(head.prefix .. 'm' .. name_of(member)) ~= nil
end

--- For a command that looks at the members from args[3] on: see elements.prefetch().
---@param call redis.Call
---@param head redis.Head
---@param args string[]
local function prefetch(call, head, args)
  if not is_packed(head) then elements.prefetch(call.tx, head.prefix .. 'm', args, 3, 1) end
end

--- Replaces a key by a set.
---@param call redis.Call
---@param args string[] the running command
---@param key string
---@param members string[] all different
---@param reply redis.Reply
---@param expires? integer
---@return redis.Reply?, redis.More?
function sets.store(call, args, key, members, reply, expires)
  local head, suffixes, texts = heads.new(call, key, 'set'), {}, {}
  head.expires = expires or 0
  for _, member in ipairs(members) do
    if not packed.put(head, member, '') then break end
  end
  if head.count == #members then return stage.store(call, args, key, head, {}, {}, reply) end
  head.count, head.extra = #members, ''
  for slot, member in ipairs(members) do
    suffixes[2 * slot - 1], texts[2 * slot - 1] = 'm' .. name_of(member), tostring(slot)
    suffixes[2 * slot], texts[2 * slot] = slot_row(slot), member
  end
  return stage.store(call, args, key, head, suffixes, texts, reply)
end

---@param call redis.Call
---@param head redis.Head
---@param member string
---@param row string that is named by the member
local function append(call, head, member, row)
  head.count = head.count + 1
  call.tx:put(row, head.count)
  values.put(call, head, head.prefix .. slot_row(head.count), member)
end

---@param call redis.Call
---@param head redis.Head
---@param member string
---@return boolean is_new
local function add(call, head, member)
  local before = head.count
  if packed.put(head, member, '') then return head.count > before end
  if is_packed(head) then
    for _, other in ipairs((packed.take(head))) do append(call, head, other, head.prefix .. 'm' .. other) end
  end
  local row = head.prefix .. 'm' .. name_of(member)
  if call.tx:get(row) then return false end
  append(call, head, member, row)
  return true
end

---@param call redis.Call
---@param head redis.Head
---@param member string
---@return boolean existed
local function remove(call, head, member)
  if is_packed(head) then return packed.remove(head, member) end
  local tx, prefix = call.tx, head.prefix
  local row = prefix .. 'm' .. name_of(member)
  local slot = tonumber(tx:get(row) or '')
  if not slot then return false end
  if #member > values.WHOLE_MAX then values.release(call, head, prefix .. slot_row(slot)) end
  local last_row = prefix .. slot_row(head.count)
  if slot < head.count then
    local moved = assert(tx:get(last_row))
    tx:put(prefix .. 'm' .. values.name(call, head, last_row, moved), slot)
    values.move(call, head, last_row, prefix .. slot_row(slot), moved)
  end
  tx:delete(row)
  tx:delete(last_row)
  head.count = head.count - 1
  return true
end

--- Returns the members that stay, if a command had better store these than remove the others: see stage.survivors().
---@param call redis.Call
---@param head redis.Head
---@param unwanted string[]
---@param first integer where they begin
---@param kept integer at most so many stay
---@return string[]?
local function survivors(call, head, unwanted, first, kept)
  local removed_bytes = 0
  for i = first, #unwanted do removed_bytes = removed_bytes + #unwanted[i] end
  return stage.survivors(call, head, 4 * #unwanted, 3 * removed_bytes, kept, function()
    local is_unwanted, members, bytes = {}, {}, 0
    for i = first, #unwanted do is_unwanted[unwanted[i]] = true end
    sets.walk(call, head, function(member)
      if not is_unwanted[member] then members[#members + 1], bytes = member, bytes + #member end
    end)
    return members, bytes
  end)
end

command('sadd', { arity = -3, flags = 'write denyoom fast' }, function(call, args)
  local head = heads.open(call, args[2], 'set')
  local before = head.count
  if args[4] and stage.is_needed(call, before + #args - 2) then
    local members, is_added = sets.members(call, head), {} -- they keep their slots, for the cursors
    for _, member in ipairs(members) do is_added[member] = true end
    for i = 3, #args do
      if not is_added[args[i]] then members[#members + 1], is_added[args[i]] = args[i], true end
    end
    if #members == before then return resp.ZERO end
    return sets.store(call, args, args[2], members, resp.integer(#members - before), head.expires)
  end
  if args[4] then elements.prefetch(call.tx, head.prefix .. 'm', args, 3, 1) end
  for i = 3, #args do add(call, head, args[i]) end
  if head.count > before then heads.save(call, head) end
  return resp.integer(head.count - before)
end)

command('srem', { arity = -3, flags = 'write fast' }, function(call, args)
  local head = heads.find(call, args[2], 'set')
  if not head then return resp.ZERO end
  local before = head.count
  local others = args[4] and survivors(call, head, args, 3, before)
  if others and #others == before then return resp.ZERO end
  if others then return sets.store(call, args, args[2], others, resp.integer(before - #others), head.expires) end
  prefetch(call, head, args)
  for i = 3, #args do remove(call, head, args[i]) end
  if head.count < before then heads.save(call, head) end
  return resp.integer(before - head.count)
end)

command('smove', { arity = 4, flags = 'write fast', keys = { 1, 2, 1 } }, function(call, args)
  local source, member = heads.find(call, args[2], 'set'), args[4]
  if not source then return resp.ZERO end
  if args[2] == args[3] then return sets.has(call, source, member) and resp.ONE or resp.ZERO end
  local target = heads.open(call, args[3], 'set')
  if not remove(call, source, member) then return resp.ZERO end
  heads.save(call, source)
  if add(call, target, member) then heads.save(call, target) end
  return resp.ONE
end)

command('scard', { arity = 2, flags = 'readonly fast' }, commands.length 'set')

command('sismember', { arity = 3, flags = 'readonly fast' }, function(call, args)
  return sets.has(call, heads.find(call, args[2], 'set'), args[3]) and resp.ONE or resp.ZERO
end)

command('smismember', { arity = -3, flags = 'readonly fast' }, function(call, args)
  local head, replies = heads.find(call, args[2], 'set'), {}
  if head then prefetch(call, head, args) end
  for i = 1, #args - 2 do replies[i] = sets.has(call, head, args[i + 2]) and resp.ONE or resp.ZERO end
  return resp.array(replies)
end)

command('smembers', { arity = 2, flags = 'readonly' }, function(call, args)
  local head = heads.find(call, args[2], 'set')
  if not head then return call.resp.set {} end
  if is_packed(head) then return call.resp.set((packed.list(head))) end
  local range = slot_range(head)
  local written, left = columns.write(call, head, range, head.count, nil, 'value')
  return resp.after(written, call.resp.set(resp.paged(call, head, rows.pages(call.tx, range, left), values.read_page)))
end)

-- The cursor is the highest slot that is still to be read.
command('sscan', { arity = -3, flags = 'readonly' }, function(call, args)
  local cursor, head = cursors.check(args[3]), heads.find(call, args[2], 'set')
  if not head then return resp.array { resp.bulk '0', resp.EMPTY } end
  local options, found, bytes = cursors.options(args, 4), {}, 0
  if is_packed(head) then -- it is one page
    sets.walk(call, head, function(member) found[#found + 1] = options.matches(member) and member or nil end)
    return resp.array { resp.bulk '0', resp.bulks(found) }
  end
  local slot = cursor > 0 and math.min(cursor, head.count) or head.count
  local range = { from = head.prefix .. slot_row(1), to = head.prefix .. slot_row(slot + 1), reverse = true }
  for row in rows.each(call.tx, range, math.min(options.count, slot)) do
    local length = values.length(call, head, row.key, row.value)
    if bytes > 0 and bytes + length > resp.FULL_BYTES then break end
    local member = values.read(call, head, row.key, row.value)
    if options.matches(member) then found[#found + 1] = member end
    slot, bytes = slot - 1, bytes + length
  end
  for i = 1, #found / 2 do found[i], found[#found + 1 - i] = found[#found + 1 - i], found[i] end -- as in SMEMBERS
  return resp.array { resp.bulk(tostring(slot)), resp.bulks(found) }
end)

-- Random members ------------------------------------------------------------------------------------------------------

---@param call redis.Call
---@param head redis.Head
---@param slot integer
---@return string
local function member_at(call, head, slot)
  local row = head.prefix .. slot_row(slot)
  return values.read(call, head, row, assert(call.tx:get(row)))
end

--- Returns `count` different members, or all. For a negative count, returns so many that may repeat.
---@param call redis.Call
---@param head redis.Head
---@param count integer
---@param random fun(min: integer, max: integer): integer
---@return string[]
local function draw(call, head, count, random)
  local size = head.count
  if count >= size then return sets.members(call, head) end
  local wanted = math.abs(count)
  local is_scan_cheaper = wanted > 1 and wanted > size / 16 and not head.large and (size <= DRAW_ALL_MAX or wanted > size / 2)
  local all = (is_scan_cheaper or is_packed(head)) and sets.members(call, head)
  local drawn, swapped = {}, {}
  for i = 1, wanted do
    local slot = random(count < 0 and 1 or i, size)
    if count > 0 then -- a step of the Fisher-Yates shuffle, which notes only the slots that it has touched
      local at = slot
      slot, swapped[at] = swapped[at] or at, swapped[i] or i
    end
    drawn[i] = all and all[slot] or member_at(call, head, slot)
  end
  return drawn
end

command('srandmember', { arity = -2, flags = 'readonly' }, function(call, args)
  local count = args[3] and elements.random_count(args)
  local head = heads.find(call, args[2], 'set')
  if count then return resp.bulks(head and draw(call, head, count, math.random) or {}) end
  return head and resp.bulk(draw(call, head, 1, math.random)[1]) or call.resp.null
end)

--- Like math.random(), but its numbers are the same for as long as the set keeps its generation and size. A very large
--- SPOP takes several calls, which must all choose the same members.
---@param head redis.Head
---@return fun(min: integer, max: integer): integer
local function steady_random(head)
  local a, b, c = native.digest(head.generation .. head.count):byte(1, 3)
  local state = 1 + (a * 256 + b) * 256 + c
  return function(min, max)
    state = state * 48271 % 2147483647 -- Lehmer's generator
    return min + state % (max - min + 1)
  end
end

command('spop', { arity = -2, flags = 'write fast' }, function(call, args)
  if #args > 3 then resp.fail(parse.SYNTAX) end
  local count = args[3] and parse.count(args[3])
  local head = heads.find(call, args[2], 'set')
  if not head or count == 0 then return count and call.resp.set {} or call.resp.null end
  local popped = draw(call, head, count or 1, count and count > FEW and steady_random(head) or math.random)
  local reply, kept = count and call.resp.set(popped) or resp.bulk(popped[1]), head.count - #popped
  local others = kept > 0 and #popped > FEW and survivors(call, head, popped, 1, kept)
  if others then return sets.store(call, args, args[2], others, reply, head.expires) end
  if kept == 0 then
    heads.delete(call, head)
  else
    for _, member in ipairs(popped) do remove(call, head, member) end
    heads.save(call, head)
  end
  return reply
end)

return sets
