-- tarantoolnode ID DIRECTORY PORT [PORT_OF_THE_MASTER]: one of three instances of Tarantool, for
-- `bench/run.sh cluster`. ID 1 is the master. Prints `ready` when it accepts requests.
--
-- The master syncs its log before it responds (wal_mode fsync) and replicates asynchronously to two replicas, which is
-- Tarantool's default. This guarantees less than a write to a majority, and costs less.
local id, dir, port, master = tonumber(arg[1]), arg[2], arg[3], arg[4]
require('fio').mktree(dir)
box.cfg {
  listen = '127.0.0.1:' .. port, work_dir = dir, log = dir .. '/log', log_level = 3,
  wal_mode = 'fsync', memtx_memory = 4 * 1024 ^ 3, checkpoint_interval = 0,
  replication = master and { 'guest@127.0.0.1:' .. master } or nil, replication_connect_timeout = 20, read_only = id ~= 1,
}
if id == 1 then
  box.schema.user.grant('guest', 'super', nil, nil, { if_not_exists = true })
  local space = box.schema.space.create('kv')
  space:format { { 'k', 'string' }, { 'v', 'string' } }
  space:create_index('pk', { parts = { 'k' } })
  box.schema.space.create('counters'):create_index('pk', { parts = { 1, 'string' } })
end

-- For bench/procedures.sh: a counter, whose increment can wait until a replica has synced it too. A synchronous space
-- would do that, but in Debian's Tarantool 2.6.0 its writes soon stall. So the replicas report what they have synced.
local fiber = require 'fiber'
local synced, has_grown = 0, fiber.cond()

function report_synced(n)
  synced = math.max(synced, n)
  has_grown:broadcast()
end

function increment(waits)
  local key = waits and 'replicated' or 'local'
  local row = box.space.counters:get(key)
  local n = (row and row[2] or 0) + 1
  box.space.counters:replace { key, n } -- no other call has run since the read
  while waits and synced < n do has_grown:wait() end
  return n
end

if master then
  local connection = require('net.box').connect('127.0.0.1:' .. master)
  box.space.counters:on_replace(function(_, row)
    if row[1] == 'replicated' then box.on_commit(function() report_synced(row[2]) end) end
  end)
  fiber.create(function()
    while true do
      has_grown:wait()
      connection:call('report_synced', { synced }, { is_async = true })
    end
  end)
end
print 'ready'
io.stdout:flush()
