-- flotilla: redis/hash_expiry.lua
-- The commands with which single fields of a hash expire, as in Redis 7.4. deadlines.lua has their rows.
local deadlines = require 'redis.deadlines'
local elements = require 'redis.elements'
local hashes = require 'redis.hashes'
local heads = require 'redis.heads'
local native = require 'redis.native'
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
---@param unit redis.Unit
---@return integer milliseconds since 1970
local function read_time(call, args, unit)
  local number = parse.integer(args[3])
  if number < 0 then resp.fail 'ERR invalid expire time, must be >= 0' end
  local time = number * unit.ms + (unit.is_relative and call.tx.now or 0)
  if time > deadlines.TIME_MAX then resp.fail(("ERR invalid expire time in '%s' command"):format(args[1]:lower())) end
  return time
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
    local time, condition = read_time(call, args, unit), CONDITIONS[args[4]:lower()]
    local first = find_fields(args, condition and 5 or 4, 'ERR Parameter `numFields` should be greater than 0')
    if not select(3, native.limits()) then
      resp.fail 'ERR fields can expire once the upgrade to cluster version 5 is finalized: run `flotilla cluster finalize`'
    end
    local has_passed = time <= math.max(call.tx.now, found and deadlines.seen(found) or 0)
    local earliest, is_changed = found and deadlines.exist(found) and deadlines.first(found) or math.huge, false
    local reply = for_fields(call, found, args, first, function(head, name, old)
      if condition and not condition(old, time) then return NOT_MET end
      is_changed = true
      if has_passed then
        hashes.remove(call, head, name)
        return DELETED
      end
      hashes.spread(call, head)
      deadlines.set(call, head, name, time)
      return CHANGED
    end)
    if not (found and is_changed) then return reply end
    hashes.save(call, found)
    if not has_passed and time < earliest then heads.reclaim_on_time(call, found) end -- an early timer sets itself again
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

return {}
