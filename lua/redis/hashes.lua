-- flotilla: redis/hashes.lua
-- Hashes: a row for each field.
local heads = require 'redis.heads'
local resp = require 'redis.resp'
local command = require('redis.commands').group 'hash'

command('hset', { arity = -4, flags = 'write denyoom fast' }, function(call, args)
  if #args % 2 == 1 then resp.fail(resp.wrong_arity(args[1])) end
  local tx, head = call.tx, heads.open(call, args[2], 'hash')
  local before = head.count
  for i = 3, #args, 2 do
    local row = head.prefix .. args[i]
    if not tx:get(row) then head.count = head.count + 1 end
    tx:put(row, args[i + 1])
  end
  heads.save(call, head)
  return resp.integer(head.count - before)
end)

return {}
