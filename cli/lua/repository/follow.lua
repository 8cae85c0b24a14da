-- flotilla backup follow: adds the changes of the cluster to a repository, round by round.
--
--   the present -> fetch the span up to it -> a file -> queue -> upload, read back -> tell the cluster
--                    | the stores have lost changes
--                    '-> a new chain, and beside it a child process: flotilla backup run
--
-- All state is in the names of the files, so a kill loses nothing that is listed.

local archive = require 'repository.archive'
local catalog = require 'repository.catalog'
local cli = require 'cli'
local cluster = require 'repository.cluster'
local contents = require 'repository.contents'
local feed = require 'repository.feed'
local native = require 'repository.native'
local options = require 'repository.options'
local posix = require 'posix'
local progress = require 'repository.progress'
local stamps = require 'repository.stamps'

local FILE_BYTES = 64 * 2 ^ 20   -- of changes; a span with more is halved
local QUEUE_BYTES = 512 * 2 ^ 20 -- of files that wait for a failing repository
local SETTLE_MS, LATE_TRIES = 250, 8        -- until the replicas know that they have all up to the present
local LOST_MS = 10000                       -- for so long another replica may still turn up with lost changes
local IDLE_MS, IDLE_FILE_MS = 60000, 30000  -- after so long without changes, files are that far apart
local CHECK_MS, BACKUP_RETRY_MS = 600000, 30000
local AHEAD_MS = 15000 -- the last file may seem to be this far in the future
local TIMEOUT, RUN_TIMEOUT = '15s', '90s' -- the stores do not keep their changes while an upload hangs

---@class repository.Follower
---@field given repository.Given
---@field repo repository.Contents
---@field progress repository.Progress
---@field every_ms number
---@field chain repository.Chain?      nil: the next round begins one
---@field fetched { stamp: any, ms: number }  the changes up to here are in files, or there were none
---@field filed { stamp: any, ms: number }    the end of the last file
---@field step number                  the most stamps that are fetched at once
---@field queue repository.NewFile[]
---@field uploaded repository.Span?    the last file
---@field reach_ms number              the last moment that can be restored
---@field changed_at number            this and the next are of posix.now()
---@field filed_at number
---@field lost_at number?
---@field check_at number
---@field has_backup boolean           the files lead from a good backup to the present
---@field child integer?               the process that makes one
---@field alert_after_ms number?       of the last backup
---@field knows_twin boolean?          it has warned of another follower

-- ---- Chains ----

--- Returns the first mark of the cluster. Fails if the repository is that of another.
---@param f repository.Follower
---@return string
local function identify(f)
  local own = cluster.ask()
  if not own.marks then cli.fail(cli.NO, 'following needs cluster version 6: upgrade all stores, and run flotilla cluster finalize') end
  if own:is_stranger_to(f.repo.backups) and not f.given['new-cluster'] then
    cli.fail(cli.NO, 'the last backup in %s is of another cluster, or this one was founded again. Restore it first, and then give '
      .. '--new-cluster once. Two clusters need two repositories', f.repo.place.name)
  end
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
  local mark, folders = identify(f), archive.folders(f.repo)
  local present, failure = feed.present()
  local limit = (present or cli.fail(cli.UNREACHABLE, '%s', assert(failure).text)).stamp + AHEAD_MS * stamps.PER_MS
  local last ---@type repository.ChangesFile?
  for i = #folders, 1, -1 do
    for _, file in ipairs(folders[i].chain.mark == mark and archive.files_in(f.repo, folders[i]) or {}) do
      if not file.problem and file.to <= limit and (not last or file.to > last.to) then last = file end
    end
    if last and (i == 1 or folders[i - 1].first < folders[i].first) then -- another chain may have the same half hour
      continue_at(f, last.chain, { stamp = last.to, ms = last.to_ms })
      f.uploaded = last
      return cli.warn('continuing after %s', native.print_time(last.to_ms))
    end
  end
end

--- Begins a chain at the present, if the stores keep all changes from there on.
---@param f repository.Follower
---@param present { stamp: any, ms: number }
---@return repository.Miss?
local function begin_chain(f, present)
  local plan, failure = feed.plan { from = present.stamp, to = present.stamp }
  if not plan then return failure end
  continue_at(f, archive.new_chain(identify(f), plan.recoveries, present.stamp), present)
  cli.warn('following the changes from %s on', native.print_time(present.ms))
