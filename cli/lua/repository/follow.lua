-- flotilla backup follow: adds the changes of the cluster to a repository, round by round.
--
--   the present -> fetch the span up to it -> a file -> queue -> upload, read back -> tell the cluster
--                    | the stores have lost changes, or the cluster lacks its receipt for saved ones
--                    '-> a new chain, and beside it a child process: flotilla backup run
--
-- Its position is in the names of the files, so a kill loses nothing that is listed.

local archive = require 'repository.archive'
local catalog = require 'repository.catalog'
local cli = require 'cli'
local cluster = require 'repository.cluster'
local contents = require 'repository.contents'
local feed = require 'repository.feed'
local history = require 'repository.history'
local native = require 'repository.native'
local options = require 'repository.options'
local posix = require 'posix'
local progress = require 'repository.progress'
local receipts = require 'repository.receipts'
local stamps = require 'repository.stamps'

local FILE_BYTES = 64 * 2 ^ 20   -- of changes; a span with more is halved
local QUEUE_BYTES = 512 * 2 ^ 20 -- of files that wait for a failing repository
local SETTLE_MS, LATE_TRIES = 250, 8        -- until the replicas know that they have all up to the present
local LOST_MS = 10000                       -- for so long another replica may still turn up with lost changes
local IDLE_MS, IDLE_FILE_MS = 60000, 30000  -- after so long without changes, files are that far apart
local CHECK_MS, BACKUP_RETRY_MS = 600000, 30000
local LOOK_ROUNDS = 10 -- it looks this often whether another cluster has taken the repository
local RECORD_TRIES = 5
local AHEAD_MS = 15000 -- the last file may seem to be this far in the future
local TIMEOUT, RUN_TIMEOUT = '15s', '90s' -- the stores do not keep their changes while an upload hangs
local UNRECORDED = { kind = 'failed', text = 'the placement driver does not record the progress' }
local ROLLED_BACK = 'the cluster cannot prove that it still has those before, as after going back to copies of its data directories'

---@class repository.Follower
---@field given repository.Given
---@field repo repository.Contents
---@field progress repository.Progress
---@field every_ms number
---@field chain repository.Chain?      nil: the next round begins one
---@field fetched { stamp: any, ms: number }  the changes up to here are in files, or there were none
---@field filed { stamp: any, ms: number }    the end of the last file
---@field saved { to: any, from_ms: number }  the last span, for which the cluster must have a receipt
---@field logs table<string, boolean>  the ids of the change logs that it was read from; a store's restart gives a new one
---@field cluster repository.Cluster
---@field begun_after string          the name of a backup that is older than the chain, whatever its stamp is; or empty
---@field step number                  the most stamps that are fetched at once
---@field queue repository.NewFile[]
---@field uploaded repository.Span?    the last file
---@field reach_ms number              the last moment that can be restored
---@field changed_at number            this and the next are of posix.now()
---@field filed_at number
---@field lost_at number?
---@field check_at number
---@field look_at number
---@field reported_ms number           of the last record that it has read
---@field has_backup boolean           the files lead from a good backup to the present
---@field child integer?               the process that makes one
---@field alert_after_ms number?       of the last backup
---@field knows_twin boolean?          it has warned of another follower

-- ---- The record in the cluster ----

--- Notes a second follower. It does no harm, so both go on, and the better one counts.
---@param f repository.Follower
---@param status table
local function note_twin(f, status)
  local is_new = status.owner ~= f.progress.last and not f.progress:owns(status) and status.reported_ms >= f.reported_ms
  f.reported_ms = status.reported_ms
  if not is_new or status.changes_repository ~= f.repo.place.name then return end
  if not f.knows_twin then cli.warn 'another follower adds to this repository too, so it gets all changes twice' end
  f.knows_twin, f.reach_ms = true, math.max(f.reach_ms, native.parse_time(status.changes_time) or 0)
end

--- Tells the cluster how far the repository reaches. True: that is durable, and `edit` has last seen the receipts that it replaced.
---@param f repository.Follower
---@param edit fun(kept: repository.Receipts, status: table)?
---@return boolean
local function record(f, edit)
  for _ = 1, RECORD_TRIES do
    local status = cli.quietly(progress.read)
    if not (status and status.owner) then return false end
    local kept = receipts.of(status)
    if edit then edit(kept, status) end
    note_twin(f, status)
    f.progress:take_over(status)
    local answer = cli.quietly(function() return { stamp = f.progress:replace(f.reach_ms, kept:encode()) } end)
    if not answer or answer.stamp then return answer ~= nil end
  end
  return false
end

-- ---- Chains ----

