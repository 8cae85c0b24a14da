-- flotilla: redis/keys.lua
-- Commands for keys of any type.
local heads = require 'redis.heads'
local resp = require 'redis.resp'
local command = require('redis.commands').group 'generic'

command('del', { arity = -2, flags = 'write', keys = { 1, -1, 1 } }, function(call, args)
  local deleted = 0
  for i = 2, #args do
    local head = heads.find(call, args[i])
    if head then
      heads.delete(call, head)
      deleted = deleted + 1
    end
  end
  return resp.integer(deleted)
end)

return {}
