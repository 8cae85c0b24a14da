-- flotilla: redis/hashes.lua
-- Hashes. Each field has a row, so the fields come in the order of their bytes:
--
--   PREFIX field              value
--   PREFIX name of a field    LENGTH : field value         if the field is long: see elements.name()
--
-- A small hash has no such rows: see packed.lua. Fields that expire have more: see deadlines.lua. Both use the head's
-- `extra`, which is empty otherwise.
local columns = require 'redis.columns'
local commands = require 'redis.commands'
local deadlines = require 'redis.deadlines'
local elements = require 'redis.elements'
local heads = require 'redis.heads'
local packed = require 'redis.packed'
local parse = require 'redis.parse'
local resp = require 'redis.resp'
local rows = require 'redis.rows'
local stage = require 'redis.stage'
local sums = require 'redis.sums'
local values = require 'redis.values'
local command = commands.group 'hash'

local NAME_MAX, is_packed, name_of, sub = elements.NAME_MAX, packed.holds, elements.name, string.sub

-- ---- Fields, wherever they are ----

---@param call redis.Call
---@param key string
---@return redis.Head?
local function find(call, key)
  local head = heads.find(call, key, 'hash')
  if head and head.extra ~= '' and deadlines.exist(head) then deadlines.advance(call, head) end
  return head
end

---@param call redis.Call
---@param key string
---@return redis.Head
local function open(call, key) return find(call, key) or heads.new(call, key, 'hash') end

--- Like heads.save(), but a hash also ends if all fields that are left have expired.
---@param call redis.Call
---@param head redis.Head
local function save(call, head)
  if head.extra ~= '' and deadlines.exist(head) then
    deadlines.tighten(call, head)
    if deadlines.is_over(head, call.tx.now) then return heads.delete(call, head) end
  end
  return heads.save(call, head)
end

---@param field string
---@param value string
---@return string name
---@return string stored
local function encode(field, value)
  if #field <= NAME_MAX then return field, value end
  return name_of(field), #field .. ':' .. field .. value
end

---@param call redis.Call
---@param head redis.Head
---@param name string
---@param stored string
---@return string field
---@return string value
local function decode(call, head, name, stored)
  if stored == '' then stored = values.read(call, head, head.prefix .. name, stored) end
  if #name <= NAME_MAX then return name, stored end
  local length, at = stored:match '^(%d+):()'
  return sub(stored, at, at + length - 1), sub(stored, at + length)
end

--- Returns what decode() takes, if the hash has a field of this name.
---@param call redis.Call
---@param head redis.Head
---@param name string
---@return string? stored
local function look_up(call, head, name)
  if head.extra ~= '' then
    if is_packed(head) then return packed.get(head, name) end
    if deadlines.has_expired(call, head, name) then return nil end
  end
  return head.count > 0 and call.tx:get(head.prefix .. name) or nil
end

---@param call redis.Call
---@param head? redis.Head
---@param field string
---@return string?
local function get(call, head, field)
  local name = name_of(field)
  local stored = head and look_up(call, head, name)
  if not (head and stored) or stored ~= '' and #name <= NAME_MAX then return stored end
  return (select(2, decode(call, head, name, stored)))
end

---@param call redis.Call
---@param head? redis.Head
---@param field string
---@return boolean
local function has(call, head, field) return head ~= nil and look_up(call, head, name_of(field)) ~= nil end

--- For a command that looks at the fields from args[first] on: see elements.prefetch().
---@param call redis.Call
---@param head redis.Head
---@param args string[]
---@param first integer
---@param step? integer by default 1
local function prefetch(call, head, args, first, step)
  if not is_packed(head) then elements.prefetch(call.tx, head.prefix, args, first, step or 1) end
  if deadlines.exist(head) then elements.prefetch(call.tx, deadlines.by_name(head), args, first, step or 1) end
end

--- Returns the rows that a packed hash would have.
---@param head redis.Head
---@return flotilla.TxRow[]
local function packed_rows(head)
  local page, fields, value_of = {}, packed.list(head)
  table.sort(fields)
  for i, field in ipairs(fields) do page[i] = { key = head.prefix .. field, value = value_of[field] } end
  return page
end

--- Returns all fields as rows, in their order.
---@param call redis.Call
---@param head redis.Head
---@return fun(): flotilla.TxRow[]?, boolean next_page see rows.pages()
local function all_rows(call, head)
  if is_packed(head) then return rows.only(packed_rows(head)) end
  if deadlines.hide(head) then return rows.only(deadlines.live_rows(call, head)) end
  return rows.pages(call.tx, { prefix = head.prefix }, head.count)
end

--- Gives each field its row, if the hash is packed. The caller saves the head.
---@param call redis.Call
---@param head redis.Head
local function spread(call, head)
  if not is_packed(head) then return end
  local fields, value_of = packed.take(head)
  for _, field in ipairs(fields) do call.tx:put(head.prefix .. field, value_of[field]) end
  head.count = #fields
