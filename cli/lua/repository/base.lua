-- The backup that the changes of `backup follow` build on. If there is none, or it lacks a namespace, a child process makes one.

local archive = require 'repository.archive'
local catalog = require 'repository.catalog'
local cli = require 'cli'
local posix = require 'posix'
local stamps = require 'repository.stamps'

local base = {}

local CHECK_MS, RETRY_MS, DAY_MS = 600000, 30000, 86400000
local NAMES_BYTES = 120 -- the cluster keeps no more

--- Returns the good backups of the chain, oldest first.
---@param f repository.Follower
---@return repository.Backup[]
local function in_chain(f)
  local backups = {}
  for _, backup in ipairs(f.repo.backups) do
    backups[#backups + 1] = backup.name > f.begun_after and archive.may_follow(f.chain, backup) and backup or nil
  end
  return backups
end

--- Reports the gap between an earlier chain and the first backup of this one. The cluster may have lost its record of that, or a
--- process of release 0.6 has left it. A process that still runs gets time to fill it.
---@param f repository.Follower
---@param first repository.Backup
local function look_behind(f, first)
  local is_too_early = f.report.knows_twin and first.time_ms > f.fetched.ms - CHECK_MS / 2
  if is_too_early or stamps.ms_of(f.chain.start) < f.fetched.ms - DAY_MS then return end
  local file = archive.last_file(f.repo, function(chain) return chain.mark == f.chain.mark and chain.start < f.chain.start end)
  if not file or file.to >= u64(first.stamp) then return end
  if catalog.last(f.repo.backups, function(its) return archive.may_follow(file.chain, its) and u64(its.stamp) <= file.to end) then
    f.report:add_closed_gap(math.min(file.to_ms, first.time_ms), first.time_ms)
  end
end

--- Returns the last backup if the files lead from it to the last upload. Reports the last gap that the files of a day have.
---@param f repository.Follower
---@return repository.Backup?
local function find(f)
  f.repo:refresh()
  local backups = in_chain(f)
  local last = backups[#backups]
  if not last then
    if f.base then f.report:open_gap(f.base.time_ms) end
    return nil
  end
  look_behind(f, backups[1])
  local backup = catalog.last(backups, function(its) return its.time_ms < f.fetched.ms - DAY_MS end) or backups[1]
  while true do
    local reach, beyond = archive.reach(f.repo, f.chain, u64(backup.stamp))
    if not f.uploaded or reach >= f.uploaded.to then return last end
    local from_ms = backup.time_ms + stamps.ms_of(reach) - backup.ms
    if backup == last then
      cli.warn('%s. A backup will close the gap', beyond and archive.describe_hole(reach, beyond) or 'the last files of changes are gone')
      return f.report:open_gap(from_ms)
    end
    local _, index = catalog.last(backups, function(its) return its == backup or u64(its.stamp) <= reach end)
    local has_expired = reach == u64(backup.stamp) -- a backup may outlast its changes
    backup = backups[index + 1] or last
    if backups[index + 1] and not has_expired then f.report:add_closed_gap(from_ms, backup.time_ms) end
  end
end

--- Returns the names of the namespaces that serve, although a backup has left them out because they were being restored.
---@param backup repository.Backup
---@return string?
local function unprotected_by(backup)
  if not backup.lacks then return nil end
  local is_left_out, names = {}, {}
  for _, id in ipairs(backup.lacks) do is_left_out[id] = true end
  for _, ns in ipairs(cli.call 'namespace.list') do
    if ns.restoring and is_left_out[0] then return nil end -- the next backup might not list them either
    names[#names + 1] = (is_left_out[stamps.number_of(ns.id)] or is_left_out[0]) and not ns.restoring and ns.name or nil
  end
  local text = table.concat(names, ', ')
  return names[1] and (#text > NAMES_BYTES and text:sub(1, NAMES_BYTES) .. '...' or text)
end

---@param f repository.Follower
local function start_backup(f)
  local given, login, alert_after_ms = f.given, cli.primitive 'login', f.cluster.last_good.alert_after_ms
  local words = { assert(posix.own_program()), 'backup', 'run', '--endpoint=' .. given.endpoint }
  local passed = {
    key = given.key, certs = login.certs, user = login.user, ['password-file'] = given['password-file'],
    ['alert-after'] = alert_after_ms and ('%.0fms'):format(alert_after_ms),
  }
  for name, value in pairs(passed) do words[#words + 1] = ('--%s=%s'):format(name, value) end
  words[#words + 1] = given['new-cluster'] and '--new-cluster'
  words[#words + 1], words[#words + 2] = '--', given.repository
  f.child = cli.primitive('start_command', { words = words, signals = {}, variables = { 'FLOTILLA_REPOSITORY_TIMEOUT=' .. given.timeout } })
end

--- Reaps all processes that have ended: those that a child has left behind become children too.
---@param f repository.Follower
local function reap(f)
  for pid, code in posix.reap do
    if pid == f.child then
      cli.primitive 'end_command'
      f.child, f.check_at = nil, code == cli.OK and 0 or posix.now() + RETRY_MS
      if code == cli.OK then f.given['new-cluster'] = nil end
    end
  end
end

--- Returns true if the writes are stopped, and the files were not checked since. `backup stop-writes` takes the next reports as proof
--- that the repository has all writes, so they must wait for that check.
---@param f repository.Follower
---@return boolean
function base.is_stop_unchecked(f)
  local stop = f.report.status.writes_stopped
  return stop ~= nil and stop ~= f.checked_stop
end

--- Sees to it that the changes follow a good backup with all namespaces, and sets `f.base`.
---@param f repository.Follower
function base.keep(f)
  reap(f)
  if f.child or not f.chain or f.uploads:are_stuck() then return end
  local report = f.report
  local may_close_gap = report:has_open_gap() and next(f.logs) -- else this may be the chain that has ended at the gap
  if f.base then
    local unprotected = cli.quietly(unprotected_by, f.base)
    local is_outdated = table.remove(in_chain(f)) ~= f.base or unprotected ~= report.unprotected or may_close_gap
    if is_outdated or base.is_stop_unchecked(f) then f.check_at = math.min(f.check_at, f.retry_at) end
  end
  if posix.now() < f.check_at then return end
  f.check_at = posix.now() + RETRY_MS
  f.retry_at = f.check_at
  if base.is_stop_unchecked(f) then f.repo.reached = nil end -- so all folders are listed
  local backup = find(f)
  f.base, report.unprotected = backup, backup and unprotected_by(backup)
  report.stamp, f.checked_stop = backup and report.stamp, report.status.writes_stopped
  if backup and may_close_gap then report:close_gap(backup) end
  if backup and not report.unprotected then
    f.check_at, f.retry_at = posix.now() + CHECK_MS, 0
  elseif not f.is_stopping then
    start_backup(f)
  end
end

return base
