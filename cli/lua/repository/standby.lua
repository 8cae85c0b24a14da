-- flotilla restore --follow and --promote: a restore that does not end until it is told to.
--
--   loading -----> following ---------------------------------> promoting
--     ^              | record `begun`, write the files, record `done`
--     '--------------' the next file is missing or damaged, and a later backup has what follows
--
-- The state is in the standby itself (progress.lua). Its rows are those of one moment only while `done` is `begun`. Writing files again
-- changes nothing, so whoever takes over begins after `done`.

local archive = require 'repository.archive'
local catalog = require 'repository.catalog'
local cli = require 'cli'
local contents = require 'repository.contents'
local hex = require 'repository.hex'
local history = require 'repository.history'
local native = require 'repository.native'
local place = require 'repository.place'
local posix = require 'posix'
local progress = require 'repository.progress'
local receipts = require 'repository.receipts'
local replica = require 'repository.replica'
local settings = require 'repository.settings'

local PIECE_BYTES = 64 * 2 ^ 20 -- of changes that are written together
local POLL_MS, RETRY_MS = 1000, 5000
local TAKE_OVER_MS = 1000 -- then the clock is above all sequence numbers that the last process may still use
local WATCH_MS_MAX = 8000 -- for so long a promotion looks for another file
local LOOK_MS = 60000 -- without new files, it looks for a later backup this often; and one is later if it is by that much
local LIST_MS = 10000 -- it looks this often whether a backup has ended its history
local MARKS_MAX = 16
local TAKEN_OVER = { code = cli.OK }
local IS_LOADING = 'it has not loaded a backup yet, so it cannot be promoted'

---@class repository.StandbyState  stamps are decimal texts
---@field phase 'loading'|'following'|'promoting'
---@field client string
---@field generation string
---@field backup string?  the name of the one that was loaded
---@field stamp string?  of that backup
---@field marks string[]?  of its cluster
---@field recoveries number?  of that, as the files since say
---@field undone string?  the latest such chain of that backup
---@field replaced string?  says that another cluster has the repository, for a promotion without that
---@field done string?
---@field done_ms number?
---@field begun string?
---@field next_ms number?  as in the last file

---@class repository.Standby
---@field repo repository.Contents
---@field progress repository.Progress
---@field state repository.StandbyState
---@field replica repository.Replica?
---@field look_at number  posix.now() of the next look for a later backup
---@field list_at number  the same for the next listing of the backups

local function now_ms() return native.describe_process().now_ms end

--- Saves the state with these fields changed, and returns a stamp for the next writes. Ends the command if it was taken over.
---@param s repository.Standby
---@param changed table?  false removes a field
---@return any
local function save(s, changed)
  local state = {}
  for name, value in pairs(s.state) do state[name] = value end
  for name, value in pairs(changed or {}) do state[name] = value or nil end
  s.progress.is_final = state.replaced ~= nil
  local stamp = s.progress:record(state.done_ms or now_ms(), native.to_json(state))
  if not stamp then error(TAKEN_OVER) end
  s.state = state
  return stamp
end

---@param s repository.Standby
---@return repository.Replica
local function replica_of(s)
  if not s.replica or s.replica.generation ~= s.state.generation then
    s.replica = replica.open(s.state, function() return save(s) end, s.replica)
  end
  return s.replica
end

---@param state repository.StandbyState
---@return boolean
local function is_whole(state) return state.phase ~= 'loading' and u64(state.done) >= u64(state.begun) end

-- ---- Loading a backup ----

--- Returns the last good backup. One of another cluster must not replace the data of this one.
---@param s repository.Standby
---@return repository.Backup?
local function last_backup(s)
  s.repo:refresh()
  return (catalog.last(s.repo.backups, function(backup) return not backup.problem and not catalog.are_strangers(s.state, backup) end))
end

