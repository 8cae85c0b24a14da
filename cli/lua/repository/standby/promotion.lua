-- flotilla restore --promote: ends the restore of a standby. That cannot be undone, so any doubt stops it before it begins.

local catalog = require 'repository.catalog'
local changes = require 'repository.standby.changes'
local cli = require 'cli'
local contents = require 'repository.contents'
local history = require 'repository.history'
local home = require 'repository.standby.home'
local native = require 'repository.native'
local options = require 'repository.options'
local progress = require 'repository.progress'
local protection = require 'repository.standby.protection'
local reload = require 'repository.standby.reload'
local replica = require 'repository.standby.replica'
local room = require 'repository.standby.room'
local saved_users = require 'restore.users'
local settings = require 'repository.settings'
local stamps = require 'repository.stamps'
local token = require 'repository.standby.token'
local update = require 'repository.standby.update'
local users = require 'repository.standby.users'
local writers = require 'repository.standby.writers'

local function now_ms() return native.describe_process().now_ms end

---@param state repository.StandbyState
---@param stop_ms number?  of --stopped-at
---@return boolean
local function has_reached(state, stop_ms) return stop_ms ~= nil and u64(state.done) >= stamps.of_ms(stop_ms) end

--- Returns true if the standby has reached the stop, and no later file has had rows. A stopped cluster may still remove tombstones
--- and locks, so such rows do not prove that its writes were resumed.
---@param state repository.StandbyState
---@param stop_ms number?
---@return boolean
local function ends_at(state, stop_ms) return has_reached(state, stop_ms) and u64(state.changed or 0) < stamps.of_ms(assert(stop_ms)) end

--- Returns a time by which the first cluster had resumed its writes after the stop; nil: no change file shows that.
---@param s repository.Standby
---@param stop_ms number?
---@return number? ms
local function resumed_ms(s, stop_ms)
  local stamp = u64(s.replica.settings['pauses:last'] or 0)
  return stop_ms and stamp >= stamps.of_ms(stop_ms) and stamps.ms_of(stamp) or nil
end

--- Refuses what can be seen before the standby is taken over, so that its `restore --follow` goes on after a refusal.
---@param s repository.Standby
---@param state repository.StandbyState
---@param stop_ms number?
local function check_early(s, state, stop_ms)
  local all, latest = home.read()
  if state.protected ~= state.done then latest.users = all.users or '' end
  if latest.users == '' then latest.users = '[]' end -- the rest of the load may bring them
  protection.refuse_early(s, state, latest, replica.new(s.token, state.generation, all).targets)
  if not s.repo or not state.done or ends_at(state, stop_ms) then return end
  local activity = writers.watch(s.repo, state, all, stop_ms)
  if activity == 'writing' then
    cli.fail(s.given.force and cli.OK or cli.NO, 'the first cluster is still adding changes of its clients, which this one would lack%s',
      s.given.force and '' or '. Run `flotilla backup stop-writes` there, or stop the programs that use it. To have two clusters '
        .. 'that take writes, as in a drill, give --force')
  elseif stop_ms then
    return -- the promotion proves that it has every write up to the stop
  elseif activity then
    cli.warn 'the first cluster is still adding changes, though none is known to be of a client: see that no program uses it'
  elseif now_ms() - state.done_ms < (state.next_ms or 0) then
    cli.warn 'the first cluster was idle, and may still run: see that no program uses it'
  end
end

