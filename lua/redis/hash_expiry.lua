-- flotilla: redis/hash_expiry.lua
-- The commands with which single fields of a hash expire, as in Redis 7.4, and those of Redis 8 that also read or write
-- the fields. deadlines.lua has their rows.
local deadlines = require 'redis.deadlines'
local elements = require 'redis.elements'
local hashes = require 'redis.hashes'
local heads = require 'redis.heads'
local parse = require 'redis.parse'
local resp = require 'redis.resp'
local UNITS = require('redis.expiry').UNITS
local command = require('redis.commands').group 'hash'

local NO_FIELD, NO_DEADLINE, NOT_MET, CHANGED, DELETED = -2, -1, 0, 1, 2 -- what the reply says of a field
local NOT_POSITIVE = 'ERR Number of fields must be a positive integer'

--- Checks `FIELDS count field ...`, and returns the index of the first field.
---@param args string[]
---@param at integer the index of FIELDS
---@param not_positive string the error for a wrong count
---@return integer
local function find_fields(args, at, not_positive)
  if args[at]:lower() ~= 'fields' then resp.fail 'ERR Mandatory argument FIELDS is missing or not at the right position' end
  if parse.at_least(args[at + 1], 1, not_positive) ~= #args - at - 1 then
    resp.fail 'ERR The `numfields` parameter must match the number of arguments'
  end
  return at + 2
end