--- Ends the command if the repository is that of another cluster. A service may still have --new-cluster among its options, so
--- that does not take a repository back.
---@param f repository.Follower
local function check_owner(f)
  if not f.cluster:is_stranger_to(f.repo.backups) then
    f.given['new-cluster'] = nil
  elseif not f.given['new-cluster'] or history.replacement(f.repo.backups, f.cluster) then
    f.progress.problem = f.cluster:describe_refusal(f.repo)
    if f.chain then record(f) end
    cli.fail(cli.NO, '%s', f.progress.problem)
  end
end

--- Returns the first mark of the cluster. Fails if the repository is that of another.
---@param f repository.Follower
---@return string
local function identify(f)
  local own = cluster.ask()
  if not own.marks then cli.fail(cli.NO, 'following needs cluster version 6: upgrade all stores, and run flotilla cluster finalize') end
  f.cluster = own
  check_owner(f)
  f.reach_ms = own.last_good.changes_time and native.parse_time(own.last_good.changes_time) or f.reach_ms
  f.alert_after_ms = own.last_good.alert_after_ms
  return own.marks[1]
end

---@param f repository.Follower
---@param chain repository.Chain
---@param at { stamp: any, ms: number }
local function continue_at(f, chain, at)
  f.chain, f.fetched, f.filed, f.uploaded, f.lost_at, f.has_backup, f.check_at = chain, at, at, nil, nil, false, 0
end

--- Continues after the last file of this cluster, if there is one.
---@param f repository.Follower
local function resume(f)
  local mark = identify(f)
  local present, failure = feed.present()
  local limit = (present or cli.fail(cli.UNREACHABLE, '%s', assert(failure).text)).stamp + AHEAD_MS * stamps.PER_MS
  local backup = history.last_of(f.repo.backups, f.cluster)
  local last = archive.last_file(f.repo, function(chain) return chain.mark == mark and not history.is_undone(chain, backup) end, limit)
  if not last then return end
  continue_at(f, last.chain, { stamp = last.to, ms = last.to_ms })
  f.uploaded, f.saved = last, last
  cli.warn('continuing after %s', native.print_time(last.to_ms))
end

--- Begins a chain at the present, if the stores keep all changes from there on.
---@param f repository.Follower
---@param present { stamp: any, ms: number }
---@return repository.Miss?
local function begin_chain(f, present)
  local plan, failure = feed.plan { from = present.stamp, to = present.stamp }
  if not plan then return failure end
  local chain = archive.new_chain(identify(f), plan.recoveries, present.stamp)
  if not record(f, function(kept) kept:add(chain, present.stamp) end) then return UNRECORDED end
  continue_at(f, chain, present)
  f.logs = {}
  for _, part in ipairs(plan.parts) do f.logs[tostring(part.log)] = true end
  f.saved, f.begun_after = { to = present.stamp, from_ms = present.ms }, (history.last_of(f.repo.backups, f.cluster) or {}).name or ''
  cli.warn('following the changes from %s on', native.print_time(present.ms))
end

---@param f repository.Follower
---@param why string
local function end_chain(f, why)
  cli.warn('the changes after %s are missed: %s. A backup will close the gap', native.print_time(f.filed.ms), why)
  f.chain, f.has_backup = nil, false
end

--- Returns the last file and the last backup of the chain, which other processes may have added.
---@param f repository.Follower
---@return { file: repository.ChangesFile?, backup: repository.Backup? }
local function last_in_repository(f)
  f.repo:refresh()
  local backup = history.last_of(f.repo.backups, f.cluster)
  return {
    file = archive.last_file(f.repo, function(chain) return chain.id == f.chain.id end),
    backup = backup and archive.may_follow(f.chain, backup) and backup or nil,
  }
end

--- Returns true if the cluster has forgotten a backup that is later than the last receipt. Of the last one, its own record tells
--- once the run has ended; of each other one, the next manifest does.
---@param f repository.Follower
---@param backup repository.Backup  the last one
---@param kept repository.Receipts
---@param status table
---@return boolean
local function is_forgotten(f, backup, kept, status)
  local function is_beyond(its, stamp) return not kept:cover(f.chain, { to = u64(stamp), from_ms = its.time_ms }) end
  for _, its in ipairs(f.repo.backups) do
    local is_on_the_way = its.forgotten and archive.may_follow(f.chain, its) and u64(its.stamp) <= u64(backup.stamp)
    if is_on_the_way and is_beyond(its, its.stamp) and is_beyond(its, its.forgotten) then return true end
  end
  return status.repository == f.repo.place.name and status.name < backup.name and not catalog.has_lock(backup, f.repo.files)
    and is_beyond(backup, backup.stamp)
end

