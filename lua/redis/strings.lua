-- flotilla: redis/strings.lua
-- Strings.
local heads = require 'redis.heads'
local resp = require 'redis.resp'
local command = require('redis.commands').group 'string'

command('get', { arity = 2, flags = 'readonly fast' }, function(call, args)
  local head = heads.find(call, args[2], 'string')
  return head and resp.bulk(head.value or head.extra) or call.resp.null
end)

command('set', { arity = 3, flags = 'write denyoom' }, function(call, args)
  local old = heads.find(call, args[2])
  if old then heads.discard(call, old) end
  if args[3]:byte() == heads.MARK then
    local head = heads.new(call, args[2], 'string')
    head.extra = args[3]
    heads.save(call, head)
  else
    call.tx:put(heads.row(args[2]), args[3])
  end
  return resp.OK
end)

return {}
