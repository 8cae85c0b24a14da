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
end
print 'ready'
io.stdout:flush()
