-- flotilla: lib/verbs/switchover.lua
--
-- The verbs of a planned switchover to a standby cluster. cli/lua/switchover.lua has their commands.

local ask_stores = require 'lib.ask_stores'

local NOT_PROMOTED = 'confirms that no standby of this cluster was promoted'

---@param host kv.Host
---@return table
local function read_barrier(_, host)
  local answers, missing = ask_stores(host, 'store.barrier')
  return { stores = answers, missing = missing, stop = host.call('writes.stopped').stop }
end

---@param arguments { not_promoted: boolean?, stop: any }
---@param host kv.Host
---@return table
local function resume_writes(arguments, host)
  if not arguments.not_promoted then
    error('INVALID_ARGUMENT: if a standby was promoted, both clusters would take writes: confirm with not_promoted=true that none was', 0)
  end
  local stop = arguments.stop or host.call('writes.stopped').stop
  if u64(stop) ~= u64(0) then host.call('writes.resume', { stop = stop }) end
  return { was_stopped = u64(stop) ~= u64(0) }
end

---@type kv.Verb[]
return {
  {
    name = 'backup.stop_writes', request = 'writes.stop', doc = 'Stops the writes of the cluster, without waiting for its stores.',
    command = {
      summary = 'stop all writes for a switchover, and wait until the repository has the last one',
      detail = [[
Reads go on. Writers get FAILED_PRECONDITION, timers do not run, and keys do not expire. Namespaces, apps and users cannot be
changed. The stop survives restarts, and lasts until `flotilla backup resume-writes --not-promoted`.
The command waits until every store has stopped and has sent its pending eventual writes, and until `flotilla backup follow` has
saved them all. It then prints the `time` for `flotilla restore --promote --stopped-at`. Otherwise it exits with 1, and names the
store or repository. Writes stay stopped then, and after Ctrl-C too. The command is safe to repeat.
]],
      options = {
        { name = 'repository', argument = 'NAME', doc = 'wait only for this one, as `flotilla backup status` names it (default: all)' },
        { name = 'wait', argument = 'DURATION', doc = 'exit with 1 after this time (default: 2m)' },
      },
      examples = { 'flotilla backup stop-writes', 'flotilla backup stop-writes --repository s3://backups/shop --wait 10m' },
      run = function(_, given) return require('switchover').stop(given) end,
    },
  },
  {
    name = 'backup.resume_writes', request = 'writes.resume', doc = 'Undoes a stop of writes.', run = resume_writes,
    args = {
      { name = 'not_promoted', type = 'boolean', doc = NOT_PROMOTED },
      { name = 'stop', type = 'u64', doc = 'ends only the stop with this stamp, as backup.stop_writes returns it (default: any)' },
    },
    example = 'backup.resume_writes not_promoted=true',
    command = {
      summary = 'undo `backup stop-writes`, if no standby was promoted', formats = false,
      detail = [[
If a standby was promoted, both clusters would take writes, and their data could never be merged. This cluster cannot know that,
so the command asks, or needs --not-promoted. Timers, expiry and ends of leases that have become due happen at once.
]],
      options = { { name = 'not-promoted', doc = NOT_PROMOTED } },
      examples = { 'flotilla backup resume-writes --not-promoted' },
      run = function(_, given) return require('switchover').resume(given) end,
    },
  },
  {
    name = 'backup.read_barrier', request = 'store.barrier', run = read_barrier, command = false,
    doc = 'The stop of writes, and what each store has done about it, for `backup stop-writes`.',
  },
}
