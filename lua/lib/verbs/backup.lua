-- flotilla: lib/verbs/backup.lua
--
-- What the cluster knows of its last good backup, and of the changes since.

local MS_MAX = 253402300799999 -- the end of the year 9999

local progress = {
  { name = 'time_ms', type = 'integer', required = true, min = 0, max = MS_MAX, doc = 'the last moment, since 1970; 0: none' },
  { name = 'alert_after_ms', type = 'integer', min = 0, max = MS_MAX, doc = 'the delay at which that is too old' },
  { name = 'repository', type = 'string', doc = 'where the changes are' },
  { name = 'problem', type = 'string', doc = 'why they do not advance' },
  { name = 'owner', type = 'string', doc = 'a new name for the record' },
  { name = 'replaces', type = 'string', doc = 'with owner: nothing is done unless that is its present name' },
  { name = 'state', type = 'string', doc = 'for the next owner' },
}

---@type kv.Verb[]
return {
  {
    name = 'backup.status', doc = 'The last good backup in a repository.',
    command = {
      summary = 'show the last good backup that the cluster knows of', is_check = true,
      detail = [[
`flotilla backup run` reports each backup that it has verified. All files that it needs were read since the time `checked`.
Exits with 1 if there is none, if it is too old, or if it has a `problem`.
`changes_time` is how far `flotilla backup follow` has got, or on a standby `flotilla restore --follow`. The command also exits
with 1 if that is too far behind.
]],
    },
  },
  -- These run on the shipped scripts, so they would hide a user's verbs with likelier names.
  {
    name = 'backup.read_last_good', request = 'backup.status', command = false,
    doc = 'The shipped backup.status, with the marks and the clock of the cluster, for `backup run`.',
    run = function(_, host) return host.call('backup.status', { with_cluster = true }) end,
  },
  {
    name = 'backup.record_last_good', request = 'backup.record', command = false,
    doc = 'Replaces what the cluster knows of its last good backup.',
    args = {
      { name = 'time_ms', type = 'integer', required = true, min = 0, max = MS_MAX, doc = 'its moment, since 1970; 0: there is none' },
      { name = 'alert_after_ms', type = 'integer', min = 0, max = MS_MAX, doc = 'the age at which it is too old' },
      { name = 'repository', type = 'string', doc = 'where it is' },
      { name = 'name', type = 'string', doc = 'its name there' },
      { name = 'checked_ms', type = 'integer', min = 0, max = MS_MAX, doc = 'all files that it needs were read since then' },
      { name = 'problem', type = 'string', doc = 'why it is no longer good' },
    },
  },
  {
    name = 'backup.record_changes', request = 'backup.progress', command = false,
    doc = 'Replaces what the cluster knows of how far its changes have got.',
    args = progress,
  },
  {
    name = 'backup.record_standby', request = 'standby.progress', command = false,
    doc = 'Replaces what a standby knows of how far it has got.',
    args = progress,
  },
  {
    name = 'backup.set_standby', request = 'backup.standby', command = false,
    doc = 'Makes the cluster refuse its clients, or ends that; for `restore --follow` and `--promote`.',
    args = {
      { name = 'is_standby', type = 'boolean', required = true, doc = 'true: it refuses them' },
      { name = 'home', type = 'integer', min = 0, max = 2 ^ 32 - 1, doc = 'with true: the id of a namespace that must exist' },
    },
  },
}
