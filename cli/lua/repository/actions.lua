-- What the commands do with a repository. cli/repository/repository.c calls these functions.

local catalog = require 'repository.catalog'
local cli = require 'cli'
local contents = require 'repository.contents'
local key_files = require 'repository.key_files'
local manifest = require 'repository.manifest'
local native = require 'repository.native'
local options = require 'repository.options'
local place = require 'repository.place'
local run = require 'repository.run'

local actions = { run = run.back_up, prune = run.prune }

--- Adds what is missing of the keys and the repository, so it may be repeated.
---@param given repository.Given
function actions.init(given)
  local where, folder = place.open(given.repository), (given.keys or '.'):gsub('^$', '.'):gsub('/+$', '') .. '/'
  local restore_key, backup_key = folder .. 'restore.key', folder .. 'backup.key'
  if folder:sub(1, #where.prefix) == where.prefix then cli.usage 'the keys must not be in the repository: give --keys another folder' end
  if not where.is_s3 then native.make_folders(where.prefix) end
  local exists, has_backup_key = contents.manifest_files(where:list(), {})[1], native.read_small(backup_key)
  if not native.read_small(restore_key) then
    if exists then cli.fail(cli.NO, '%s is a repository already. For a new backup.key, put its restore.key into %s', where.name, folder) end
    if has_backup_key then cli.fail(cli.NO, '%s exists without its restore.key: give --keys another folder', backup_key) end
    native.make_folders(folder)
    key_files.write_restore_key(restore_key)
  end
  local keys = exists and contents.open(given.repository, restore_key).keys or key_files.read(restore_key)
  if not has_backup_key then key_files.write_backup_key(backup_key, restore_key) end
  if key_files.read(backup_key).seed ~= keys.seed then cli.fail(cli.NO, '%s belongs to another restore.key: move it away', backup_key) end
  native.put(where.prefix .. 'repository.manifest', manifest.encode({ name = 'repository' }, keys.seed))
  cli.note(('%s is ready.\n%s makes backups, and cannot read them.\n%s alone can read them: move it to a safe place, and keep a copy.\n')
    :format(where.name, backup_key, restore_key))
end

---@param given repository.Given
function actions.list(given)
  local rows = cli.json '[]'
  for i, backup in ipairs(contents.open(given.repository, given.key).backups) do
    rows[i] = cli.record('name time kind rows bytes state', {
      time = native.print_time(backup.ms), kind = backup.parent and 'incremental' or backup.data and 'full' or 'unknown',
      rows = backup.rows or 0, bytes = backup.data and backup.data.bytes or 0, name = backup.name, state = backup.problem or 'ok',
    })
  end
  cli.show(rows)
end

---@param repo repository.Contents
---@param at string?
---@return repository.Backup last
---@return repository.Backup? last_good
local function choose(repo, at)
  local first = repo.backups[1] or cli.fail(cli.NO, '%s has no backup yet: `flotilla backup run` makes one', repo.place.name)
  local last, good = catalog.at(repo.backups, options.at(at))
  if not last then cli.fail(cli.NO, 'no backup is that old: the first is of %s', native.print_time(first.ms)) end
  return assert(last), good
end

---@param repo repository.Contents
---@param backup repository.Backup
---@return table[]
local function streams_of(repo, backup)
  local streams = {}
  for i, link in ipairs(catalog.chain(backup)) do streams[i] = repo:stream(link, 'data', repo.keys.secret) end
  return streams
end

--- Returns the streams that `restore` and `backup show` read. An older backup never silently replaces a damaged one.
---@param given repository.Given
---@return table[]
function actions.find(given)
  local repo = contents.open(given.repository, given.key)
  if not repo.keys.secret then cli.fail(cli.NO, 'this key cannot read backups: give --key the restore.key of the repository') end
  local backup, good = choose(repo, given.at)
  if backup.problem then
    cli.fail(cli.NO, '%s cannot be restored: %s%s', backup.name, backup.problem,
      good and '\nfor the last good backup before it, give --at ' .. native.print_time(good.ms) or '')
  end
  cli.warn('reading the backup of %s', native.print_time(backup.ms))
  return streams_of(repo, backup)
end

---@param given repository.Given
function actions.verify(given)
  local repo = contents.open(given.repository, given.key)
  local last = choose(repo, given.at)
  local backups, bad, is_base = given.at and catalog.chain(last) or repo.backups, 0, {}
  repo:check(backups)
  for i = #backups, 1, -1 do
    local backup = backups[i]
    if backup.problem then
      cli.warn('%s cannot be restored: %s', backup.name, backup.problem)
      bad = bad + 1
    else
      if repo.keys.secret and not is_base[backup] then native.check_rows(streams_of(repo, backup)) end
      is_base[backup.base or backup] = true
    end
  end
  if bad > 0 then cli.fail(cli.NO, '%d of %d backups cannot be restored; `flotilla backup list` shows the others', bad, #backups) end
  cli.warn('%s whole; %s', #backups == 1 and '1 backup is' or #backups .. ' backups are',
    repo.keys.secret and 'the rows were checked' or 'with restore.key the rows are checked too')
end

return actions
