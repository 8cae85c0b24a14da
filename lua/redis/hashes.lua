-- flotilla: redis/hashes.lua
-- Hashes. Each field has a row, so the fields come in the order of their bytes:
--
--   PREFIX field              value
--   PREFIX name of a field    LENGTH : field value         if the field is long: see elements.name()
local commands = require 'redis.commands'
local elements = require 'redis.elements'
local heads = require 'redis.heads'
local parse = require 'redis.parse'
local resp = require 'redis.resp'
local rows = require 'redis.rows'
local stage = require 'redis.stage'
local sums = require 'redis.sums'
local values = require 'redis.values'
local command = commands.group 'hash'

local NAME_MAX, name_of, sub = elements.NAME_MAX, elements.name, string.sub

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

---@param call redis.Call
---@param head? redis.Head
---@param field string
---@return string?
local function get(call, head, field)
  local name = name_of(field)
  local stored = head and call.tx:get(head.prefix .. name)
  if not (head and stored) or stored ~= '' and #name <= NAME_MAX then return stored end
  return (select(2, decode(call, head, name, stored)))
end

---@param call redis.Call
---@param head? redis.Head
---@param field string
---@return boolean
local function has(call, head, field) return head ~= nil and call.tx:get(head.prefix .. name_of(field)) ~= nil end

--- The caller saves the head.
---@param call redis.Call
---@param head redis.Head
---@param field string
---@param value string
local function set(call, head, field, value)
  local name, text = encode(field, value)
  local row = head.prefix .. name
  local old = head.count > 0 and call.tx:get(row)
  if not old then head.count = head.count + 1 end
  if old == '' then values.release(call, head, row) end
  values.put(call, head, row, text)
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
  for row in rows.each(call.tx, { prefix = old.prefix }, old.count) do
    put(sub(row.key, #old.prefix + 1), values.read(call, old, row.key, row.value))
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
  local head = heads.open(call, args[2], 'hash')
  if args[5] and stage.is_needed(call, head.count + #args / 2 - 1) then return set_in_steps(call, args, head, reply) end
  if args[5] then elements.prefetch(call.tx, head.prefix, args, 3, 2) end
  local before = head.count
  for i = 3, #args, 2 do set(call, head, args[i], args[i + 1]) end
  heads.save(call, head)
  return reply or resp.integer(head.count - before)
end

command('hset', { arity = -4, flags = 'write denyoom fast' }, set_all)

command('hmset', { arity = -4, flags = 'write denyoom fast' }, function(call, args)
  return set_all(call, args, resp.OK)
end)

command('hsetnx', { arity = 4, flags = 'write denyoom fast' }, function(call, args)
  if has(call, heads.find(call, args[2], 'hash'), args[3]) then return resp.ZERO end
  return set_all(call, args)
end)

command('hdel', { arity = -3, flags = 'write fast' }, function(call, args)
  local tx, head = call.tx, heads.find(call, args[2], 'hash')
  if not head then return resp.ZERO end
  elements.prefetch(tx, head.prefix, args, 3, 1)
  local before = head.count
  for i = 3, #args do
    local row = head.prefix .. name_of(args[i])
    local old = tx:get(row)
    if old == '' then values.release(call, head, row) end
    if old then
      tx:delete(row)
      head.count = head.count - 1
    end
  end
  if head.count < before then heads.save(call, head) end
  return resp.integer(before - head.count)
end)

command('hincrby', { arity = 4, flags = 'write denyoom fast' }, function(call, args)
  parse.integer(args[4])
  local head = heads.open(call, args[2], 'hash')
  local old = get(call, head, args[3]) or '0'
  parse.integer(old, 'ERR hash value is not an integer')
  local sum = sums.integers(old, args[4])
  set(call, head, args[3], sum)
  heads.save(call, head)
  return resp.long(sum)
end)

command('hincrbyfloat', { arity = 4, flags = 'write denyoom fast' }, function(call, args)
  if not sums.is_float(args[4]) then resp.fail(parse.NOT_FLOAT) end
  if args[4]:find '[iI]' then resp.fail 'ERR value is NaN or Infinity' end
  local head = heads.open(call, args[2], 'hash')
  local old = get(call, head, args[3]) or '0'
  if not sums.is_float(old) then resp.fail 'ERR hash value is not a float' end
  local sum = sums.floats(old, args[4])
  set(call, head, args[3], sum)
  heads.save(call, head)
  return resp.bulk(sum)
end)

-- ---- Reading ----

command('hget', { arity = 3, flags = 'readonly fast' }, function(call, args)
  local value = get(call, heads.find(call, args[2], 'hash'), args[3])
  return value and resp.bulk(value) or call.resp.null
end)

command('hmget', { arity = -3, flags = 'readonly fast' }, function(call, args)
  local head, replies = heads.find(call, args[2], 'hash'), {}
  local stored = head and elements.get_all(call.tx, head.prefix, args, 3, 1) or {}
  for i = 1, #args - 2 do
    local value = stored[i]
    if head and value and (value == '' or #args[i + 2] > NAME_MAX) then
      value = select(2, decode(call, head, name_of(args[i + 2]), value))
    end
    replies[i] = value and resp.bulk(value) or call.resp.null
  end
  return resp.array(replies)
end)

command('hexists', { arity = 3, flags = 'readonly fast' }, function(call, args)
  return has(call, heads.find(call, args[2], 'hash'), args[3]) and resp.ONE or resp.ZERO
end)

command('hstrlen', { arity = 3, flags = 'readonly fast' }, function(call, args)
  return resp.integer(#(get(call, heads.find(call, args[2], 'hash'), args[3]) or ''))
end)

command('hlen', { arity = 2, flags = 'readonly fast' }, commands.length 'hash')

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
    local head = heads.find(call, args[2], 'hash')
    local texts = head and resp.paged(call, head, rows.pages(call.tx, { prefix = head.prefix }, head.count), page_texts) or {}
    return with_fields and with_values and call.resp.map(texts) or resp.bulks(texts)
  end
end

command('hgetall', { arity = 2, flags = 'readonly' }, read_all(true, true))
command('hkeys', { arity = 2, flags = 'readonly' }, read_all(true, false))
command('hvals', { arity = 2, flags = 'readonly' }, read_all(false, true))

command('hscan', { arity = -3, flags = 'readonly', has_cursor = true }, function(call, args)
  local head = heads.find(call, args[2], 'hash')
  return elements.scan(call, args, head, head and head.prefix, function(name, stored)
    return decode(call, head --[[@as redis.Head]], name, stored)
  end)
end)

command('hrandfield', { arity = -2, flags = 'readonly' }, function(call, args)
  local count, with_values = 1, false
  if args[3] then count, with_values = elements.random_count(args, 'withvalues') end
  local head = heads.find(call, args[2], 'hash')
  local texts = head and texts_of(call, head, elements.sample(call, head, head.prefix, count), true, with_values) or {}
  if not args[3] then return texts[1] and resp.bulk(texts[1]) or call.resp.null end
  if not with_values or call.resp.version == 2 then return resp.bulks(texts) end
  local replies = {}
  for i = 1, #texts / 2 do replies[i] = resp.bulks { texts[2 * i - 1], texts[2 * i] } end
  return resp.array(replies)
end)

return { decode = decode }
