-- What a run asks its cluster, and tells it (lua/lib/verbs/backup.lua).

local catalog = require 'repository.catalog'
local cli = require 'cli'
local history = require 'repository.history'
local native = require 'repository.native'

---@class repository.Cluster
---@field cluster string         its id
---@field marks string[]         they tell foundings apart
---@field offset_ms number       its wall clock, minus that of this machine, or a little more
---@field last_good table        the record of the last good backup, as `backup status` shows it
local cluster = {}

local MARKS_MAX = 64 -- in a manifest

---@return repository.Cluster
function cluster.ask()
  local status = cli.call 'status'
  local asked_ms = native.describe_process().now_ms
  local known = cli.call 'backup.read_last_good'
  if known.is_standby then cli.fail(cli.NO, 'this cluster is a standby: its data is in the repository already') end
  return setmetatable({
    cluster = status.cluster_id, marks = known.marks, offset_ms = known.now_ms - asked_ms, last_good = known,
  }, { __index = cluster })
end

--- Returns true if the last known backup is of another cluster. If it has no marks, only this shows a new founding: the
--- cluster that has made a backup remembers one.
---@param backups repository.Backup[]
---@return boolean
function cluster:is_stranger_to(backups)
  local own = self.last_good.name
  local last = catalog.last(backups, function(backup) return backup.data or backup.name == own end)
    or catalog.last(backups, function(backup) return backup.has_manifest end)
  if not last or catalog.are_strangers(last, self) then return last ~= nil end
  return not last.marks and not own
end

--- Says why a stranger may not write to the repository, and what to do.
---@param repo repository.Contents
---@return string
function cluster:describe_refusal(repo)
  local _, replaced = history.replacement(repo.backups, self)
  return replaced and replaced .. '. Give this one a repository of its own, or take it back with `flotilla backup run --new-cluster`'
    or ('the last backup in %s is of another cluster, or this one was founded again. Restore it first, and then give '
      .. '--new-cluster once. Two clusters need two repositories'):format(repo.place.name)
end

---@return string[]
function cluster:marks_to_save() return { unpack(self.marks, 1, math.min(#self.marks, MARKS_MAX)) } end

--- Returns the moment of a backup by the cluster's wall clock. That is its stamp, unless a wrong clock has pushed the stamps
--- into the future.
---@param stamp_ms number
---@param own_ms number  just after the moment, by the clock of this machine
---@return number
function cluster:moment(stamp_ms, own_ms)
  local wall_ms = own_ms + self.offset_ms
  return stamp_ms > wall_ms + 1000 and wall_ms or stamp_ms
end

---@param repository string
---@param backup repository.Backup
---@param alert_after_ms number
---@param incomplete string?  why it is; the alert then fires
function cluster.report_good(repository, backup, alert_after_ms, incomplete)
  local record = { time_ms = math.floor(backup.time_ms), alert_after_ms = alert_after_ms, repository = repository, name = backup.name }
  record.checked_ms = math.max(math.floor(backup.time_ms - (backup.clocks[2] - backup.scrub.checked_ms)), 0)
  record.problem = incomplete
  if cli.attempt(function() cli.call('backup.record_last_good', record) end) ~= cli.OK then
    cli.warn 'the backup is good, but the cluster has not recorded it for its alert'
  end
end

--- Tells the cluster if the backup that it calls good is not. The run may fail before it has a better one.
---@param repo repository.Contents
function cluster:report_problem(repo)
  local known = self.last_good
  if known.repository ~= repo.place.name or known.problem then return end
  local backup = catalog.last(repo.backups, function(backup) return backup.name == known.name end)
  known.problem = (backup or { problem = 'it is gone' }).problem
  if known.problem then
    cli.ask('backup.record_last_good', {
      time_ms = native.parse_time(known.time), alert_after_ms = known.alert_after_ms, repository = known.repository, name = known.name,
      problem = known.problem,
    })
  end
end

return cluster
