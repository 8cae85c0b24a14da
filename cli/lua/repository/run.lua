-- flotilla backup run and prune. A kill between any two steps leaves only garbage, which the next run deletes.
--
--   lock -> delete garbage -> upload -> read back -> write the manifest -> report to the cluster -> delete expired backups

local catalog = require 'repository.catalog'
local cli = require 'cli'
local contents = require 'repository.contents'
local hex = require 'repository.hex'
local lock = require 'repository.lock'
local manifest = require 'repository.manifest'
local native = require 'repository.native'
local options = require 'repository.options'
local schedule = require 'repository.schedule'

local run = {}

---@return number
local function now_ms() return native.describe_process().now_ms end

--- Signatures cannot show that the newest backups are gone, but the cluster remembers the last one.
---@param repo repository.Contents
local function warn_of_losses(repo)
  local known = cli.ask 'backup.read_last_good'
  if type(known) == 'table' and known.repository == repo.place.name and not repo.files[known.name .. '.manifest'] then
    local last = repo.backups[#repo.backups]
    if not last or last.name < known.name then
      cli.warn('the last good backup, of %s, is gone: it was deleted, or the repository was replaced by an older copy', known.time)
    end
  end
  for _, backup in ipairs(repo.backups) do
    if backup.problem then cli.warn('%s cannot be restored: %s', backup.name, backup.problem) end
  end
end

--- Says what is due. For an incremental backup, returns the previous one and its checksums.
---@param repo repository.Contents
---@param wanted repository.RunOptions
---@param cluster string
---@return repository.Backup?, string?
local function choose_base(repo, wanted, cluster)
  local last, good = catalog.at(repo.backups, math.huge)
  local is_other = good and good.cluster ~= cluster
  if is_other and not wanted.is_new_cluster then -- an empty new cluster must not push out the backups that it is waiting for
    cli.fail(cli.NO, 'the last backup in %s is of another cluster. If this one was restored to replace that, give --new-cluster once',
      repo.place.name)
  end
  local why = wanted.is_full and '--full is given' or is_other and 'the cluster is new'
    or schedule.why_full(last, now_ms(), wanted.full_every_ms)
    or not repo.keys.checksums and 'the key file lacks the key of the checksums'
  if last and last.sums and not why then
    local sums, problem = native.try('read_stream', repo:stream(last, 'sums', native.hash('encryption', repo.keys.checksums)))
    if sums then
      cli.warn 'an incremental backup is due'
      return last, sums
    end
    why = ('the checksums of the last one cannot be read (%s)'):format(problem)
  end
  cli.warn('a full backup is due: %s', why or 'the last one has no checksums')
end

--- Uploads a backup without its manifest, and reads it back.
---@param repo repository.Contents
---@param wanted repository.RunOptions
---@param cluster string
---@return repository.Backup
local function upload(repo, wanted, cluster)
  local base, sums = choose_base(repo, wanted, cluster)
  local name = catalog.next_name(repo.backups, native.print_time(now_ms()), hex.encode(native.random_key():sub(1, 4)))
  local path, checksums = repo.place.prefix .. name, repo.keys.checksums
  local backup = native.create(repo.place.prefix, {
    stream = { path = path .. '.data', file_bytes = wanted.file_bytes, recipient = repo.keys.recipient },
    sums_key = native.hash('rows', checksums or native.random_key()),
    since = base and { id = base.id, stamp = base.stamp, sums = sums },
  })
  backup.name, backup.cluster, backup.parent = name, cluster, backup.is_incremental and base and base.name or nil
  backup.sums = checksums and native.write_stream(
    { path = path .. '.sums', file_bytes = wanted.file_bytes, recipient = native.recipient(native.hash('encryption', checksums)) },
    backup.row_sums)
  local damage = native.find_damage(repo:stream(backup, 'data'))
  if damage then cli.fail(native.FAILED, '%s does not return what was written (%s): check the storage', repo.place.name, damage) end
  return backup
end

--- Returns a new backup as the repository shows it. Fails unless it can be restored.
---@param repo repository.Contents
---@param name string
---@return repository.Backup
local function expect_good(repo, name)
  local backup = repo.manifests[name]
  if not backup or backup.problem then
    cli.fail(native.FAILED, 'the new backup cannot be restored: %s. No backup was deleted; run it again for a full one',
      backup and backup.problem or 'its manifest cannot be read')
  end
  return backup
end

---@param repo repository.Contents
---@param backup repository.Backup
---@param alert_after_ms number
local function report(repo, backup, alert_after_ms)
  cli.warn('%s is verified: %s in %s', backup.name, cli.size(backup.data.bytes), repo.place.name)
  local record = { time_ms = backup.ms, alert_after_ms = alert_after_ms, repository = repo.place.name, name = backup.name }
  if cli.attempt(function() cli.call('backup.record_last_good', record) end) ~= cli.OK then
    cli.warn 'the backup is good, but the cluster has not recorded it for its alert'
  end
end

---@param repo repository.Contents
---@param expired repository.Backup[]
---@param newest repository.Backup?
local function delete(repo, expired, newest)
  for _, old in ipairs(expired) do
    repo.place:remove { old.name .. '.manifest' }
    repo.files[old.name .. '.manifest'] = nil
    cli.warn('deleted %s', old.name)
  end
  repo.place:remove(catalog.garbage(repo.files, newest))
end

---@param repo repository.Contents
---@param wanted repository.RunOptions
---@param cluster string
---@param list fun(): table<string, repository.File>
local function back_up(repo, wanted, cluster, list)
  warn_of_losses(repo)
  repo.place:remove(catalog.garbage(repo.files))
  local ok, made = pcall(upload, repo, wanted, cluster)
  if not ok then -- a disk that this run has filled must not stay full
    if not repo.place.is_s3 then cli.quietly(function() repo.place:remove(catalog.garbage(list())) end) end
    error(made, 0)
  end
  native.put(repo.place.prefix .. made.name .. '.manifest', manifest.encode(made, repo.keys.seed))
  repo:update(list())
  local backup = expect_good(repo, made.name)
  local expired = schedule.expired(repo.backups, wanted.keep, native.print_time)
  if expired[1] and backup.base then -- an expired backup may be the last one that is whole
    repo:check(catalog.chain(backup.base))
    expect_good(repo, made.name)
    repo:update(list())
  end
  report(repo, backup, wanted.alert_after_ms)
  delete(repo, expired, backup)
end

---@param repo repository.Contents
---@param keep repository.Retention
local function name_expired(repo, keep)
  for _, old in ipairs(schedule.expired(repo.backups, keep, native.print_time)) do cli.warn('would delete %s', old.name) end
end

---@param given repository.Given
function run.back_up(given)
  local wanted = options.of_run(given)
  local repo = contents.open(given.repository, given.key)
  local cluster = cli.call('status').cluster_id
  if given['dry-run'] then
    warn_of_losses(repo)
    table.insert(repo.backups, { ms = now_ms(), stored_ms = now_ms(), base = (choose_base(repo, wanted, cluster)) })
    return name_expired(repo, wanted.keep)
  end
  lock.hold(repo.place, function(files, list)
    repo:update(files)
    back_up(repo, wanted, cluster, list)
  end)
end

---@param given repository.Given
function run.prune(given)
  local keep = options.of_run(given).keep
  local repo = contents.open(given.repository, given.key)
  if given['dry-run'] then return name_expired(repo, keep) end
  lock.hold(repo.place, function(files, list)
    repo:update(files)
    local _, good = catalog.at(repo.backups, math.huge)
    local expired = schedule.expired(repo.backups, keep, native.print_time)
    if good and expired[1] then
      repo:check(catalog.chain(good))
      if good.problem then cli.fail(cli.NO, '%s cannot be restored: %s. No backup was deleted', good.name, good.problem) end
      repo:update(list())
    end
    delete(repo, expired)
  end)
end

return run