--- Ends the chain unless the cluster still has all that was saved, and leaves a receipt for the span of a plan. A rollback
--- restarts the stores, so if the plan can be read afterwards, its rows and the receipt are of one history.
---@param f repository.Follower
---@param plan { parts: table[] }?
---@param span repository.Span?
---@return repository.Miss?
local function prove(f, plan, span)
  local chain, logs, has_kept_running, is_proven = assert(f.chain), {}, false, false
  for _, part in ipairs(plan and plan.parts or {}) do
    logs[tostring(part.log)], has_kept_running = true, has_kept_running or f.logs[tostring(part.log)]
  end
  local last = plan and not has_kept_running and not f.queue[1] and cli.quietly(last_in_repository, f) or {}
  local is_recorded = record(f, function(kept, status)
    local has_backup = not last.backup or not is_forgotten(f, last.backup, kept, status)
    is_proven = has_backup and kept:cover(chain, f.saved) and kept:cover(chain, last.file or f.saved)
      or has_kept_running and not kept:find(chain) -- an operator has erased the record
    if is_proven and span then kept:add(chain, span.to) end
  end)
  if not is_recorded then return UNRECORDED end
  if not is_proven then return end_chain(f, ROLLED_BACK) end
  if span then f.saved, f.logs = span, logs end
end

-- ---- Files ----

--- Makes a file of what was fetched, unless the cluster is idle and the last file is recent.
---@param f repository.Follower
---@param content { rows: string, settings: string }
local function add_file(f, content)
  local now = posix.now()
  if content.rows ~= '' or content.settings ~= '' then f.changed_at = now end
  local is_idle = now - f.changed_at > IDLE_MS
  if is_idle and now - f.filed_at < IDLE_FILE_MS - f.every_ms then return end
  local next_ms = now + f.every_ms - f.changed_at > IDLE_MS and math.max(IDLE_FILE_MS, f.every_ms) or f.every_ms
  local span = { from = f.filed.stamp, from_ms = f.filed.ms, to = f.fetched.stamp, to_ms = f.fetched.ms }
  table.insert(f.queue, archive.make(f.repo.keys, f.chain, span, content, next_ms))
  f.filed, f.filed_at = f.fetched, now
end

---@param f repository.Follower
---@return boolean
local function is_queue_full(f)
  local bytes = 0
  for _, file in ipairs(f.queue) do bytes = bytes + #file.text end
  return bytes > QUEUE_BYTES
end

--- Uploads the files in order, for at most one round, so that the stores lose nothing meanwhile.
---@param f repository.Follower
---@return string? problem
local function upload(f)
  local began = posix.now()
  while f.queue[1] and posix.now() - began < f.every_ms do
    local problem = archive.put(f.repo, f.queue[1])
    if problem then return ('could not write to %s: %s'):format(f.repo.place.name, problem) end
    f.uploaded = table.remove(f.queue, 1)
  end
end

--- Fetches the next span up to the present. Its length adapts to how much has changed.
---@param f repository.Follower
---@param present { stamp: any, ms: number }
---@return repository.Miss?
local function fetch_span(f, present)
  local span = stamps.cut({ from = f.fetched.stamp, from_ms = f.fetched.ms, to = present.stamp, to_ms = present.ms }, f.step)
  local plan, failure = feed.plan(span)
  if not plan then return failure end
  if plan.recoveries ~= f.chain.recoveries then return end_chain(f, '`flotilla recover` may have undone changes') end
  failure = prove(f, plan, span)
  if failure or not f.chain then return failure end
  local length = stamps.number_of(span.to - span.from)
  local content, miss = feed.fetch(plan, length > 1 and FILE_BYTES or math.huge)
  if not content then
    if assert(miss).kind ~= 'large' then return miss end
    f.step = length / 2
    return nil
  end
  f.step = #content.rows < FILE_BYTES / 3 and math.max(f.step, 2 * length) or length
  f.fetched, f.lost_at = { stamp = span.to, ms = span.to_ms }, nil
  add_file(f, content)
end

--- Fetches all up to the present.
---@param f repository.Follower
---@return string? problem
local function fetch(f)
  local present, failure = feed.present()
  local tries = 0
  if present then cli.sleep(SETTLE_MS) end
  if present and f.chain and present.stamp < f.fetched.stamp then failure = prove(f) end
  while present and (not f.chain or f.fetched.stamp < present.stamp) and not is_queue_full(f) do
    failure = (f.chain and fetch_span or begin_chain)(f, present)
    if not (failure or f.chain) then return fetch(f) end -- the chain has ended, and `present` may be from before a rollback
    if failure and (failure.kind ~= 'late' or tries == LATE_TRIES) then break end
    if failure then
      tries = tries + 1
      cli.sleep(SETTLE_MS)
    end
  end
  if failure and failure.kind == 'lost' and f.chain then
    if not f.lost_at then prove(f) end -- after a rollback, waiting is of no use
    if not f.chain then return nil end
    f.lost_at = f.lost_at or posix.now()
    if posix.now() - f.lost_at >= LOST_MS then end_chain(f, failure.text) end
  end
  return failure and 'it waits: ' .. failure.text
