-- The moments that the changes of a repository can restore: for `restore`, `backup list` and `backup verify`.
--
--   backups      B         B            B          B
--   changes    --------------x--------      -------------      x: a damaged file
--   stretches    [===========]          |          [=====]

local archive = require 'repository.archive'
local catalog = require 'repository.catalog'
local cli = require 'cli'
local history = require 'repository.history'
local key_files = require 'repository.key_files'
local native = require 'repository.native'
local options = require 'repository.options'
local place = require 'repository.place'
local settings = require 'repository.settings'
local stamps = require 'repository.stamps'

local moments = {}

local GROUP_BYTES, GROUP_FILES = 64 * 2 ^ 20, 5000 -- a restore has the rows of a group in memory

---@class repository.Moment  for cli/backup/backup_moment.h
---@field streams table[]  of its backup
---@field from any         the stamp of that
---@field head table
---@field groups string[]  the names of its files with rows, oldest first. A line with a slash at its end names the next ones' folder

local function time(ms) return native.print_time(math.max(ms, 0)) end

-- ---- Listing ----

--- Returns all stretches; nil: the repository has no changes.
---@param repo repository.Contents
---@return repository.Stretch[]?
function moments.list(repo) return archive.exists(repo) and archive.stretches(repo.backups, archive.outline(repo)) or nil end

--- Returns up to when the changes continue a backup; empty: none do.
---@param stretches repository.Stretch[]
---@param backup repository.Backup
---@return string
function moments.until_of(stretches, backup)
  local until_ms
  for _, stretch in ipairs(stretches) do -- two processes may have begun a chain each
    local continues = stretch.files[1] and catalog.last(stretch.backups, function(its) return its == backup end)
    if continues then until_ms = math.max(until_ms or 0, stretch.to_ms) end
  end
  return until_ms and time(until_ms) or ''
end

--- Prints the stretches, and returns how many are cut short by a file.
---@param stretches repository.Stretch[]
---@return integer
function moments.describe(stretches)
  local cut = 0
  for _, stretch in ipairs(stretches) do
    cli.warn('any moment from %s to %s can be restored%s', time(stretch.from_ms), time(stretch.to_ms),
      stretch.cut_by and '; then ' .. stretch.cut_by or '')
    if stretch.is_replaced then
      cli.warn('then another cluster took over; for later times of the old one, give --cluster %s', stretch.backups[1].marks[1])
    end
    cut = cut + (stretch.cut_by and 1 or 0)
  end
  if not stretches[1] then cli.warn 'the repository has changes, but none of them follows a good backup' end
  return cut
end

