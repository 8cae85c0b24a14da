-- The files of changes in a repository (docs/internals/changes.md). Each has all changes of the cluster in a span of stamps.
--
--   changes/FIRST-MARK-RECOVERIES-START/FROM-TO-FROM_MS-TO_MS-BYTES
--           |     '------ chain ------'  '------ span -------'
--           '-- TO, rounded down to half an hour
--
-- A *chain* is a time without a gap. Its files need no numbers and no lock: whoever has fetched a span has got the same rows, so any
-- files that cover the stamps will do. The signature covers the path, so a listing says what a reading would confirm.

local cli = require 'cli'
local entries = require('repository.place').entries
local history = require 'repository.history'
local native = require 'repository.native'
local stamps = require 'repository.stamps'

local archive = {}

local FORMAT, SIGNATURE_BYTES = 1, 64
local TOP, MARKER = 'changes', 'changes.exist' -- a listing of S3 shows no folders
local FOLDER, FILE = '^(%d+)%-((%x+)%-(%d+)%-(%d+))$', '^(%d+)%-(%d+)%-(%d+)%-(%d+)%-(%d+)$'
local DOWNLOAD_BYTES, DOWNLOAD_FILES = 32 * 2 ^ 20, 500
local FILE_BYTES_MAX = 2 ^ 30
local FOLDER_STAMPS = 1800000 * stamps.PER_MS -- its files fit into one page of a listing in S3

---@class repository.Chain
---@field id string
---@field mark string        the first of its cluster's marks
---@field recoveries number  of its cluster
---@field start any          its first stamp

---@class repository.ChangesFile: repository.Span
---@field folder string
---@field name string
---@field chain repository.Chain
---@field bytes number
---@field stored_ms number   by the clock of the storage
---@field problem string?    why it is damaged
---@field is_marked boolean  a reading has found that, and has left NAME.damaged

---@class repository.Changes  the content of a file
---@field next_ms number     after this time the follower writes the next one at the latest
---@field row_bytes number
---@field sealed_settings string
---@field sealed_rows string

---@param mark string
---@param recoveries number
---@param start any
---@return repository.Chain
function archive.new_chain(mark, recoveries, start)
  return { id = ('%s-%d-%s'):format(mark, recoveries, stamps.text(start)), mark = mark, recoveries = recoveries, start = start }
end

---@param file { folder: string, name: string }
---@return string
function archive.path_of(file) return ('%s/%s/%s'):format(TOP, file.folder, file.name) end

---@param repo repository.Contents
---@param folder string
---@return repository.Place
local function place_of(repo, folder) return repo.place:within(TOP .. '/' .. folder) end

-- ---- Listing ----

--- Returns true if the last listing of the repository has shown that it has changes.
---@param repo repository.Contents
---@return boolean
function archive.exists(repo) return repo.files[repo.place.is_s3 and MARKER or TOP] ~= nil end

---@param digits string?
---@return any stamp  nil: these are not the digits of one
local function stamp_of(digits) return digits and #digits == 20 and digits < '18446744073709551616' and u64(digits) or nil end

