-- flotilla: redis/strings.lua
-- The commands for strings. texts.lua has their rows.
local columns = require 'redis.columns'
local expiry = require 'redis.expiry'
local heads = require 'redis.heads'
local native = require 'redis.native'
local parse = require 'redis.parse'
local resp = require 'redis.resp'
local sums = require 'redis.sums'
local texts = require 'redis.texts'
local command = require('redis.commands').group 'string'

local MARK, UNITS, byte, row_of = heads.MARK, expiry.UNITS, string.byte, heads.row

local LENGTH_MAX = 512 * 1024 * 1024
local KEEP = { keep = true }

---@param call redis.Call
---@return integer? bytes nil: the reply goes to a script, which may take more than a client
local function reply_max(call) return not call.is_script and native.reply_bytes_max() or nil end

---@param call redis.Call
---@param head? redis.Head
---@return redis.Reply
local function value_reply(call, head) return head and resp.bulk(texts.read(call, head, reply_max(call))) or call.resp.null end

-- ---- Whole values ----

command('get', { arity = 2, flags = 'readonly fast' }, function(call, args)
  local value = call.tx:get(row_of(args[2]))
  if not value then return call.resp.null end
  if byte(value) ~= MARK then return resp.bulk(value) end
  return value_reply(call, heads.find(call, args[2], 'string'))
end)

---@class redis.SetOptions
---@field condition? 'nx'|'xx'
---@field get? boolean
---@field life? string an option of expiry.UNITS, 'keepttl' or 'persist'
---@field time? string the argument of that option

--- Reads the options of SET or GETEX. An option may be repeated, but not contradicted.
---@param args string[]
---@param first integer
---@param words table<string, 'condition'|'get'|'life'> the options without an argument, and what they choose
---@return redis.SetOptions
local function read_options(args, first, words)
  local options, i = {}, first
  while args[i] do
    local word = args[i]:lower()
    local choice = words[word]
    if UNITS[word] and args[i + 1] then choice, options.time, i = 'life', args[i + 1], i + 1 end
    if not choice or (options[choice] or word) ~= word then resp.fail(parse.SYNTAX) end
    options[choice], i = word, i + 1
  end
  return options
end

local SET_WORDS = { nx = 'condition', xx = 'condition', get = 'get', keepttl = 'life' }
local GETEX_WORDS = { persist = 'life' }

---@param call redis.Call
---@param args string[]
---@param value string
---@param options redis.SetOptions
---@return redis.Reply?, redis.More?
local function set(call, args, value, options)
  local expires = options.time and expiry.time(call, args[1], options.time, UNITS[options.life], 1) or 0
  local old = heads.find(call, args[2], options.get and 'string' or nil)
  local reply = options.get and value_reply(call, old)
  if options.condition == (old and 'nx' or 'xx') then return reply or call.resp.null end
  if options.life == 'keepttl' then expires = heads.expiry(call, old) end
  return texts.store(call, args, args[2], old, value, expires, reply or resp.OK)
end

command('set', { arity = -3, flags = 'write denyoom' }, function(call, args)
  local tx, row, value = call.tx, row_of(args[2]), args[3]
  if not args[4] and #value <= texts.WHOLE_MAX and byte(value) ~= MARK then -- the usual case needs no tables
    local old = tx:get(row)
    if not old or byte(old) ~= MARK then
      tx:put(row, value)
      return resp.OK
    end
  end
  return set(call, args, value, read_options(args, 4, SET_WORDS))
end)

command('setex', { arity = 4, flags = 'write denyoom' }, function(call, args)
  return set(call, args, args[4], { life = 'ex', time = args[3] })
end)

command('psetex', { arity = 4, flags = 'write denyoom' }, function(call, args)
  return set(call, args, args[4], { life = 'px', time = args[3] })
end)

command('getset', { arity = 3, flags = 'write denyoom fast' }, function(call, args)
  return set(call, args, args[3], { get = true })
end)

command('setnx', { arity = 3, flags = 'write denyoom fast' }, function(call, args)
  if heads.find(call, args[2]) then return resp.ZERO end
  return texts.store(call, args, args[2], nil, args[3], 0, resp.ONE)
end)

command('getdel', { arity = 2, flags = 'write fast' }, function(call, args)
  local head = heads.find(call, args[2], 'string')
  local reply = value_reply(call, head)
  if head then heads.delete(call, head) end
  return reply
end)

command('getex', { arity = -2, flags = 'write fast' }, function(call, args)
  local options, head = read_options(args, 3, GETEX_WORDS), heads.find(call, args[2], 'string')
  local reply = value_reply(call, head)
  if head and options.time then
    expiry.set(call, args[2], head, expiry.time(call, args[1], options.time, UNITS[options.life], 1))
  elseif head and options.life and heads.expiry(call, head) ~= 0 then
    expiry.set(call, args[2], head, 0)
  end
  return reply
end)

-- ---- Several keys ----

command('mget', { arity = -2, flags = 'readonly fast', keys = { 1, -1, 1 } }, function(call, args)
  local written, replies = columns.strings(call, args), {}
  for i, head in heads.each(call, args, 2 + (written and written.count or 0), 1) do
    replies[i] = value_reply(call, head and head.type == 'string' and head or nil)
  end
  return resp.after(written, resp.array(replies))
end)

