-- flotilla: redis/expiry.lua
-- When keys expire. A plain string uses the expiry of its row. Any other key has the time in its head, which hides the
-- key from then on, and its generation's timer removes the rows.
local heads = require 'redis.heads'
local parse = require 'redis.parse'
local resp = require 'redis.resp'
local texts = require 'redis.texts'
local command = require('redis.commands').group 'generic'

local expiry = {}

---@class redis.Unit
---@field ms integer
---@field is_relative boolean

---@type table<string, redis.Unit> by the options of SET
expiry.UNITS = {
  ex = { ms = 1000, is_relative = true },
  px = { ms = 1, is_relative = true },
  exat = { ms = 1000, is_relative = false },
  pxat = { ms = 1, is_relative = false },
}

--- Returns the time that an argument means, in milliseconds since 1970: at least 1, because 0 stands for never, and at
--- most 2^53, which is 280,000 years away.
---@param call redis.Call
---@param name string of the command
---@param text string
---@param unit redis.Unit
---@param min? integer the least valid number
---@return integer
function expiry.time(call, name, text, unit, min)
  local number = parse.integer(text)
  local ms = number * unit.ms + (unit.is_relative and call.tx.now or 0)
  local overflows = unit.ms > 1 and math.abs(number * unit.ms) >= 2 ^ 63 or unit.is_relative and ms >= 2 ^ 63
  if overflows or min and number < min then resp.fail(("ERR invalid expire time in '%s' command"):format(name:lower())) end
  return math.max(1, math.min(ms, 2 ^ 53))
end

--- Changes the expiry of a key that exists. A time that has passed deletes it.
---@param call redis.Call
---@param key string
---@param head redis.Head
---@param expires integer 0: never
function expiry.set(call, key, head, expires)
  local now, before = call.tx.now, head.expires
  if expires ~= 0 and expires <= now then return heads.delete(call, head) end
  if head.value then return texts.put(call, key, head, head.value, expires) end
  head.expires = expires
  heads.save(call, head)
  -- A timer that comes too early sets itself again. So a session that is extended all the time writes only its head.
  if expires == 0 or before ~= 0 and expires >= before then return end
  local may_be_sweeping = heads.garbage[head.type] and call.tx:cancel(head.prefix) -- trimmed rows must not wait
  if may_be_sweeping then return heads.reclaim_in(call, head, 0) end
  heads.reclaim_on_time(call, head)
end

---@param args string[]
---@return table<string, boolean>
local function read_conditions(args)
  local only = {}
  for i = 4, #args do
    local word = args[i]:lower()
    if word ~= 'nx' and word ~= 'xx' and word ~= 'gt' and word ~= 'lt' then resp.fail('ERR Unsupported option ' .. args[i]) end
    only[word] = true
  end
  if only.nx and (only.xx or only.gt or only.lt) then
    resp.fail 'ERR NX and XX, GT or LT options at the same time are not compatible'
  end
  if only.gt and only.lt then resp.fail 'ERR GT and LT options at the same time are not compatible' end
  return only
end

---@param unit redis.Unit
---@return redis.Run
local function expire(unit)
  return function(call, args)
    local only = read_conditions(args)
    local expires = expiry.time(call, args[1], args[3], unit)
    local head = heads.find(call, args[2])
    if not head then return resp.ZERO end
    if args[4] then
      local old = heads.expiry(call, head)
      if old == 0 and (only.xx or only.gt) then return resp.ZERO end
      if old ~= 0 and (only.nx or only.gt and expires <= old or only.lt and expires >= old) then return resp.ZERO end
    end
    expiry.set(call, args[2], head, expires)
    return resp.ONE
  end
end

command('expire', { arity = -3, flags = 'write fast' }, expire(expiry.UNITS.ex))
command('pexpire', { arity = -3, flags = 'write fast' }, expire(expiry.UNITS.px))
command('expireat', { arity = -3, flags = 'write fast' }, expire(expiry.UNITS.exat))
command('pexpireat', { arity = -3, flags = 'write fast' }, expire(expiry.UNITS.pxat))

command('persist', { arity = 2, flags = 'write fast' }, function(call, args)
  local head = heads.find(call, args[2])
  if not head or heads.expiry(call, head) == 0 then return resp.ZERO end
  expiry.set(call, args[2], head, 0)
  return resp.ONE
end)

---@param unit redis.Unit
---@return redis.Run
local function tell(unit)
  return function(call, args)
    local head = heads.find(call, args[2])
    local expires = heads.expiry(call, head)
    if expires == 0 then return resp.integer(head and -1 or -2) end
    local ms = unit.is_relative and math.max(expires - call.tx.now, 0) or expires
    return resp.integer(unit.ms == 1 and ms or math.floor((ms + 500) / 1000))
  end
end

command('ttl', { arity = 2, flags = 'readonly fast' }, tell(expiry.UNITS.ex))
command('pttl', { arity = 2, flags = 'readonly fast' }, tell(expiry.UNITS.px))
command('expiretime', { arity = 2, flags = 'readonly fast' }, tell(expiry.UNITS.exat))
command('pexpiretime', { arity = 2, flags = 'readonly fast' }, tell(expiry.UNITS.pxat))

return expiry