end

--- The caller saves the head.
---@param call redis.Call
---@param head redis.Head
---@param field string
---@param value string
---@param keeps_deadline? boolean
---@return boolean is_new
local function set(call, head, field, value, keeps_deadline)
  local before = head.count
  if packed.put(head, field, value) then return head.count > before end
  local name, text = encode(field, value)
  if head.extra ~= '' then
    spread(call, head)
    if deadlines.has_expired(call, head, name) then deadlines.delete_field(call, head, name) end
    if not keeps_deadline then deadlines.set(call, head, name, nil) end
  end
  local row = head.prefix .. name
  local old = head.count > 0 and call.tx:get(row)
  if not old then head.count = head.count + 1 end
  if old == '' then values.release(call, head, row) end
  values.put(call, head, row, text)
  return not old
end

--- The caller saves the head.
---@param call redis.Call
---@param head redis.Head
---@param name string
---@return boolean existed
local function remove(call, head, name)
  if is_packed(head) then return packed.remove(head, name) end
  if not look_up(call, head, name) then return false end
  deadlines.delete_field(call, head, name)
  return true
end

-- ---- Writing ----

--- Sets more fields than one call can write, by storing the whole hash.
---@param call redis.Call
---@param args string[]
---@param old redis.Head
---@param reply? redis.Reply by default the number of new fields
---@return redis.Reply?, redis.More?
local function set_in_steps(call, args, old, reply)
  local head, names, texts, index_of = heads.new(call, args[2], 'hash'), {}, {}, {}
  local function put(name, text)
    local index = index_of[name] or #names + 1
    index_of[name], names[index], texts[index] = index, name, text
  end
  for page in all_rows(call, old) do
    for _, row in ipairs(page) do put(sub(row.key, #old.prefix + 1), values.read(call, old, row.key, row.value)) end
  end
  for i = 3, #args, 2 do put(encode(args[i], args[i + 1])) end
  head.count, head.expires = #names, old.expires
  return stage.store(call, args, args[2], head, names, texts, reply or resp.integer(head.count - old.count))
end

---@param call redis.Call
---@param args string[]
---@param reply? redis.Reply by default the number of new fields
---@return redis.Reply?, redis.More?
local function set_all(call, args, reply)
  if #args % 2 == 1 then resp.fail(resp.wrong_arity(args[1])) end
  local head = open(call, args[2])
  if args[5] then
    local has_deadlines = deadlines.exist(head)
    if not has_deadlines and stage.is_needed(call, head.count + #args / 2 - 1) then return set_in_steps(call, args, head, reply) end
    elements.prefetch(call.tx, head.prefix, args, 3, 2)
    if has_deadlines then elements.prefetch(call.tx, deadlines.by_name(head), args, 3, 2) end
  end
  local added = 0
  for i = 3, #args, 2 do
    if set(call, head, args[i], args[i + 1]) then added = added + 1 end
  end
  save(call, head)
  return reply or resp.integer(added)
end

command('hset', { arity = -4, flags = 'write denyoom fast' }, set_all)

command('hmset', { arity = -4, flags = 'write denyoom fast' }, function(call, args)
  return set_all(call, args, resp.OK)
end)

command('hsetnx', { arity = 4, flags = 'write denyoom fast' }, function(call, args)
  if has(call, find(call, args[2]), args[3]) then return resp.ZERO end
  return set_all(call, args)
end)

command('hdel', { arity = -3, flags = 'write fast' }, function(call, args)
  local head = find(call, args[2])
  if not head then return resp.ZERO end
  prefetch(call, head, args, 3)
  local before = head.count
  for i = 3, #args do remove(call, head, name_of(args[i])) end
  if head.count < before then save(call, head) end
  return resp.integer(before - head.count)
end)

command('hincrby', { arity = 4, flags = 'write denyoom fast' }, function(call, args)
  parse.integer(args[4])
  local head = open(call, args[2])
  local old = get(call, head, args[3]) or '0'
  parse.integer(old, 'ERR hash value is not an integer')
  local sum = sums.integers(old, args[4])
  set(call, head, args[3], sum, true)
  save(call, head)
  return resp.long(sum)
end)

command('hincrbyfloat', { arity = 4, flags = 'write denyoom fast' }, function(call, args)
  if not sums.is_float(args[4]) then resp.fail(parse.NOT_FLOAT) end
  if args[4]:find '[iI]' then resp.fail 'ERR value is NaN or Infinity' end
  local head = open(call, args[2])
  local old = get(call, head, args[3]) or '0'
  if not sums.is_float(old) then resp.fail 'ERR hash value is not a float' end
  local sum = sums.floats(old, args[4])
  set(call, head, args[3], sum, true)
  save(call, head)
  return resp.bulk(sum)
end)

-- ---- Reading ----

command('hget', { arity = 3, flags = 'readonly fast' }, function(call, args)
  local value = get(call, find(call, args[2]), args[3])
  return value and resp.bulk(value) or call.resp.null
end)

command('hmget', { arity = -3, flags = 'readonly fast' }, function(call, args)
  local head, replies = find(call, args[2]), {}
  if head then prefetch(call, head, args, 3) end
  for i = 1, #args - 2 do
    local value = get(call, head, args[i + 2])
    replies[i] = value and resp.bulk(value) or call.resp.null
  end
  return resp.array(replies)
end)

command('hexists', { arity = 3, flags = 'readonly fast' }, function(call, args)
  return has(call, find(call, args[2]), args[3]) and resp.ONE or resp.ZERO
end)

command('hstrlen', { arity = 3, flags = 'readonly fast' }, function(call, args)
  return resp.integer(#(get(call, find(call, args[2]), args[3]) or ''))
end)

command('hlen', { arity = 2, flags = 'readonly fast' }, function(call, args)
  local head = find(call, args[2])
  return resp.integer(head and head.count - deadlines.count_expired(call, head) or 0)
end)

---@param call redis.Call
---@param head redis.Head
---@param page flotilla.TxRow[]
---@param with_fields boolean
---@param with_values boolean
---@return string[]
local function texts_of(call, head, page, with_fields, with_values)
  local texts, name_at = {}, #head.prefix + 1
  for i = 1, #page do
    local field, value = sub(page[i].key, name_at), page[i].value
    if #field > NAME_MAX or value == '' and with_values then field, value = decode(call, head, field, value) end
    if with_fields then texts[#texts + 1] = field end
    if with_values then texts[#texts + 1] = value end
  end
  return texts
end

---@param with_fields boolean
---@param with_values boolean
---@return redis.Run
local function read_all(with_fields, with_values)
  local function page_texts(call, head, page) return texts_of(call, head, page, with_fields, with_values) end
  return function(call, args)
    local head = find(call, args[2])
    local shape = with_fields and with_values and call.resp.map or resp.bulks
    if not head then return shape {} end
    if head.extra ~= '' then return shape(resp.paged(call, head, all_rows(call, head), page_texts)) end
    local range = { prefix = head.prefix }
    local written, left = nil, head.count
    if with_fields then written, left = columns.write(call, head, range, left, #head.prefix, with_values and 'value' or nil) end
    return resp.after(written, shape(resp.paged(call, head, rows.pages(call.tx, range, left), page_texts)))
  end
end

command('hgetall', { arity = 2, flags = 'readonly' }, read_all(true, true))
command('hkeys', { arity = 2, flags = 'readonly' }, read_all(true, false))
command('hvals', { arity = 2, flags = 'readonly' }, read_all(false, true))

command('hscan', { arity = -3, flags = 'readonly', has_cursor = true }, function(call, args)
  local head = find(call, args[2])
  return elements.scan(call, args, head, head and head.prefix, function(name, stored, scan)
    ---@cast head redis.Head
    if head.extra ~= '' and deadlines.has_expired(call, head, name) then return nil end
    if scan.no_values then return #name <= NAME_MAX and name or (decode(call, head, name, stored)) end
    return decode(call, head, name, stored)
  end, head and is_packed(head) and packed_rows(head) or nil)
end)

---@param call redis.Call
---@param head redis.Head
---@param count integer
---@return flotilla.TxRow[]
local function sample(call, head, count)
  if is_packed(head) then return elements.choose(packed_rows(head), count) end
  if not deadlines.hide(head) then return elements.sample(call, head, head.prefix, count) end
  local wanted, live = math.abs(count), {}
  if head.count > 16 * (wanted + 8) then -- a few more are usually enough, and spare reading a large hash
    for _, row in ipairs(elements.sample(call, head, head.prefix, 2 * wanted + 8)) do
      if not deadlines.has_expired(call, head, sub(row.key, #head.prefix + 1)) then live[#live + 1] = row end
    end
  end
  return elements.choose(#live >= wanted and live or deadlines.live_rows(call, head), count)
end

command('hrandfield', { arity = -2, flags = 'readonly' }, function(call, args)
  local count, with_values = 1, false
  if args[3] then count, with_values = elements.random_count(args, 'withvalues') end
  local head = find(call, args[2])
  local texts = head and texts_of(call, head, sample(call, head, count), true, with_values) or {}
  if not args[3] then return texts[1] and resp.bulk(texts[1]) or call.resp.null end
  if not with_values or call.resp.version == 2 then return resp.bulks(texts) end
  local replies = {}
  for i = 1, #texts / 2 do replies[i] = resp.bulks { texts[2 * i - 1], texts[2 * i] } end
  return resp.array(replies)
end)

return { find = find, open = open, get = get, has = has, look_up = look_up, prefetch = prefetch, set = set, remove = remove,
  save = save, spread = spread }