---@param call redis.Call
---@param args string[]
---@param only_new boolean
---@return boolean is_done
local function set_all(call, args, only_new)
  if #args % 2 == 0 then resp.fail(resp.wrong_arity(args[1])) end
  for _, head in heads.each(call, args, 2, 2) do
    if head and only_new then return false end
  end
  local was_atomic = call.is_atomic
  call.is_atomic = true -- all keys change in this call, so large values are not staged
  for i = 2, #args, 2 do texts.store(call, args, args[i], heads.find(call, args[i]), args[i + 1], 0, resp.OK) end
  call.is_atomic = was_atomic
  return true
end

command('mset', { arity = -3, flags = 'write denyoom', keys = { 1, -1, 2 } }, function(call, args)
  set_all(call, args, false)
  return resp.OK
end)

command('msetnx', { arity = -3, flags = 'write denyoom', keys = { 1, -1, 2 } }, function(call, args)
  return set_all(call, args, true) and resp.ONE or resp.ZERO
end)

-- ---- Counters ----

--- Replaces the number in a key, which keeps its expiry.
---@param call redis.Call
---@param key string
---@param add fun(old: string, delta: string): string
---@param delta string
---@return string sum
local function count(call, key, add, delta)
  local tx, row = call.tx, row_of(key)
  local old = tx:get(row)
  if not old or byte(old) ~= MARK then
    local sum = add(old or '0', delta)
    tx:put(row, sum, old and KEEP)
    return sum
  end
  local head = heads.find(call, key, 'string')
  local sum = add(head and texts.read(call, head) or '0', delta)
  texts.put(call, key, head, sum, heads.expiry(call, head))
  return sum
end

---@param old string
---@param delta string
---@return string
local function add_integer(old, delta)
  parse.integer(old)
  return sums.integers(old, delta)
end

---@param old string
---@param delta string
---@return string
local function add_float(old, delta)
  if not sums.is_float(old) or not sums.is_float(delta) then resp.fail(parse.NOT_FLOAT) end
  return sums.floats(old, delta)
end

command('incr', { arity = 2, flags = 'write denyoom fast' }, function(call, args)
  return resp.long(count(call, args[2], add_integer, '1'))
end)

command('decr', { arity = 2, flags = 'write denyoom fast' }, function(call, args)
  return resp.long(count(call, args[2], add_integer, '-1'))
end)

command('incrby', { arity = 3, flags = 'write denyoom fast' }, function(call, args)
  parse.integer(args[3])
  return resp.long(count(call, args[2], add_integer, args[3]))
end)

command('decrby', { arity = 3, flags = 'write denyoom fast' }, function(call, args)
  local delta = parse.integer(args[3])
  if args[3] == '-9223372036854775808' then resp.fail 'ERR decrement would overflow' end
  return resp.long(count(call, args[2], add_integer, delta > 0 and '-' .. args[3] or args[3]:match '%d+'))
end)

command('incrbyfloat', { arity = 3, flags = 'write denyoom fast' }, function(call, args)
  return resp.bulk(count(call, args[2], add_float, args[3]))
end)

-- ---- Parts of a value ----

command('strlen', { arity = 2, flags = 'readonly fast' }, function(call, args)
  return resp.integer(texts.length(heads.find(call, args[2], 'string')))
end)

---@type redis.Run
local function get_range(call, args)
  local start, stop = parse.integer(args[3]), parse.integer(args[4])
  local head = heads.find(call, args[2], 'string')
  local length = texts.length(head)
  local first, last = parse.range(start, stop, length)
  last = math.max(last, 0) -- unlike in a list, an end before the beginning means the first byte
  if not head or length == 0 or first > last or stop < 0 and start < 0 and start > stop then return resp.bulk '' end
  return resp.bulk(texts.slice(call, head, first, last, reply_max(call)))
end

command('getrange', { arity = 4, flags = 'readonly' }, get_range)
command('substr', { arity = 4, flags = 'readonly' }, get_range)

---@param call redis.Call
---@param args string[]
---@param head? redis.Head
---@param offset integer
---@param part string
---@return redis.Reply?, redis.More?
local function overwrite(call, args, head, offset, part)
  if offset + #part > LENGTH_MAX then resp.fail 'ERR string exceeds maximum allowed size (proto-max-bulk-len)' end
  local length = math.max(texts.length(head), offset + #part)
  return texts.overwrite(call, args, head, offset, part, resp.integer(length))
end

command('append', { arity = 3, flags = 'write denyoom fast' }, function(call, args)
  local head = heads.find(call, args[2], 'string')
  return overwrite(call, args, head, texts.length(head), args[3])
end)

command('setrange', { arity = 4, flags = 'write denyoom' }, function(call, args)
  local offset = parse.integer(args[3])
  if offset < 0 then resp.fail 'ERR offset is out of range' end
  local head = heads.find(call, args[2], 'string')
  if args[4] == '' then return resp.integer(texts.length(head)) end
  return overwrite(call, args, head, offset, args[4])
end)

return {}