--- Reads all files of changes, and returns in how many places one that a restore would need is missing or damaged.
---@param repo repository.Contents
---@return integer
function moments.verify(repo)
  if not archive.exists(repo) then return 0 end
  local count, bytes = 0, 0
  archive.in_batches(repo, archive.folders(repo), function(files)
    local readable = {}
    for _, file in ipairs(files) do readable[#readable + 1] = not file.has_wrong_size and file or nil end
    archive.read(repo, readable, function(file, changes)
      if changes and repo.keys.secret then
        settings.decode(archive.unseal(repo, changes.sealed_settings))
        native.find_changes(archive.unseal(repo, changes.sealed_rows), { id = 0 })
      end
      count, bytes = count + 1, bytes + file.bytes
      cli.progress(count, bytes)
    end)
  end)
  cli.progress()
  return moments.describe(archive.stretches(repo.backups, archive.outline(repo)))
end

-- ---- Choosing ----

--- Returns the stretch that has a time, and the stamp of that. After a clock was set back, several have it.
---@param stretches repository.Stretch[]
---@param ms number
---@return repository.Stretch?
---@return any stamp
local function stretch_at(stretches, ms)
  for i = #stretches, 1, -1 do
    local stretch = stretches[i]
    for k = #stretch.files, 1, -1 do
      local file = stretch.files[k]
      local has_time = ms <= file.to_ms and (ms > file.from_ms or ms == file.to_ms or k == 1 and ms == file.from_ms)
      local stamp = has_time and stamps.at_time(file, ms)
      if stamp and stamp >= stretch.from and stamp <= stretch.to then return stretch, stamp end
    end
  end
end

--- Fails because no stretch has a time, and names the nearest moments.
---@param repo repository.Contents
---@param stretches repository.Stretch[]
---@param ms number
local function refuse(repo, stretches, ms)
  local before, after, cut_by = -math.huge, math.huge, nil
  for _, backup in ipairs(repo.backups) do
    if not backup.problem and backup.time_ms <= ms then before = math.max(before, backup.time_ms) end
    if not backup.problem and backup.time_ms > ms then after = math.min(after, backup.time_ms) end
  end
  for _, stretch in ipairs(stretches) do
    if stretch.to_ms <= ms and stretch.to_ms >= before then before, cut_by = stretch.to_ms, stretch.cut_by end
  end
  local nearest = { before > -math.huge and '--at ' .. time(before) or nil }
  nearest[#nearest + 1] = after < math.huge and '--at ' .. time(after) or nil
  local why = after < math.huge and 'the repository lacks the changes of that time' or 'the repository does not reach so far'
  cli.fail(cli.NO, '%s cannot be restored: %s%s', time(ms), cut_by or why,
    nearest[1] and ('\nfor the nearest moment%s, give %s'):format(nearest[2] and 's' or '', table.concat(nearest, ' or ')) or '')
end

--- Returns the last file up to a time, in the history of a backup. Of two clusters, the one with the later chain counts.
---@param repo repository.Contents
---@param files repository.ChangesFile[]
---@param backup repository.Backup?
---@param ms number
---@return repository.ChangesFile?
local function last_file(repo, files, backup, ms)
  local last ---@type repository.ChangesFile?
  for _, file in ipairs(files) do
    if file.from_ms < ms and history.may_continue(repo, backup, file) then
      if last and file.chain.mark ~= last.chain.mark then
        last = file.chain.start > last.chain.start and file or last
      elseif not last or file.to > last.to then
        last = file
      end
    end
  end
  return last
end

--- Returns the stretch and the stamp that --at means; nil: it means a backup.
---@param repo repository.Contents
---@param files repository.ChangesFile[]
---@param ms number
---@param wants_latest boolean  the last moment up to then will do
---@param is_date boolean       like the time of a backup, a date never means what a rollback has undone by then
---@return repository.Stretch?
---@return any stamp
local function choose(repo, files, ms, wants_latest, is_date)
  local stretches = archive.stretches(repo.backups, files)
  local stretch, stamp = stretch_at(stretches, ms)
  local backup = catalog.last(repo.backups, function(its) return its.has_manifest and its.time_ms <= ms end)
  local is_undone = stretch and history.is_undone(stretch.files[1].chain, backup)
  if stretch and not (is_undone and (is_date or assert(backup).time_ms == ms)) then return stretch, stamp end
  local last = last_file(repo, files, backup, ms)
  if backup and backup.time_ms == ms then return nil end
  if not wants_latest and (last or backup and archive.has_earlier(repo, backup)) then return refuse(repo, stretches, ms) end
  if not last or backup and backup.stamp and u64(backup.stamp) >= last.to then return nil end
  for _, its in ipairs(stretches) do
    if its.to == last.to and its.backups[1].marks[1] == last.chain.mark then return its, its.to end
  end
  if backup and backup.marks and backup.marks[1] ~= last.chain.mark then
    cli.warn('a new or recovered cluster has changes, but no backup yet; for the one before it, give --cluster %s', backup.marks[1])
  end
  return refuse(repo, stretches, math.min(last.to_ms, ms))
end

--- Reads the files up to a stamp, and returns the moment; nil: one of them is damaged, or gone.
---@param repo repository.Contents
---@param stretch repository.Stretch
---@param stamp any
---@return repository.Moment?
local function read_moment(repo, stretch, stamp)
  local base = assert(catalog.last(stretch.backups, function(backup) return u64(backup.stamp) <= stamp end))
  local moment = { streams = repo:streams_of(base), from = u64(base.stamp), groups = {} }
  local all, group, ms, count, bytes = settings.of_backup(native.read_head(moment.streams)), { bytes = 0 }, stretch.from_ms, 0, 0
  local function end_group()
    moment.groups[#moment.groups + 1], group = group[1] and table.concat(group, '\n'), { bytes = 0 }
  end
  local reached = archive.read_stretch(repo, stretch, moment.from, stamp, function(file, changes)
    if not changes then return end
    settings.apply(all, (settings.decode(archive.unseal(repo, changes.sealed_settings))), moment.from, stamp)
    if changes.row_bytes > 0 then
      if #group >= GROUP_FILES or group.bytes + changes.row_bytes > GROUP_BYTES then end_group() end
      group[#group + 1] = file.folder ~= group.folder and file.folder .. '/' or nil
      group[#group + 1], group.folder, group.bytes = file.name, file.folder, group.bytes + changes.row_bytes
    end
    ms, count, bytes = stamps.time_at(file, file.to < stamp and file.to or stamp), count + 1, bytes + file.bytes
    cli.progress(count, bytes)
  end)
  cli.progress()
  if reached < stamp then return nil end
  end_group()
  cli.warn('reading the moment %s: the backup of %s, and %d file%s of changes', time(ms), time(base.time_ms), count,
    count == 1 and '' or 's')
  if settings.lacking(all) then
    cli.warn('this moment lacks "%s", which was being restored during that backup: the next backup has it', settings.lacking(all))
  end
  settings.warn_of_doubts(all)
  moment.head = settings.head(all, stamp)
  return moment
end

--- Fails if a time or a whole day is still to come, also by the clock that has dated the repository.
---@param repo repository.Contents
---@param files repository.ChangesFile[]  up to that time
---@param at string?
local function refuse_future(repo, files, at)
  local ms, reached = options.at(at, options.is_date(at) and 'since' or nil), native.describe_process().now_ms
  for _, backup in ipairs(repo.backups) do reached = math.max(reached, backup.time_ms) end
  for _, file in ipairs(files) do reached = math.max(reached, file.to_ms) end
  if ms > reached and ms < math.huge then cli.usage('--at: %s is in the future. For the latest moment, leave out --at', time(ms)) end
end

--- Returns the moment that --at means, once all its files were read; nil: it means a backup.
---@param repo repository.Contents
---@param at string?
---@return repository.Moment?
function moments.find(repo, at)
  if options.is_backup(at) then return nil end
  if not archive.exists(repo) then return refuse_future(repo, {}, at) end
  local ms = options.at(at)
  ms = ms < math.huge and math.floor(ms) or ms
  local base = catalog.last(repo.backups, function(backup) return not backup.problem and backup.time_ms <= ms end)
  local last = catalog.last(repo.backups, function(backup) return backup.has_manifest and backup.time_ms <= ms end)
  while true do -- a file that turns out to be damaged changes the stretches
    local files = archive.outline(repo, base and u64(base.stamp), ms)
    refuse_future(repo, files, at)
    local stretch, stamp = choose(repo, files, ms, ms == math.huge or options.is_date(at), options.is_date(at))
    if not stretch then return nil end
    local moment = read_moment(repo, stretch, stamp)
    if moment and last and not last.stamp then
      cli.warn('another cluster may have replaced this one: %s would tell, but %s', last.name, last.problem)
    end
    if moment and not at then cli.warn('for the same moment in another command, give --at %s', time(stretch.to_ms)) end
    if moment then return moment end
  end
end

--- Returns the rows of a group of files.
---@param given { repository: string, key: string?, with: string }
---@return string
function moments.read_group(given)
  local repo, files, rows = { place = place.open(given.repository), keys = key_files.read(given.key) }, {}, {}
  local folder = {}
  for name, slash in given.with:gmatch '([^\n/]+)(/?)' do
    if slash == '' then table.insert(files, archive.file_named(folder, name)) else folder.name = name end
  end
  archive.read(repo, files, function(file, changes)
    if not changes then cli.fail(cli.NO, '%s was changed', archive.path_of(file)) end
    rows[#rows + 1] = archive.unseal(repo, assert(changes).sealed_rows)
  end)
  return table.concat(rows)
end

return moments