--- Returns the folders, oldest first.
---@param repo repository.Contents
---@return { name: string, first: any, chain: repository.Chain }[]
function archive.folders(repo)
  local folders, chains = {}, {}
  for _, name in ipairs(archive.exists(repo) and repo.place:within(TOP):list_folders() or {}) do
    local first, id, mark, recoveries, start = name:match(FOLDER)
    if stamp_of(first) and stamp_of(start) then
      chains[id] = chains[id] or { id = id, mark = mark, recoveries = tonumber(recoveries), start = u64(start) }
      folders[#folders + 1] = { name = name, first = u64(first), chain = chains[id] }
    end
  end
  table.sort(folders, function(a, b) return a.name < b.name end)
  return folders
end

---@param folder { name: string, chain: repository.Chain }
---@param name string
---@return repository.ChangesFile?
function archive.file_named(folder, name)
  local from, to, from_ms, to_ms, bytes = name:match(FILE)
  if not (stamp_of(from) and stamp_of(to)) or from >= to or #from_ms + #to_ms > 28 or tonumber(bytes) > FILE_BYTES_MAX then return nil end
  return {
    folder = folder.name, name = name, chain = folder.chain, from = u64(from), to = u64(to), from_ms = tonumber(from_ms),
    to_ms = tonumber(to_ms), bytes = tonumber(bytes), stored_ms = 0, is_marked = false,
  }
end

--- Calls `each` for the files of a folder, by their first stamps.
---@param repo repository.Contents
---@param folder { name: string, chain: repository.Chain }
---@param each fun(file: repository.ChangesFile)
local function visit(repo, folder, each)
  local listing, is_marked = place_of(repo, folder.name):listing(), {}
  for name in entries(listing) do is_marked[name:match '^([^.]*)%.damaged$' or ''] = true end
  for name, bytes, ms in entries(listing) do
    local file = archive.file_named(folder, name)
    if file then
      file.stored_ms, file.is_marked = assert(tonumber(ms)), is_marked[name] or false
      file.problem = tonumber(bytes) ~= file.bytes and 'has a wrong size' or file.is_marked and 'was changed' or nil
      each(file)
    end
  end
end

--- Returns the files that end from `since` up to `up_to`, and some others, by their first stamps.
---@param repo repository.Contents
---@param since any  nil: from the first
---@param up_to any  nil: to the last
---@return repository.ChangesFile[]
function archive.list(repo, since, up_to)
  local files = {}
  for _, folder in ipairs(archive.folders(repo)) do
    if not (since and folder.first < since - since % FOLDER_STAMPS or up_to and folder.first > up_to) then
      visit(repo, folder, function(file) files[#files + 1] = file end)
    end
  end
  table.sort(files, function(a, b) return a.name < b.name end)
  return files
end

--- Returns the intact file with the highest stamp among the wanted chains.
---@param repo repository.Contents
---@param is_wanted fun(chain: repository.Chain): boolean
---@param limit any  later stamps do not count; nil: all do
---@return repository.ChangesFile?
function archive.last_file(repo, is_wanted, limit)
  local folders, last = archive.folders(repo), nil
  local function consider(file)
    if not file.problem and file.to <= (limit or file.to) and (not last or file.to > last.to) then last = file end
  end
  for i = #folders, 1, -1 do
    if is_wanted(folders[i].chain) then visit(repo, folders[i], consider) end
    if last and (i == 1 or folders[i - 1].first < folders[i].first) then return last end -- another chain may have the same half hour
  end
end

--- Returns true if the cluster of a backup has files that archive.list() leaves out as too early for it.
---@param repo repository.Contents
---@param backup repository.Backup
---@return boolean
function archive.has_earlier(repo, backup)
  for _, folder in ipairs(backup.marks and archive.folders(repo) or {}) do
    if folder.chain.mark == backup.marks[1] and folder.first + FOLDER_STAMPS <= u64(backup.stamp) then return true end
  end
  return false
end

-- ---- Writing ----

---@param file { folder: string, name: string }
---@param body string
---@return string
local function signed_text(file, body) return 'flotilla_changes ' .. archive.path_of(file) .. ' ' .. native.hash(body) end

---@class repository.NewFile: repository.Span
---@field folder string
---@field name string
---@field text string

--- Makes a file: a signature, a line of numbers, and two sealed boxes.
---@param keys repository.Keys
---@param chain repository.Chain
---@param span repository.Span
---@param content { rows: string, settings: string }
---@param next_ms number
---@return repository.NewFile
function archive.make(keys, chain, span, content, next_ms)
  local settings, rows = native.seal(content.settings, keys.recipient), native.seal(content.rows, keys.recipient)
  local body = ('%d %d %d %d\n'):format(FORMAT, next_ms, #content.rows, #settings) .. settings .. rows
  local folder = stamps.text(span.to - span.to % FOLDER_STAMPS) .. '-' .. chain.id
  local file = { folder = folder, from = span.from, to = span.to, from_ms = span.from_ms, to_ms = span.to_ms }
  file.name = ('%s-%s-%.0f-%.0f-%d'):format(stamps.text(span.from), stamps.text(span.to), span.from_ms, span.to_ms, SIGNATURE_BYTES + #body)
  file.text = native.sign(signed_text(file, body), keys.seed) .. body
  return file
end

--- Writes a file, and reads it back. Another call may follow a failure.
---@param repo repository.Contents
---@param file repository.NewFile
---@return string? problem
function archive.put(repo, file)
  local place, problem = place_of(repo, file.folder), nil
  if not place.is_s3 then
    -- A disk that is no longer mounted must not get a new, empty repository.
    if not native.try('read_small', repo.place.prefix .. 'repository.manifest') then
      return repo.place.name .. ' is no longer a repository'
    end
    problem = select(2, native.try('make_folders', place.prefix))
  elseif not archive.exists(repo) then
    problem = repo.place:try_put(MARKER, '')
  end
  problem = problem or place:try_put(file.name, file.text)
  if problem then return problem end
  repo.files[place.is_s3 and MARKER or TOP] = { name = TOP, bytes = 0, ms = 0 }
  local text, unread = place:read({ { name = file.name, bytes = #file.text } }, FILE_BYTES_MAX)
  return unread or text ~= file.text and repo.place.name .. ' does not return what was written' or nil
end

--- Divides files into groups of one folder each.
---@param files repository.ChangesFile[]
---@return repository.ChangesFile[][]
local function groups_of(files)
  local groups, group, bytes = {}, {}, 0
  for _, file in ipairs(files) do
    if not group[1] or group[1].folder ~= file.folder or #group == DOWNLOAD_FILES or bytes + file.bytes > DOWNLOAD_BYTES then
      group, bytes = {}, 0
      groups[#groups + 1] = group
    end
    group[#group + 1], bytes = file, bytes + file.bytes
  end
  return groups
end

--- Deletes files up to the first failure, and the local folders that are empty then.
---@param repo repository.Contents
---@param files repository.ChangesFile[]  oldest first, so that the rest has no hole
---@return string? problem
function archive.remove(repo, files)
  for i, group in ipairs(groups_of(files)) do
    local place, names = place_of(repo, group[1].folder), {}
    for _, file in ipairs(group) do
      names[#names + 1] = file.name
      names[#names + 1] = file.is_marked and file.name .. '.damaged' or nil
    end
    local problem = i == 1 and place:try_remove { names[1] } or place:try_remove(names) -- the credentials may be unable to delete
    if problem then return problem end
    if not place.is_s3 then native.try('remove_file', place.prefix:sub(1, -2)) end
  end
end

-- ---- Reading ----

---@param keys repository.Keys
---@param file repository.ChangesFile
---@param text string
---@return repository.Changes?  nil: the signature is wrong
local function decode(keys, file, text)
  local body = text:sub(SIGNATURE_BYTES + 1)
  if #text ~= file.bytes or not native.is_signed(signed_text(file, body), keys.seed, text:sub(1, SIGNATURE_BYTES)) then return nil end
  local format, next_ms, row_bytes, settings_bytes, at = body:match '^(%d+) (%d+) (%d+) (%d+)\n()'
  if tonumber(format or '') ~= FORMAT then
    cli.fail(native.FAILED, '%s has a later format: use a newer version of flotilla', archive.path_of(file))
  end
  local rows_at = at + tonumber(settings_bytes)
  return {
    next_ms = tonumber(next_ms), row_bytes = tonumber(row_bytes),
    sealed_settings = body:sub(at, rows_at - 1), sealed_rows = body:sub(rows_at),
  }
end

--- Reads one file. Wrong bytes count as damage if a second reading confirms them. A request that fails ends the command.
---@param repo repository.Contents
---@param file repository.ChangesFile
---@return repository.Changes?
local function read_alone(repo, file)
  local place = place_of(repo, file.folder)
  for _ = 1, 2 do
    local text, problem = place:persist(place.read, place, { file }, file.bytes)
    if problem then cli.fail(native.FAILED, '%s may be whole, but could not be read: %s', archive.path_of(file), problem) end
    local changes = decode(repo.keys, file, text)
    if changes then return changes end
  end
end

--- Notes in the file, and for later listings, what a reading has shown.
---@param repo repository.Contents
---@param file repository.ChangesFile
---@param is_whole boolean
local function note_reading(repo, file, is_whole)
  local place, mark = place_of(repo, file.folder), file.name .. '.damaged'
  file.problem = not is_whole and 'was changed' or nil
  if is_whole and file.is_marked then place:try_remove { mark } end
  if not is_whole and not file.is_marked then place:try_put(mark, '') end -- a repository may be read-only
  file.is_marked = not is_whole
end

--- Reads files, many with each request, and calls `each` for them in order, until that returns true.
---@param repo repository.Contents
---@param files repository.ChangesFile[]  with the right sizes
---@param each fun(file: repository.ChangesFile, changes: repository.Changes?): any  without `changes`, the file is damaged
function archive.read(repo, files, each)
  for _, group in ipairs(groups_of(files)) do
    local joined, at = group[2] and place_of(repo, group[1].folder):read(group, DOWNLOAD_BYTES) or '', 1
    for _, file in ipairs(group) do
      local changes = decode(repo.keys, file, joined:sub(at, at + file.bytes - 1)) or read_alone(repo, file)
      at = at + file.bytes
      note_reading(repo, file, changes ~= nil)
      if each(file, changes) then return end
    end
  end
end

-- ---- What can be restored ----

---@class repository.Stretch: repository.Span  every stamp in it can be restored; also `from`, which is that of a backup
---@field backups repository.Backup[]     the good ones in it
---@field files repository.ChangesFile[]  each has stamps that those before it lack
---@field cut_by string?                  the file that ends it, although its chain goes on
---@field is_replaced boolean?            another cluster ends it, although its chain goes on

--- Returns true if a backup is of the cluster, and of the time, of a chain.
---@param chain repository.Chain
---@param backup repository.Backup
---@return boolean
function archive.may_follow(chain, backup)
  return not backup.problem and (backup.marks or {})[1] == chain.mark and u64(backup.stamp) >= chain.start
    and not history.is_undone(chain, backup)
end

--- Moves the end of a path over the next file, and returns true, if that continues it.
---@param tip { stamp: any, beyond: repository.ChangesFile? }  the end, and the first file that it does not reach
---@param file repository.ChangesFile
---@return boolean
local function extend(tip, file)
  if file.to <= tip.stamp then return false end
  local continues = file.from <= tip.stamp and not file.problem
  if continues then tip.stamp, tip.beyond = file.to, nil else tip.beyond = tip.beyond or file end
  return continues
end

--- Returns the files that follow a stamp without a hole, and the first one that they do not reach.
---@param files repository.ChangesFile[]  by their first stamps
---@param stamp any
---@return repository.ChangesFile[]
---@return repository.ChangesFile? beyond
function archive.path_from(files, stamp)
  local path, tip = {}, { stamp = stamp }
  for _, file in ipairs(files) do
    if extend(tip, file) then path[#path + 1] = file end
  end
  return path, tip.beyond
end

--- Returns where the path of a chain from a stamp ends, and the first file beyond it. Only one listing is in memory at a time.
---@param repo repository.Contents
---@param chain repository.Chain
---@param stamp any
---@return any stamp
---@return repository.ChangesFile? beyond
function archive.reach(repo, chain, stamp)
  local tip = { stamp = stamp }
  for _, folder in ipairs(archive.folders(repo)) do
    if folder.chain.id == chain.id and folder.first + FOLDER_STAMPS > tip.stamp then
      visit(repo, folder, function(file) extend(tip, file) end)
    end
  end
  return tip.stamp, tip.beyond
end

--- Says why a path does not reach the file `beyond`.
---@param stamp any  where the path ends
---@param beyond repository.ChangesFile
---@return string
function archive.describe_hole(stamp, beyond)
  if beyond.from <= stamp then return ('%s %s'):format(archive.path_of(beyond), beyond.problem) end
  return ('the file %s/*/*-%s-* is missing, with the changes up to %s')
    :format(TOP, stamps.text(beyond.from), native.print_time(beyond.from_ms))
end

---@param backup repository.Backup
---@param files repository.ChangesFile[]
---@param successor repository.Backup?  the stretch ends before it
---@return repository.Stretch
local function stretch_from(backup, files, successor)
  local stamp = u64(backup.stamp)
  local path, beyond = archive.path_from(files, stamp)
  local final = path[#path] or { to = stamp, to_ms = backup.time_ms }
  local stretch = {
    backups = { backup }, files = path, from = stamp, from_ms = path[1] and stamps.time_at(path[1], stamp) or backup.time_ms,
    to = final.to, to_ms = final.to_ms, cut_by = beyond and archive.describe_hole(final.to, beyond),
  }
  local end_ms = successor and math.max(math.ceil(successor.time_ms) - 1, stretch.from_ms) or math.huge
  if stretch.to_ms <= end_ms then return stretch end
  while path[2] and path[#path].from_ms >= end_ms do path[#path] = nil end
  stretch.to, stretch.to_ms, stretch.cut_by, stretch.is_replaced = stamps.at_time(path[#path], end_ms), end_ms, nil, true
  return stretch
end

--- Returns the backups in a chain, oldest first. One with a higher stamp than the next is from before a rollback.
---@param chain repository.Chain
---@param backups repository.Backup[]
---@param limit any  the last stamp of the chain
---@return repository.Backup[]
local function backups_in(chain, backups, limit)
  local found = {}
  for i = #backups, 1, -1 do
    if archive.may_follow(chain, backups[i]) and u64(backups[i].stamp) <= limit then
      table.insert(found, 1, backups[i])
      limit = u64(backups[i].stamp)
    end
  end
  return found
end

--- Returns the stretches, in the order of their first backups.
---@param backups repository.Backup[]
---@param files repository.ChangesFile[]  by their first stamps
---@return repository.Stretch[]
function archive.stretches(backups, files)
  local stretches, chains, files_of, successors = {}, {}, {}, history.successors(backups)
  for _, file in ipairs(files) do
    if not files_of[file.chain.id] then chains[#chains + 1], files_of[file.chain.id] = file.chain, {} end
    table.insert(files_of[file.chain.id], file)
  end
  for _, chain in ipairs(chains) do
    local its_files, last = files_of[chain.id], nil
    local its_backups = backups_in(chain, backups, its_files[#its_files].to)
    for i, backup in ipairs(its_backups) do
      local stamp = u64(backup.stamp)
      local is_superseded = i < #its_backups or successors[backup] or history.is_undone(chain, backups[#backups])
      if last and stamp <= last.to and successors[backup] == successors[last.backups[1]] then
        table.insert(last.backups, backup)
      elseif its_files[1].from <= stamp or not is_superseded then -- else the changes after it have expired
        last = stretch_from(backup, its_files, successors[backup])
        stretches[#stretches + 1] = last
      end
    end
  end
  table.sort(stretches, function(a, b) return a.backups[1].name .. stamps.text(a.to) < b.backups[1].name .. stamps.text(b.to) end)
  return stretches
end

return archive