--- Replaces all data by a backup, once that was read whole.
---@param s repository.Standby
---@param backup repository.Backup
local function load(s, backup)
  local streams = s.repo:streams_of(backup)
  cli.warn('loading the backup of %s', native.print_time(backup.time_ms))
  native.check_rows(streams)
  local all = settings.of_backup(native.read_head(streams))
  s.progress.problem = IS_LOADING
  local continues = s.state.phase == 'loading' and s.state.backup == backup.name and not replica_of(s):missing()
  save(s, {
    phase = 'loading', backup = backup.name, generation = continues and s.state.generation or hex.encode(native.random_key():sub(1, 8)),
    marks = backup.marks and { unpack(backup.marks, 1, math.min(#backup.marks, MARKS_MAX)) } or false, recoveries = false,
    done_ms = s.state.done_ms or now_ms(), undone = backup.undone and backup.undone[1] or false,
  })
  local data = replica_of(s)
  data:set(all)
  data:match()
  data:clear_default()
  data:write(save(s), { streams = streams })
  s.progress.problem = nil
  save(s, { phase = 'following', stamp = backup.stamp, done = backup.stamp, begun = backup.stamp, done_ms = math.floor(backup.time_ms) })
  cli.warn 'the backup is loaded: the standby can be promoted, and follows the changes'
end

-- ---- Following ----

---@class repository.Piece  files that are written together
---@field rows string[]
---@field bytes number
---@field events repository.Event[]
---@field last repository.ChangesFile?
---@field next_ms number?

---@param s repository.Standby
---@param piece repository.Piece
local function write_piece(s, piece)
  local data, last, from, all = replica_of(s), assert(piece.last), u64(s.state.done), {}
  local begun = tostring(last.to > u64(s.state.begun) and last.to or s.state.begun)
  if piece.bytes > 0 or piece.events[1] then
    local number = save(s, { begun = begun, recoveries = last.chain.recoveries })
    for name, text in pairs(data.settings) do all[name] = text end
    settings.apply(all, piece.events, from, last.to)
    data:set(all)
    data:write(number, { changes = table.concat(piece.rows), from = from, to = last.to })
  end
  save(s, { done = tostring(last.to), begun = begun, done_ms = last.to_ms, recoveries = last.chain.recoveries, next_ms = piece.next_ms })
end

--- Writes files, up to the first damaged one.
---@param s repository.Standby
---@param files repository.ChangesFile[]
local function write_files(s, files)
  local piece, secret = { rows = {}, bytes = 0, events = {} }, assert(s.repo.keys.secret)
  archive.read(s.repo, files, function(file, changes)
    if not changes then return true end
    table.insert(piece.rows, native.unseal(changes.sealed_rows, secret))
    for _, event in ipairs(settings.decode(native.unseal(changes.sealed_settings, secret))) do table.insert(piece.events, event) end
    piece.bytes, piece.last, piece.next_ms = piece.bytes + changes.row_bytes, file, changes.next_ms
    if piece.bytes < PIECE_BYTES then return end
    write_piece(s, piece)
    piece = { rows = {}, bytes = 0, events = {} }
  end)
  if piece.last then write_piece(s, piece) end
end

--- Returns the files that may continue the standby: those of its cluster, without a recovery between. They may be of any chain.
---@param state repository.StandbyState
---@param files repository.ChangesFile[]
---@return repository.ChangesFile[]
local function own_files(state, files)
  local mark, own, loaded_in = (state.marks or {})[1], {}, nil
  for _, file in ipairs(files) do
    local chain = file.chain
    local is_earlier = chain.mark == mark and chain.start <= u64(state.done)
    if is_earlier and not (loaded_in and loaded_in.start > chain.start) then loaded_in = chain end
  end
  local recoveries = state.recoveries or loaded_in and loaded_in.recoveries
  for _, file in ipairs(files) do own[#own + 1] = file.chain.mark == mark and file.chain.recoveries == recoveries and file or nil end
  return own
end

--- Returns true if a backup shows a rollback that the standby has not followed. Its stamps are then no guide.
---@param state repository.StandbyState
---@param backup repository.Backup?
---@return boolean
local function is_rolled_back(state, backup)
  if not backup or backup.name <= state.backup then return false end
  if state.stamp and u64(backup.stamp) < u64(state.stamp) then return true end
  return backup.undone ~= nil and backup.undone[1] ~= tostring(state.undone)
end

--- Returns the files from the standby's position on, without those of another history.
---@param s repository.Standby
---@param backup repository.Backup?     the last of its cluster
---@param successor repository.Backup?
---@return repository.ChangesFile[]
local function list_files(s, backup, successor)
  local files = {}
  for _, file in ipairs(archive.list(s.repo, u64(s.state.done))) do
    local is_late = successor and file.to_ms >= successor.time_ms and file.from >= u64(s.state.begun)
    files[#files + 1] = not is_late and history.may_continue(s.repo, backup, file) and file or nil
  end
  return files
end

--- Writes all files that follow. Returns why later ones cannot be reached, if there are any.
---@param s repository.Standby
---@return string? problem
local function catch_up(s)
  if not archive.exists(s.repo) or posix.now() >= s.list_at then
    s.repo:refresh()
    s.list_at = posix.now() + LIST_MS
  end
  local backup, successor, replaced = history.last_of(s.repo.backups, s.state), history.replacement(s.repo.backups, s.state)
  if backup and replaced ~= s.state.replaced then save(s, { replaced = replaced or false }) end
  if is_rolled_back(s.state, backup) then return 'the first cluster was rolled back' end
  local files = list_files(s, backup, successor)
  local own = own_files(s.state, files)
  write_files(s, (archive.path_from(own, u64(s.state.done))))
  local done = u64(s.state.done)
  local _, beyond = archive.path_from(own, done)
  if beyond and beyond.chain.start <= done then return archive.describe_hole(done, beyond) end
  for _, file in ipairs(files) do
    if file.to > done then return ('the repository lacks the changes after %s'):format(native.print_time(s.state.done_ms)) end
  end
end

--- Returns a backup that has much more than the standby, or any more if the files do not lead on.
---@param s repository.Standby
---@param is_stuck any
---@return repository.Backup?
local function later_backup(s, is_stuck)
  local backup = last_backup(s)
  local done = u64(s.state.done)
  is_stuck = is_stuck or catalog.last(s.repo.backups, function(its)
    return its.forgotten and its.name > s.state.backup and u64(its.stamp) > done
  end)
  local is_later = backup and u64(backup.stamp) > done and (is_stuck or backup.time_ms > s.state.done_ms + LOOK_MS)
    or is_rolled_back(s.state, backup)
  return backup and backup.name > s.state.backup and (is_later or settings.lacking(replica_of(s).settings)) and backup or nil
end

--- Brings the standby as far as the repository reaches.
---@param s repository.Standby
local function update(s)
  local missing = s.state.phase == 'following' and replica_of(s):missing()
  if missing then cli.warn('"%s" was dropped in the standby: beginning again', missing) end
  if s.state.phase == 'loading' or missing then
    local first = last_backup(s)
    if not first then cli.fail(cli.NO, '%s has no good backup yet: `flotilla backup follow` makes one', s.repo.place.name) end
    load(s, assert(first))
  end
  local done = s.state.done
  local problem, lacking = catch_up(s), settings.lacking(replica_of(s).settings)
  problem = problem or lacking and ('it lacks "%s", which was being restored during its backup'):format(lacking)
  local is_due = s.state.done == done and posix.now() >= s.look_at
  if is_due or s.state.done ~= done then s.look_at = posix.now() + LOOK_MS end
  local backup = (problem or is_due) and later_backup(s, problem)
  if backup then
    cli.warn('%s: beginning again from a later backup', problem or 'no changes follow')
    load(s, backup)
    return update(s)
  end
  local before = s.progress.problem
  s.progress:note(s.state.replaced and s.state.replaced .. '; this standby has the old one, so make a new standby'
    or problem and problem .. '; the standby waits for the next backup')
  if s.progress.problem ~= before then save(s) end
end

-- ---- The commands ----

---@param status table
---@return repository.StandbyState?
local function state_of(status) return status.state ~= '' and not receipts.are_in(status.state) and cli.json(status.state) or nil end

--- Makes this process the one that writes the standby.
---@param s repository.Standby
---@param promotes boolean
local function take_over(s, promotes)
  repeat
    local status = progress.read()
    s.state = state_of(status)
      or { phase = 'loading', generation = '', client = ('%.0f'):format(1 + tonumber(hex.encode(native.random_key():sub(1, 6)), 16)) }
    if s.state.phase == 'promoting' and not promotes then
      cli.fail(cli.NO, 'the promotion of this standby has begun: finish it with --promote')
    end
    s.state.client = tostring(s.state.client)
    s.progress.problem = s.state.phase == 'loading' and IS_LOADING or nil
    s.progress:take_over(status)
  until s.progress:record(s.state.done_ms or now_ms(), native.to_json(s.state))
  cli.sleep(TAKE_OVER_MS)
end

---@param s repository.Standby
---@param given repository.Given
---@param status table
local function follow(s, given, status)
  s.repo = contents.open_to_read(given)
  if not status.is_standby then replica.begin(status) end
  take_over(s, false)
  while true do
    local ok, failure = pcall(update, s)
    if not ok and (type(failure) ~= 'table' or failure.code == cli.INTERRUPTED) then error(failure, 0) end
    if not ok and not s.progress.problem then
      s.progress.problem = 'it has failed, and tries again: its log says why'
      cli.quietly(save, s)
    end
    local record = cli.quietly(progress.read)
    if failure == TAKEN_OVER or record and not s.progress:owns(record) then
      return cli.warn 'another `flotilla restore` has taken over or promoted the standby: this one stops'
    end
    cli.sleep(ok and not s.progress.problem and POLL_MS or RETRY_MS)
  end
end

--- Takes the last files, and looks for a while whether more follow. Returns a backup that has much more.
---@param s repository.Standby
---@return repository.Backup?
local function take_last_files(s)
  local problem = s.state.phase == 'following' and catch_up(s)
  if not is_whole(s.state) then update(s) end
  if not last_backup(s) then
    cli.fail(cli.NO, '%s has no good backup of the first cluster: name the right repository, or give --as-is', s.repo.place.name)
  end
  local done, until_ms = s.state.done, posix.now() + math.min(2 * (s.state.next_ms or 0), WATCH_MS_MAX)
  while s.state.done == done and posix.now() < until_ms do
    cli.sleep(POLL_MS)
    problem = catch_up(s)
  end
  if problem then cli.warn('%s', problem) end
  if s.state.done ~= done then
    cli.warn 'the first cluster is still adding changes, which this one will lack: stop the programs that use it'
  elseif now_ms() - s.state.done_ms < (s.state.next_ms or 0) + POLL_MS then
    cli.warn 'the first cluster was idle, and may still run: see that no program uses it'
  end
  return later_backup(s, problem)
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

--- Completes the last moment, and gives the namespaces their names. That cannot be undone, so any doubt stops it.
---@param s repository.Standby
---@param given repository.Given
---@param status table
local function end_restore(s, given, status)
  local state = state_of(status)
  if not given['as-is'] and not (state and state.phase == 'promoting') then
    cli.warn('looking for the last changes in %s; if that is lost or hangs, give --as-is', given.repository)
    s.repo = contents.open_to_read(given)
    if state then check_not_replaced(s.repo, state) end
  elseif state and state.replaced then
    cli.warn('%s, and this standby has none of its writes', state.replaced)
  end
  take_over(s, true)
  if s.state.phase ~= 'promoting' then
    local later = s.repo and take_last_files(s)
    if s.repo then check_not_replaced(s.repo, s.state) end
    if not is_whole(s.state) then
      cli.fail(native.FAILED, 'the standby has no whole moment, and needs %s from the repository: leave out --as-is',
        s.state.phase == 'loading' and 'a backup' or 'the rest')
    elseif later then
      cli.fail(cli.NO, 'the standby is at %s, but the backup of %s has more. Let `flotilla restore --follow` load that first, or '
        .. 'give --as-is to do without it', native.print_time(s.state.done_ms), native.print_time(later.time_ms))
    end
    local missing = replica_of(s):missing()
    if missing then
      cli.fail(given['as-is'] and cli.OK or cli.NO, '"%s" was dropped in the standby%s', missing,
        given['as-is'] and '' or '. Let `flotilla restore --follow` load it again, or give --as-is to do without it')
    end
    save(s, { phase = 'promoting' })
  end
  local count, lacking = replica_of(s):give_names(), settings.lacking(replica_of(s).settings)
  if lacking then cli.warn('"%s" is left out: it was being restored during the backup', lacking) end
  settings.warn_of_doubts(replica_of(s).settings)
  cli.warn('promoted at the moment %s, which is %.0f s old; %d namespace%s', native.print_time(s.state.done_ms),
    math.max(now_ms() - s.state.done_ms, 0) / 1000, count, count == 1 and '' or 's')
end

--- Does the work of `restore --users`, which needs the repository.
---@param users string
local function import_users(users)
  if cli.call('user.list')[1] then return cli.warn 'the cluster has users already, and gets no others' end
  if users == '' or not cli.json(users)[1] then return cli.warn 'the standby has saved no users, so every client may do everything' end
  local ok, failure = pcall(cli.call, 'user.import', { users = users })
  if ok then return cli.warn 'the users of the first cluster are restored. From now on every node checks its clients' end
  cli.warn('the cluster serves, but lacks the users. Mend the cause, for example create a missing namespace, and run this again. '
    .. 'Without --as-is it discards them')
  error(failure, 0)
end

---@param s repository.Standby
---@param given repository.Given
---@param status table
local function promote(s, given, status)
  if not status.is_standby and not state_of(status) then
    cli.fail(cli.NO, 'this cluster is no standby, or was promoted already: check --endpoint')
  end
  if status.is_standby then end_restore(s, given, status) end
  s.state = nil -- the promotion is done, whatever fails now
  replica.finish(given['as-is'] and import_users or nil)
  cli.call('backup.record_changes', { time_ms = 0 })
  cli.warn('the cluster serves. %sIts backups need a repository of their own, or --new-cluster',
    given['as-is'] and '' or 'If the first cluster had users, run the command with --users in place of --promote. ')
end

---@param given repository.Given
return function(given)
  for option in ('namespace as paused buckets users policy scripts at'):gmatch '%S+' do
    if given[option] then cli.usage('a standby has the whole cluster at its last moment, so --%s does not go with it', option) end
  end
  if not given.follow == not given.promote or given.follow and given['as-is'] then
    cli.usage 'give either --follow, perhaps with --alert-after, or --promote, perhaps with --as-is'
  end
  local s = { progress = progress.new(given, place.open(given.repository).name, true), look_at = 0, list_at = 0 }
  if given.promote and not native.get_variable 'FLOTILLA_REPOSITORY_TIMEOUT' then
    native.set_variable('FLOTILLA_REPOSITORY_TIMEOUT', '10s')
  end
  cli.catch_interrupts(true)
  local status = progress.read()
  if not status.owner then cli.fail(cli.NO, 'a standby needs cluster version 6: upgrade all stores, and run flotilla cluster finalize') end
  local ok, failure = pcall(given.follow and follow or promote, s, given, status)
  if failure == TAKEN_OVER then cli.fail(cli.NO, 'another `flotilla restore` has taken over the standby: stop it, and run this again') end
  if not ok and given.promote and s.state then
    cli.warn('the promotion has not ended, and nothing follows the changes: run this again%s',
      s.state.phase == 'promoting' and '' or ', or start --follow')
  end
  if not ok then error(failure, 0) end
end