end

-- ---- The backup that the changes build on ----

---@param f repository.Follower
---@return boolean
local function leads_from_backup(f)
  f.repo:refresh()
  local base = catalog.last(f.repo.backups, function(backup)
    return backup.name > f.begun_after and archive.may_follow(f.chain, backup)
  end)
  if not base then return false end
  local reach, beyond = archive.reach(f.repo, f.chain, u64(base.stamp))
  if not f.uploaded or reach >= f.uploaded.to then return true end
  cli.warn('%s. A backup will close the gap', beyond and archive.describe_hole(reach, beyond) or 'the last files of changes are gone')
  return false
end

---@param f repository.Follower
local function start_backup(f)
  local given, login = f.given, cli.primitive 'login'
  local words = { assert(posix.own_program()), 'backup', 'run', '--endpoint=' .. given.endpoint }
  local passed = {
    key = given.key, certs = login.certs, user = login.user, ['password-file'] = given['password-file'],
    ['alert-after'] = f.alert_after_ms and ('%.0fms'):format(f.alert_after_ms),
  }
  for name, value in pairs(passed) do words[#words + 1] = ('--%s=%s'):format(name, value) end
  words[#words + 1] = given['new-cluster'] and '--new-cluster'
  words[#words + 1], words[#words + 2] = '--', given.repository
  f.child = cli.primitive('start_command', { words = words, signals = {}, variables = { 'FLOTILLA_REPOSITORY_TIMEOUT=' .. given.timeout } })
end

--- Sees to it that the changes follow a good backup.
---@param f repository.Follower
local function keep_backup(f)
  if f.child then
    local pid, code = posix.reap()
    if pid ~= f.child then return end
    cli.primitive 'end_command'
    f.child, f.check_at = nil, code == cli.OK and 0 or posix.now() + BACKUP_RETRY_MS
    if code == cli.OK then f.given['new-cluster'] = nil end
  end
  if not f.chain or posix.now() < f.check_at then return end
  f.check_at = posix.now() + BACKUP_RETRY_MS
  f.has_backup = leads_from_backup(f)
  if f.has_backup then f.check_at = posix.now() + CHECK_MS else start_backup(f) end
end

-- ---- Rounds ----

--- Looks whether a backup has ended this cluster's turn in the repository, or its chain.
---@param f repository.Follower
local function look_at_backups(f)
  f.look_at = posix.now() + LOOK_ROUNDS * f.every_ms
  if not cli.quietly(f.repo.refresh, f.repo) then return end
  f.cluster = f.cluster:is_stranger_to(f.repo.backups) and cluster.ask() or f.cluster
  check_owner(f)
  if f.chain and history.is_undone(f.chain, history.last_of(f.repo.backups, f.cluster)) then end_chain(f, ROLLED_BACK) end
end

---@param f repository.Follower
local function do_round(f)
  if posix.now() >= f.look_at and not f.queue[1] then look_at_backups(f) end
  local problem = fetch(f)
  problem = upload(f) or problem
  if cli.attempt(keep_backup, f) == cli.INTERRUPTED then cli.fail(cli.INTERRUPTED, 'interrupted') end
  f.progress:note(problem or not f.has_backup and 'the changes can be restored once a backup is made' or nil)
  if f.has_backup and f.uploaded then f.reach_ms = f.uploaded.to_ms end
  record(f)
end

---@param given repository.Given
return function(given)
  local repo, now = contents.open(given.repository, given.key), posix.now()
  local f = {
    given = given, repo = repo, progress = progress.new(given, repo.place.name, false), every_ms = options.duration(given, 'every', '3s'),
    step = math.huge, reach_ms = native.describe_process().now_ms, changed_at = now, filed_at = now, check_at = 0, has_backup = false,
    queue = {}, logs = {}, look_at = 0, reported_ms = 0, begun_after = '',
  }
  if f.every_ms < 500 or f.every_ms > 600000 then cli.usage '--every must be from 500ms to 10m' end
  given.timeout = native.get_variable 'FLOTILLA_REPOSITORY_TIMEOUT' or RUN_TIMEOUT
  native.set_variable('FLOTILLA_REPOSITORY_TIMEOUT', native.get_variable 'FLOTILLA_REPOSITORY_TIMEOUT' or TIMEOUT)
  cli.catch_interrupts(true)
  posix.avoid_huge_pages()
  resume(f)
  f.progress:take_over(progress.read())
  while true do
    local began = posix.now()
    local code = cli.attempt(do_round, f)
    if code ~= cli.OK and code ~= cli.UNREACHABLE and code ~= cli.UNDETERMINED then error { code = code } end
    cli.sleep(f.queue[1] and not f.progress.problem and 0 or math.max(f.every_ms - (posix.now() - began), 0))
  end
end
