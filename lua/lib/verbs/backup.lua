-- flotilla: lib/verbs/backup.lua
--
-- What the cluster knows of its last good backup, and of the changes since.

local MS_MAX = 253402300799999 -- the end of the year 9999
local STAMPS_PER_MS = 65536

local progress = {
  { name = 'time_ms', type = 'integer', required = true, min = 0, max = MS_MAX, doc = 'the last moment, since 1970; 0: none' },
  { name = 'alert_after_ms', type = 'integer', min = 0, max = MS_MAX, doc = 'the delay at which that is too old' },
  { name = 'repository', type = 'string', doc = 'where the changes are' },
  { name = 'problem', type = 'string', doc = 'why they do not advance' },
  { name = 'owner', type = 'string', doc = 'a new name for the record' },
  { name = 'replaces', type = 'string', doc = 'with owner: nothing is done unless that is its present name' },
  { name = 'state', type = 'string', doc = 'for the next owner' },
  { name = 'id', type = 'string', doc = 'of the repository, which then has a record of its own, with the next five fields' },
  { name = 'keep_after', type = 'u64', doc = 'the stores keep the changes above this timestamp' },
  { name = 'stamp', type = 'u64', doc = 'the repository can be restored up to this timestamp' },
  { name = 'gap_from_ms', type = 'integer', min = 0, max = MS_MAX, doc = 'the beginning of its last gap' },
  { name = 'gap_to_ms', type = 'integer', min = 0, max = MS_MAX, doc = 'the end of that gap; 0: it is open' },
  { name = 'unprotected', type = 'string', doc = 'the namespaces that its last backup lacks' },
  { name = 'not_promotable', type = 'string', doc = 'why this standby cannot be promoted' },
}

--- A rollback restarts all stores. So if one has run since a backup began, the cluster still has the rows of that.
---@param backup { id: string, stamp: any, age_ms: number? }
---@param host kv.Host
---@return { is_recorded: boolean }
local function record_receipt(backup, host)
  local function number(n) return tonumber(tostring(n)) or 0 end
  for _, store in ipairs((require 'lib.ask_stores'(host, 'store.top'))) do
    local age_ms = math.max((number(store.stamp) - number(backup.stamp)) / STAMPS_PER_MS, backup.age_ms or 0)
    if number(store.uptime_ms) >= age_ms then
      if backup.id then host.call('backup.receipt', { id = backup.id, stamp = backup.stamp }) end
      return { is_recorded = true }
    end
  end
  return { is_recorded = false }
end

--- Returns true if this node's lua_dir may not have the hard rules that are in force. Those of the PD leader are about to be.
---@param status table
---@param host kv.Host
---@return boolean
local function lacks_rules(status, host)
  local own = tostring(host.call('status', { with_rules = true }).rules_digest or 0)
  return status.awaits_consent or own == '0' or own ~= tostring(status.digest_in_force) and own ~= tostring(status.digest_of_leader)
end

--- Returns the policy that a restore must push, the options of Redis, and in `pauses` the `still_ms` of paused namespaces by id.
---@param host kv.Host
---@return table
local function read_policy(_, host)
  local revision, status = host.call('policy.revision'), host.call('backup.status', { with_cluster = true, with_rules = true })
  if revision.is_automatic and status.retains_rules ~= false then
    local failed = host.call('policy.revision', { revision = revision.revision - 1 })
    revision.files = revision.files or failed.files and host.call('policy.export')
    require('lib.revisions').take_rules(revision, failed)
  end
  local placing = status.placing_rules or {}
  revision.lacking_rules = placing[1] and not revision.files and lacks_rules(status, host) and placing or nil
  revision.event_classes = status.event_classes ~= '' and status.event_classes or nil
  for _, ns in ipairs(status.namespaces or {}) do
    if ns.still_ms then
      revision.pauses = revision.pauses or {}
      revision.pauses[tostring(ns.id)] = ns.still_ms
    end
  end
  return revision
end

---@type kv.Verb[]
return {
  {
    name = 'backup.status', doc = 'The last good backup in a repository.',
    command = {
      summary = 'show the last good backup that the cluster knows of', is_check = true,
      detail = [[
`flotilla backup run` reports each backup that it has verified. All files that it needs were read since the time `checked`.
Exits with 1 if there is none, if it is too old, or if it has a `problem`.
`repositories` shows how far `flotilla backup follow` has got in each repository, or on a standby `flotilla restore --follow`.
The fields `changes_...` repeat the one that is furthest behind. The command also exits with 1 if a repository is too far behind,
has an open gap (`gap_from` without `gap_to`) or lacks a namespace (`unprotected`), and if a standby is `not_promotable`.
A closed gap is shown for a day.
`stores_near_limit` lists the stores whose waiting changes take more than half of their limit. The command exits with 1 if one of
them has dropped changes since it started.
]],
    },
  },
  {
    name = 'backup.retire', doc = 'Forgets a repository of continuous backup.',
    args = { { name = 'repository', type = 'string', required = true, doc = 'its name or id, as backup.status shows it' } },
    command = {
      summary = 'stop keeping changes for a repository, and end its alerts', arguments = 'REPOSITORY',
      detail = [[
Stop its `flotilla backup follow` first, or that registers it again. The files in the repository stay, and can be restored.
If you continue it later, it begins with a gap. `flotilla backup status` shows the last good backup even if it is in this
repository, until `flotilla backup run` makes one in another.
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
    name = 'backup.read_policy', request = 'policy.revision', run = read_policy, command = false,
    doc = 'The revision in force, with the hard rules that an automatic rollback has retained, or the names of lacking ones; for backups.',
  },
  {
    name = 'backup.read_bounds', request = 'backup.status', command = false,
    doc = "The keys of a namespace at which other hard rules begin, as `bounds` in hex; for a standby's journal.",
    args = { { name = 'bounds_in', type = 'integer', required = true, min = 1, max = 2 ^ 32 - 1, doc = 'the id of the namespace' } },
  },
  {
    name = 'backup.restore_event_classes', request = 'redis.notify', command = false,
    doc = "Sets Redis's notify-keyspace-events, unless the cluster has a value; for restores.",
    args = { { name = 'classes', type = 'string', required = true, doc = 'as backup.read_policy has returned them' } },
    run = function(arguments, host)
      local own = host.call('backup.status', { with_cluster = true }).event_classes
      if (own or '') == '' then host.call('redis.notify', arguments) end
      return { classes = (own or '') == '' and arguments.classes or own }
    end,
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
    name = 'backup.record_receipt', request = 'backup.receipt', run = record_receipt, command = false,
    doc = 'Notes the timestamp of a new backup, so that a rollback behind it is noticed.',
    args = {
      { name = 'id', type = 'string', doc = 'of the repository; without it, the answer only says whether it would be noted' },
      { name = 'stamp', type = 'u64', required = true, doc = 'of the backup' },
      { name = 'age_ms', type = 'integer', min = 0, max = MS_MAX, doc = 'of the backup, in case the timestamps are in the future' },
    },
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