end

---@param f repository.Follower
---@param why string
local function end_chain(f, why)
  cli.warn('the changes after %s are missed: %s. A backup will close the gap', native.print_time(f.filed.ms), why)
  f.chain, f.has_backup = nil, false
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
  while present and (not f.chain or f.fetched.stamp < present.stamp) and not is_queue_full(f) do
    failure = (f.chain and fetch_span or begin_chain)(f, present)
    if failure and (failure.kind ~= 'late' or tries == LATE_TRIES) then break end
    if failure then
      tries = tries + 1
      cli.sleep(SETTLE_MS)
    end
  end
  if failure and failure.kind == 'lost' and f.chain then
    f.lost_at = f.lost_at or posix.now()
    if posix.now() - f.lost_at >= LOST_MS then end_chain(f, failure.text) end
  end
  return failure and 'it waits: ' .. failure.text
end

-- ---- The backup that the changes build on ----

---@param f repository.Follower
---@return boolean
local function leads_from_backup(f)
  f.repo:update(f.repo.place:list())
  local base = catalog.last(f.repo.backups, function(backup) return archive.may_follow(f.chain, backup) end)
  if not base then return false end
  local stamp, files = u64(base.stamp), {}
  for _, file in ipairs(archive.list(f.repo, stamp)) do files[#files + 1] = file.chain.id == f.chain.id and file or nil end
  local path, beyond = archive.path_from(files, stamp)
  local reach = path[1] and path[#path].to or stamp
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

--- Tells the cluster how far the repository reaches. A second follower does no harm, so both go on, and the better one counts.
---@param f repository.Follower
local function report(f)
  if f.has_backup and f.uploaded then f.reach_ms = f.uploaded.to_ms end
  local rival = cli.quietly(function() return select(2, f.progress:record(f.reach_ms)) end)
  if not rival then return end
  local is_twin = rival.changes_repository == f.repo.place.name
  if is_twin and not f.knows_twin then cli.warn 'another follower adds to this repository too, so it gets all changes twice' end
  f.knows_twin = f.knows_twin or is_twin
  f.progress:take_over(rival)
  cli.quietly(f.progress.record, f.progress, math.max(f.reach_ms, is_twin and native.parse_time(rival.changes_time) or 0))
end

---@param f repository.Follower
local function do_round(f)
  local problem = fetch(f)
  problem = upload(f) or problem
  if cli.attempt(keep_backup, f) == cli.INTERRUPTED then cli.fail(cli.INTERRUPTED, 'interrupted') end
  f.progress:note(problem or not f.has_backup and 'the changes can be restored once a backup is made' or nil)
  report(f)
end

---@param given repository.Given
return function(given)
  local repo, now = contents.open(given.repository, given.key), posix.now()
  local f = {
    given = given, repo = repo, progress = progress.new(given, repo.place.name, false), every_ms = options.duration(given, 'every', '3s'),
    step = math.huge, reach_ms = native.describe_process().now_ms, changed_at = now, filed_at = now, check_at = 0, has_backup = false,
    queue = {},
  }
  if f.every_ms < 500 or f.every_ms > 600000 then cli.usage '--every must be from 500ms to 10m' end
  given.timeout = native.get_variable 'FLOTILLA_REPOSITORY_TIMEOUT' or RUN_TIMEOUT
  native.set_variable('FLOTILLA_REPOSITORY_TIMEOUT', native.get_variable 'FLOTILLA_REPOSITORY_TIMEOUT' or TIMEOUT)
  cli.catch_interrupts(true)
  resume(f)
  f.progress:take_over(progress.read())
  while true do
    local began = posix.now()
    local code = cli.attempt(do_round, f)
    if code ~= cli.OK and code ~= cli.UNREACHABLE and code ~= cli.UNDETERMINED then error { code = code } end
    cli.sleep(f.queue[1] and not f.progress.problem and 0 or math.max(f.every_ms - (posix.now() - began), 0))
  end
end