--- Returns a reply with a number for each field from args[first] on.
---@param call redis.Call
---@param head? redis.Head
---@param args string[]
---@param first integer
---@param visit fun(head: redis.Head, name: string, deadline: integer?): integer for a field that exists
---@return redis.Reply
local function for_fields(call, head, args, first, visit)
  if head then hashes.prefetch(call, head, args, first) end
  local replies = {}
  for i = first, #args do
    local name = elements.name(args[i])
    local exists = head and hashes.look_up(call, head, name)
    replies[#replies + 1] = resp.integer(head and exists and visit(head, name, deadlines.get(call, head, name)) or NO_FIELD)
  end
  return resp.array(replies)
end

---@param call redis.Call
---@param args string[]
---@param at integer the index of the time
---@param unit redis.Unit
---@return integer milliseconds since 1970
local function read_time(call, args, at, unit)
  local number = parse.integer(args[at])
  if number < 0 then resp.fail 'ERR invalid expire time, must be >= 0' end
  local time = number * unit.ms + (unit.is_relative and call.tx.now or 0)
  if time > deadlines.TIME_MAX then resp.fail(("ERR invalid expire time in '%s' command"):format(args[1]:lower())) end
  return time
end

--- A deadline that a command gives to fields.
---@class redis.NewDeadline
---@field time integer
---@field has_passed boolean so the fields are deleted
---@field needs_timer boolean

--- Call it before the first change of the hash.
---@param call redis.Call
---@param head? redis.Head
---@param time integer
---@return redis.NewDeadline
local function new_deadline(call, head, time)
  local has_passed = time <= math.max(call.tx.now, head and deadlines.seen(head) or 0)
  -- An early timer sets itself again. But that of expired fields is cancelled if the command overwrites them all.
  local has_timer = head and deadlines.exist(head) and deadlines.first(head) <= time and not deadlines.hide(head)
  return { time = time, has_passed = has_passed, needs_timer = not has_passed and not has_timer }
end

---@param call redis.Call
---@param head redis.Head
---@param name string of a field that exists, unless the deadline has passed
---@param deadline redis.NewDeadline
local function give(call, head, name, deadline)
  if deadline.has_passed then
    hashes.remove(call, head, name)
  else
    hashes.spread(call, head)
    deadlines.set(call, head, name, deadline.time)
  end
end

---@param call redis.Call
---@param head redis.Head
---@param deadline? redis.NewDeadline that some fields were given
local function save(call, head, deadline)
  hashes.save(call, head)
  if deadline and deadline.needs_timer then heads.reclaim_on_time(call, head) end
  call.deadline_event = deadline and (deadline.has_passed and 'hdel' or 'hexpire')
end

---@type table<string, fun(old: integer?, new: integer): boolean> no deadline is later than any
local CONDITIONS = {
  nx = function(old) return not old end,
  xx = function(old) return old ~= nil end,
  gt = function(old, new) return old ~= nil and new > old end,
  lt = function(old, new) return not old or new < old end,
}

---@param unit redis.Unit
---@return redis.Run
local function expire(unit)
  return function(call, args)
    local found = hashes.find(call, args[2])
    local time, condition = read_time(call, args, 3, unit), CONDITIONS[args[4]:lower()]
    local first = find_fields(args, condition and 5 or 4, 'ERR Parameter `numFields` should be greater than 0')
    local deadline, is_changed = new_deadline(call, found, time), false
    local reply = for_fields(call, found, args, first, function(head, name, old)
      if condition and not condition(old, time) then return NOT_MET end
      is_changed = true
      give(call, head, name, deadline)
      return deadline.has_passed and DELETED or CHANGED
    end)
    if found and is_changed then save(call, found, deadline) end
    return reply
  end
end

command('hexpire', { arity = -6, flags = 'write denyoom fast' }, expire(UNITS.ex))
command('hpexpire', { arity = -6, flags = 'write denyoom fast' }, expire(UNITS.px))
command('hexpireat', { arity = -6, flags = 'write denyoom fast' }, expire(UNITS.exat))
command('hpexpireat', { arity = -6, flags = 'write denyoom fast' }, expire(UNITS.pxat))

command('hpersist', { arity = -5, flags = 'write fast' }, function(call, args)
  local found, is_changed = hashes.find(call, args[2]), false
  local reply = for_fields(call, found, args, find_fields(args, 3, NOT_POSITIVE), function(head, name, deadline)
    if not deadline then return NO_DEADLINE end
    deadlines.set(call, head, name, nil)
    is_changed = true
    return CHANGED
  end)
  if found and is_changed then hashes.save(call, found) end
  return reply
end)

---@param unit redis.Unit
---@return redis.Run
local function tell(unit)
  return function(call, args)
    local head = hashes.find(call, args[2])
    return for_fields(call, head, args, find_fields(args, 3, NOT_POSITIVE), function(_, _, deadline)
      return deadline and math.ceil((deadline - (unit.is_relative and call.tx.now or 0)) / unit.ms) or NO_DEADLINE
    end)
  end
end

command('httl', { arity = -5, flags = 'readonly fast' }, tell(UNITS.ex))
command('hpttl', { arity = -5, flags = 'readonly fast' }, tell(UNITS.px))
command('hexpiretime', { arity = -5, flags = 'readonly fast' }, tell(UNITS.exat))
command('hpexpiretime', { arity = -5, flags = 'readonly fast' }, tell(UNITS.pxat))

-- ---- With the values ----

---@class redis.FieldOptions
---@field fields string[] for HSETEX, each is followed by its value
---@field expiry? string the option that says what becomes of their deadlines, in lower case
---@field time? integer
---@field condition? string 'fnx' or 'fxx'

--- Reads `FIELDS count ...` where options may follow it.
---@param args string[]
---@param at integer the index of FIELDS
---@param width integer arguments for each field
---@return string[]
local function read_fields(args, at, width)
  local count, fields = parse.to_integer(args[at + 1] or resp.fail(resp.wrong_arity(args[1]))), {}
  if not count or count < 1 or count >= 2 ^ 31 then resp.fail 'ERR invalid number of fields' end
  for i = 1, count * width do fields[i] = args[at + 1 + i] or resp.fail 'ERR wrong number of arguments' end
  return fields
end

--- Reads the arguments of HGETEX or HSETEX, which come in any order.
---@param call redis.Call
---@param args string[]
---@param is_set boolean
---@return redis.FieldOptions
local function read_options(call, args, is_set)
  local options, no_time, i = {}, is_set and 'keepttl' or 'persist', 3
  while args[i] do
    local word = args[i]:lower()
    if word == 'fields' then
      if options.fields then resp.fail 'ERR FIELDS keyword specified multiple times' end
      options.fields = read_fields(args, i, is_set and 2 or 1)
      i = i + 2 + #options.fields
    elseif UNITS[word] or word == no_time then
      if options.expiry then resp.fail(('ERR Only one of EX, PX, EXAT, PXAT or %s arguments can be specified'):format(no_time:upper())) end
      if UNITS[word] and i == #args then resp.fail 'ERR missing expire time' end
      options.expiry, options.time = word, UNITS[word] and read_time(call, args, i + 1, UNITS[word])
      i = i + (options.time and 2 or 1)
    elseif is_set and (word == 'fnx' or word == 'fxx') then
      if options.condition then resp.fail 'ERR Only one of FXX or FNX arguments can be specified' end
      options.condition, i = word, i + 1
    else
      resp.fail('ERR unknown argument: ' .. args[i]:sub(1, 128))
    end
  end
  assert(options.fields, 'the arity leaves room for more than the options')
  return options
end

--- Returns a reply with the value of each field from args[first] on.
---@param call redis.Call
---@param head? redis.Head
---@param args string[]
---@param first integer
---@param change fun(head: redis.Head, name: string): boolean for a field that exists; returns whether it has changed it
---@return redis.Reply
---@return boolean is_changed
local function get_and(call, head, args, first, change)
  if head then hashes.prefetch(call, head, args, first) end
  local replies, is_changed = {}, false
  for i = first, #args do
    local value = hashes.get(call, head, args[i])
    replies[#replies + 1] = value and resp.bulk(value) or call.resp.null
    if head and value and change(head, elements.name(args[i])) then is_changed = true end
  end
  return resp.array(replies), is_changed
end

command('hgetdel', { arity = -5, flags = 'write fast' }, function(call, args)
  local found = hashes.find(call, args[2])
  local reply, is_changed = get_and(call, found, args, find_fields(args, 3, NOT_POSITIVE), function(head, name)
    return hashes.remove(call, head, name)
  end)
  if found and is_changed then hashes.save(call, found) end
  return reply
end)

command('hgetex', { arity = -5, flags = 'write fast' }, function(call, args)
  local found = hashes.find(call, args[2])
  local options = read_options(call, args, false)
  local deadline = options.time and new_deadline(call, found, options.time)
  local reply, is_changed = get_and(call, found, options.fields, 1, function(head, name)
    local persists = options.expiry == 'persist' and deadlines.get(call, head, name) ~= nil
    if persists then deadlines.set(call, head, name, nil) end
    if deadline then give(call, head, name, deadline) end
    return persists or deadline ~= nil
  end)
  if found and is_changed then save(call, found, deadline) end
  return reply
end)

command('hsetex', { arity = -6, flags = 'write denyoom fast' }, function(call, args)
  local options = read_options(call, args, true)
  local head, fields = hashes.open(call, args[2]), options.fields
  local deadline = options.time and new_deadline(call, head, options.time)
  hashes.prefetch(call, head, fields, 1, 2)
  for i = 1, options.condition and #fields or 0, 2 do
    if hashes.has(call, head, fields[i]) ~= (options.condition == 'fxx') then return resp.ZERO end
  end
  for i = 1, #fields, 2 do
    if not (deadline and deadline.has_passed) then hashes.set(call, head, fields[i], fields[i + 1], options.expiry ~= nil) end
    if deadline then give(call, head, elements.name(fields[i]), deadline) end
  end
  save(call, head, deadline)
  return resp.ONE
end)

return {}