--- Takes what the repository has beyond the standby.
---@param s repository.Standby
---@return string? gap  that no backup closes
local function take_the_rest(s)
  local state = s.token.state
  local gap = state.phase == 'following' and update.catch_up(s, true) or nil
  if token.obstacle_of(state) then
    update.run(s)
    gap = update.catch_up(s, true)
  end
  if not changes.last_backup(s.repo, state) then
    cli.fail(cli.NO, '%s has no good backup of the first cluster: name the right repository, or give --as-is', s.repo.place.name)
  end
  if gap then cli.warn('%s', gap) end
  s.repo:refresh()
  local needed, later = update.needed_backup(s, gap), update.later_backup(s)
  if needed then
    cli.fail(cli.NO, 'the standby is at %s, but the backup of %s has more. Let `flotilla restore --follow` load that first, or '
      .. 'give --as-is to do without it', native.print_time(state.done_ms), native.print_time(needed.time_ms))
  elseif later then -- --follow would go on waiting for the changes
    cli.warn('the changes end at %s, and a backup has more. To do without it, press Ctrl-C and give --as-is',
      native.print_time(state.done_ms))
    reload.run(s, later)
    gap = update.catch_up(s, true)
  end
  return gap
end

--- Refuses to promote the standby of a cluster that another one has replaced, or may have.
---@param repo repository.Contents
---@param state repository.StandbyState
local function check_not_replaced(repo, state)
  local last = catalog.last(repo.backups, function(backup) return backup.has_manifest end)
  if last and repo.unread[last.name] then
    cli.fail(native.FAILED, '%s may be of another cluster, and %s. Run this again, or give --as-is', last.name, last.problem)
  end
  local _, replaced = history.replacement(repo.backups, state)
  if not replaced then return end
  cli.fail(cli.NO, '%s, and this standby has none of its writes. Restore the repository into an empty cluster, or give --cluster %s '
    .. 'to promote the old data', replaced, assert(history.last_of(repo.backups, state)).marks[1])
end

--- Fails unless the standby has all that the operator expects.
---@param s repository.Standby
---@param given repository.Given
---@param stop_ms number?
---@param gap string?
local function check_complete(s, given, stop_ms, gap)
  local state, missing = s.token.state, s.replica:missing()
  local absent, resumed = missing or settings.lacking(s.replica.settings), resumed_ms(s, stop_ms)
  if token.obstacle_of(state) then
    cli.fail(native.FAILED, 'the standby has no whole moment, and needs %s from the repository: leave out --as-is',
      state.phase == 'loading' and 'a backup' or 'the rest')
  elseif stop_ms and not has_reached(state, stop_ms) then
    local advice = given['as-is'] and 'Leave out --as-is to take the rest from the repository'
      or gap and 'Close the gap with `flotilla backup run` in the first cluster and run this again'
      or 'Let `flotilla backup stop-writes` succeed and run this again'
    cli.fail(cli.NO, 'the standby is at %s, and the writes were stopped at %s. %s, or leave out --stopped-at to do without the last writes',
      native.print_time(state.done_ms), native.print_time(stop_ms), advice)
  elseif resumed then
    cli.fail(cli.NO, 'the first cluster has resumed its writes after that stop, by %s. Run `flotilla backup stop-writes` there again '
      .. 'and give its new time, or leave out --stopped-at to do without the last writes', native.print_time(resumed))
  elseif stop_ms and absent then
    cli.fail(cli.NO, 'the standby lacks the namespace "%s". Let `flotilla restore --follow` load a backup that has it, or leave out '
      .. '--stopped-at to do without it', absent)
  elseif absent and not missing and not given['as-is'] then
    cli.fail(cli.NO, 'the standby lacks "%s", which was being restored during its backup. Let `flotilla restore --follow` load a later '
      .. 'backup, or give --as-is to do without it', absent)
  elseif missing then
    cli.fail(given['as-is'] and cli.OK or cli.NO, '"%s" was dropped in the standby%s', missing,
      given['as-is'] and '' or '. Let `flotilla restore --follow` load it again, or give --as-is to do without it')
  end
  if stop_ms then cli.warn 'the standby has every write up to the stop' end
  if stop_ms and not ends_at(state, stop_ms) then
    cli.warn 'rows have changed after that time too. If the first cluster has resumed its writes, this one may lack the last ones'
  end
  if stop_ms and u64(state.stamp or 0) >= stamps.of_ms(stop_ms) then
    cli.warn 'the standby has loaded a backup from after that time, which does not show whether the writes were resumed before it'
  end
