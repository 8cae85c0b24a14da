-- What the commands do with a repository. cli/repository/repository.c calls these functions.

local catalog = require 'repository.catalog'
local cli = require 'cli'
local clocks = require 'repository.clocks'
local contents = require 'repository.contents'
local key_files = require 'repository.key_files'
local manifest = require 'repository.manifest'
local moments = require 'repository.moments'
local native = require 'repository.native'
local options = require 'repository.options'
local place = require 'repository.place'
local run = require 'repository.run'

local actions = { run = run.back_up, prune = run.prune, read_group = moments.read_group }

-- These load the client library, which the others do not need.
function actions.follow(given) return require 'repository.follow'(given) end
function actions.standby(given) return require 'repository.standby'(given) end
function actions.restore(given) return require 'restore.command'(given) end
function actions.changes(given) return require 'repository.key_changes'(given) end

--- Adds what is missing of the keys and the repository, so it may be repeated.
---@param given repository.Given
function actions.init(given)
  local where, folder = place.open(given.repository), (given.keys or '.'):gsub('^$', '.'):gsub('/+$', '') .. '/'
  local restore_key, backup_key = folder .. 'restore.key', folder .. 'backup.key'
  if folder:sub(1, #where.prefix) == where.prefix then cli.usage 'the keys must not be in the repository: give --keys another folder' end
  if not where.is_s3 then native.make_folders(where.prefix) end
  local files = where:list()
  local exists, has_backup_key = contents.manifest_files(files)[1], native.read_small(backup_key)
  if not native.read_small(restore_key) then
    if exists then cli.fail(cli.NO, '%s is a repository already. For a new backup.key, put its restore.key into %s', where.name, folder) end
    if catalog.backups(files, {}, {}, native.parse_time)[1] then -- with new keys, the manifests that arrive would count as changed
      cli.fail(cli.NO, '%s has files of backups, but no manifest: if it is a copy, finish that', where.name)
    end
    if has_backup_key then cli.fail(cli.NO, '%s exists without its restore.key: give --keys another folder', backup_key) end
    native.make_folders(folder)
    key_files.write_restore_key(restore_key)
  end
  local repo = exists and contents.open(given.repository, restore_key)
  local keys = repo and repo.keys or key_files.read(restore_key)
  if not has_backup_key then key_files.write_backup_key(backup_key, restore_key) end
  if key_files.read(backup_key).seed ~= keys.seed then cli.fail(cli.NO, '%s belongs to another restore.key: move it away', backup_key) end
  if not (repo and repo.manifests.repository) then where:put('repository.manifest', manifest.encode({ name = 'repository' }, keys.seed)) end
  cli.note(('%s is ready.\n%s makes backups, and cannot read them.\n%s alone can read them: move it to a safe place, and keep a copy.\n')
    :format(where.name, backup_key, restore_key))
end

--- Returns the backups that have a manifest, and warns of the others.
---@param repo repository.Contents
---@return repository.Backup[]
local function listed(repo)
  local backups = {}
  for _, backup in ipairs(repo.backups) do
    if backup.has_manifest then backups[#backups + 1] = backup else contents.warn_of(backup) end
  end
  return backups
end

---@param given repository.Given
function actions.list(given)
  local rows, repo = cli.json '[]', contents.open(given.repository, given.key)
  local stretches = moments.list(repo)
  for i, backup in ipairs(listed(repo)) do
    local notes = { backup.held_ms and 'held' }
    notes[#notes + 1] = backup.earliest_ms ~= backup.latest_ms and 'time in doubt' or nil
    notes[#notes + 1] = (backup.unconfirmed_regions or 0) > 0 and 'unconfirmed' or nil
    notes[#notes + 1] = backup.incomplete and 'incomplete' or nil
    rows[i] = cli.record('name time kind rows bytes state cluster founding note until', {
      time = native.print_time(backup.time_ms), kind = backup.parent and 'incremental' or backup.data and 'full' or 'unknown',
      rows = backup.rows or 0, bytes = backup.data and backup.data.bytes or 0, name = backup.name, state = backup.problem or 'ok',
      cluster = backup.cluster or '', founding = backup.marks and backup.marks[1] or '', note = table.concat(notes, ', '),
      ['until'] = stretches and moments.until_of(stretches, backup),
    })
  end
  cli.show(rows)
  if stretches then moments.describe(stretches) end
end

--- Returns the backup that --at means, and those before it.
---@param repo repository.Contents
---@param backups repository.Backup[]
---@param at string?
---@return repository.Backup
---@return repository.Backup[] earlier
local function choose(repo, backups, at)
  local first = backups[1] or cli.fail(cli.NO, '%s has no backup yet: `flotilla backup run` makes one', repo.place.name)
  local ms = not options.is_backup(at) and options.at(at)
  local last, index = catalog.last(backups, function(backup) return backup.name == at or ms and backup.time_ms <= ms end)
  if not last and not ms then cli.fail(cli.NO, 'there is no backup %s: `flotilla backup list` shows them', at) end
  if ms and not last then
    cli.fail(cli.NO, 'no backup is that old: the first is of %s%s', native.print_time(first.time_ms), (at or ''):find '^%d+$'
      and ('\na number is a stamp or a time since 1970, so --at %s means %s. Give a date like 2026-01-02, or the whole name of a backup')
        :format(at, native.print_time(ms)) or '')
  end
  assert(last)
  local rival, rival_ms = clocks.find_rival(ms and backups or {}, last, ms or 0)
  if rival then
    cli.warn('a clock was wrong, so it is uncertain which backup is the last up to that time: %s by the order of the backups, but %s '
      .. 'by its own time, %s. For the second, give its name with --at', last.name, rival.name, native.print_time(rival_ms))
  end
  local earlier = {}
  for i = 1, index - 1 do earlier[i] = backups[i] end
  return last, earlier
end

--- Returns the last held backup that is good. One that was held only because its manifest was away does not count.
---@param earlier repository.Backup[]
---@param following repository.Backup
---@return repository.Backup?
local function last_before_loss(earlier, following)
  for i = #earlier, 1, -1 do
    local backup = earlier[i]
    if not backup.problem then
      local has_shrunk = (following.live_rows or 0) < (backup.live_rows or math.huge) / 2
      if backup.held_ms and (has_shrunk or catalog.are_strangers(backup, following)) then return backup end
      following = backup
    end
  end
end

--- Returns the streams that `restore` and `backup show` read. An older backup never silently replaces a damaged one.
---@param given repository.Given
---@param opened repository.Contents?
---@return table[]
function actions.find(given, opened)
  local repo = opened or contents.open_to_read(given)
  local backup, earlier = choose(repo, listed(repo), given.at)
  local good = catalog.last(earlier, catalog.is_good)
  if backup.problem then
    cli.fail(backup.is_unknown and native.FAILED or cli.NO, '%s cannot be restored: %s%s', backup.name, backup.problem,
      good and ('\nfor the last good backup before it, give --at %s'):format(good.name) or '')
  end
  cli.warn('reading the backup of %s%s', native.print_time(backup.time_ms),
    backup.earliest_ms ~= backup.latest_ms and '; a clock was wrong, so that time is an estimate' or '')
  local held = not given.at and last_before_loss(earlier, backup)
  if held then
    cli.warn('after %s most rows were gone, or the cluster was another. For that backup, give its name with --at', held.name)
  end
  return repo:streams_of(backup)
end

--- Returns what `restore` reads: a moment among the changes, or else the streams of a backup.
---@param given repository.Given
---@return repository.Moment|table[]
function actions.find_moment(given)
  local repo = contents.open_to_read(given)
  return moments.find(repo, given.at) or actions.find(given, repo)
end

--- Returns the newest backup if it cannot be restored. One that its run may not have finished does not count.
---@param repo repository.Contents
---@return repository.Backup?
local function lost_newest(repo)
  local newest = catalog.last(repo.backups, function(backup) return backup.has_manifest or not catalog.has_lock(backup, repo.files) end)
  return newest and newest.problem and not newest.is_unknown and newest or nil
end

--- A killed run also leaves files without a manifest, and they stay for long. So those fail the command only if no backup follows.
---@param given repository.Given
function actions.verify(given)
  local repo = contents.open(given.repository, given.key)
  local backups = listed(repo)
  local last = choose(repo, backups, given.at)
  backups = given.at and catalog.chain(last) or backups
  repo:check(backups, true)
  local bad, unknown, is_base = 0, 0, {}
  for i = #backups, 1, -1 do
    local backup = backups[i]
    if backup.problem then
      contents.warn_of(backup)
      if backup.is_unknown then unknown = unknown + 1 else bad = bad + 1 end
    else
      if repo.keys.secret and not is_base[backup] then native.check_rows(repo:streams_of(backup), --[[ with_indexes ]] true) end
      is_base[backup.base or backup] = true
    end
  end
  local bad_changes = not given.at and moments.verify(repo) or 0
  local lost = lost_newest(repo)
  local advice = lost and '\nthe last backup cannot be restored: make a new one now with `flotilla backup run`' or ''
  if bad > 0 then
    cli.fail(cli.NO, '%d of %d backups cannot be restored%s%s', bad, #backups,
      catalog.last(repo.backups, catalog.is_good) and '; `flotilla backup list` shows the others' or '', advice)
  end
  if lost and not given.at then cli.fail(cli.NO, '%s has no manifest%s', lost.name, advice) end
  if bad_changes > 0 then
    cli.fail(cli.NO, 'files of changes are missing or damaged in %d place%s: the time from there to the next backup cannot be restored',
      bad_changes, bad_changes == 1 and '' or 's')
  end
  if unknown > 0 then cli.fail(native.FAILED, '%d of %d backups could not be read: try again later', unknown, #backups) end
  local unlisted = given.at and 0 or #repo.backups - #backups
  cli.warn('%s whole%s; %s', #backups == 1 and '1 backup is' or #backups .. ' backups are',
    unlisted > 0 and (', and %d without a manifest cannot be restored'):format(unlisted) or '',
    repo.keys.secret and 'the rows were checked' or 'with restore.key the rows are checked too')
end

return actions
