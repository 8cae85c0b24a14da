-- flotilla: redis/unsupported.lua
-- Commands of Redis that Flotilla does not have. They say so, and what to use instead.
local commands = require 'redis.commands'
local resp = require 'redis.resp'
local command = commands.group 'unsupported'

local ADMIN = 'readonly admin noscript'

local MISSING = {
  { 'pfdebug pfselftest', "it is for testing Redis's own code; GET returns the bytes of a HyperLogLog", ADMIN },
  { 'dump restore restore-asking migrate', 'use `flotilla redis import` or `flotilla backup`' },
  { 'move swapdb', 'each database is a namespace, and a command uses only one' },
  { 'module', 'Flotilla has no modules; push an app, and call its procedures with FCALL', ADMIN },
  { 'cluster asking', 'every node answers for every key; connect as to a single server', ADMIN },
  { 'replicaof slaveof sync psync replconf failover', 'Flotilla replicates by itself', ADMIN },
  { 'save bgsave bgrewriteaof lastsave', 'every write is on disk when it is answered; `flotilla backup create` makes a copy', ADMIN },
  { 'shutdown', 'send SIGTERM to the node', ADMIN },
}

for _, missing in ipairs(MISSING) do
  for name in missing[1]:gmatch '%S+' do
    local reply = resp.error(('ERR %s is not supported: %s'):format(name:upper(), missing[2]))
    command(name, { arity = -1, flags = missing[3] or 'readonly', keys = {} }, function() return reply end)
  end
end

return {}