end

--- Completes the last point in time, and gives the namespaces their names.
---@param s repository.Standby
---@param given repository.Given
---@param state repository.StandbyState?
local function end_restore(s, given, state)
  local stop = given['stopped-at']
  if stop and (stop == 'now' or stop:find '^%-' or options.is_date(stop)) then
    cli.usage('--stopped-at must be the time that `flotilla backup stop-writes` has printed, not "%s"', stop)
  end
  local stop_ms = stop and options.at(stop, 'stopped-at')
  if not given['as-is'] and not (state and state.phase == 'promoting') then
    cli.warn('looking for the last changes in %s; if that is lost or hangs, give --as-is', given.repository)
    s.repo = contents.open_to_read(given)
    if state then check_not_replaced(s.repo, state) end
  elseif state and state.replaced then
    cli.warn('%s, and this standby has none of its writes', state.replaced)
  end
  if state and state.phase ~= 'promoting' then check_early(s, state, stop_ms) end
  update.open(s, true)
  state = s.token.state
  if state.phase ~= 'promoting' then
    protection.resume(s)
    local gap = s.repo and take_the_rest(s)
    if s.repo then check_not_replaced(s.repo, state) end
    check_complete(s, given, stop_ms, gap)
    local obstacle = users.find_obstacle(s, state, s.home.latest.users)
    if obstacle then cli.fail(cli.NO, '%s', obstacle) end
    s.token:commit { phase = 'promoting' }
  end
  protection.finish(s)
  local count, lacking = s.replica:give_names(), settings.lacking(s.replica.settings)
  if lacking then cli.warn('"%s" is left out: it was being restored during the backup', lacking) end
  settings.warn_of_doubts(s.replica.settings)
  cli.warn('promoted at the moment %s, which is %.0f s old; %d namespace%s', native.print_time(state.done_ms),
    math.max(now_ms() - state.done_ms, 0) / 1000, count, count == 1 and '' or 's')
end

--- Release 0.7 has imported the users last, and has kept the home if that failed.
local function import_left_users()
  local saved = cli.find_namespace(home.NAME) and saved_users.parse(home.read().users or '') or {}
  if saved[1] and not cli.call('user.list')[1] then saved_users.import({ users = saved }, {}) end
end

---@param s repository.Standby
---@param given repository.Given
---@param status table  of progress.read()
return function(s, given, status)
  local state = token.state_of(status)
  if not status.is_standby and not state then cli.fail(cli.NO, 'this cluster is no standby, or was promoted already: check --endpoint') end
  local ok, failure = true, nil
  if status.is_standby then ok, failure = pcall(end_restore, s, given, state) end
  if failure == token.TAKEN_OVER then
    cli.fail(cli.NO, 'another `flotilla restore` has taken over the standby: stop it, and run this again')
  elseif not ok then
    if room.problem_of(failure) then cli.warn('there is no room for the rest: %s. Make room, or give --as-is', room.problem_of(failure)) end
    if protection.refusal_of(failure) then cli.warn('%s', protection.refusal_of(failure)) end
    if s.token.state then
      cli.warn('the promotion has not ended, and nothing follows the changes: run this again%s',
        s.token.state.phase == 'promoting' and '' or ', or start --follow')
    end
    error(failure, 0)
  end
  if state and not status.is_standby and not state.protected and not given['without-users'] then import_left_users() end
  home.finish()
  status = progress.read() -- a process that was suspended must not erase the record of a later `backup follow`
  if token.state_of(status) then cli.call('backup.record_changes', { time_ms = 0, owner = s.token.id, replaces = status.owner }) end
  cli.warn 'the cluster serves. Its backups need a repository of their own, or --new-cluster'
end
