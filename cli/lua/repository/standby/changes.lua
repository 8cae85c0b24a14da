-- Which change files continue a generation of a standby, and their division into pieces.

local archive = require 'repository.archive'
local catalog = require 'repository.catalog'
local history = require 'repository.history'
local native = require 'repository.native'
local settings = require 'repository.settings'
local token = require 'repository.standby.token'

local changes = {}

local PIECE_BYTES = 64 * 2 ^ 20
local MARKS_MAX = 16

---@class repository.Piece  files that are written together
---@field rows string[]
---@field bytes number
---@field events repository.Event[]
---@field last repository.ChangesFile
---@field next_ms number
---@field changed string?  as in a position

---@param backup repository.Backup
---@return repository.Position
function changes.position_of(backup)
  return {
    backup = backup.name, stamp = backup.stamp, done = backup.stamp, begun = backup.stamp, protected = backup.stamp,
    done_ms = math.floor(backup.time_ms),
    marks = backup.marks and { unpack(backup.marks, 1, math.min(#backup.marks, MARKS_MAX)) }, undone = backup.undone and backup.undone[1],
  }
end

--- Returns the last good backup. One of another cluster must not replace the data of this one.
---@param repo repository.Contents
---@param at repository.Position
---@return repository.Backup?
function changes.last_backup(repo, at)
  return (catalog.last(repo.backups, function(its) return not its.problem and not catalog.are_strangers(at, its) end))
end

--- Returns how a position changes before the first row of a piece is written, and after the last.
---@param at repository.Position
---@param piece repository.Piece
---@return table before
---@return table after
function changes.steps_of(at, piece)
  local last = piece.last
  return { begun = tostring(last.to > u64(at.begun) and last.to or at.begun), recoveries = last.chain.recoveries },
    { done = tostring(last.to), protected = tostring(last.to), done_ms = last.to_ms, next_ms = piece.next_ms, changed = piece.changed }
end

--- Reads files, up to the first damaged one.
---@param repo repository.Contents
---@param files repository.ChangesFile[]
---@param write fun(piece: repository.Piece)
---@param present any?  a stamp. Files beyond it may have to wait, so they share no piece with earlier ones
local function read_pieces(repo, files, write, present)
  local piece = { rows = {}, bytes = 0, events = {} }
  local function flush()
    if piece.last then write(piece) end
    piece = { rows = {}, bytes = 0, events = {} }
  end
  archive.read(repo, files, function(file, content)
    if not content then return true end
    if present and piece.last and piece.last.to <= present and file.to > present then flush() end
    table.insert(piece.rows, archive.unseal(repo, content.sealed_rows))
    for _, event in ipairs(settings.decode(archive.unseal(repo, content.sealed_settings))) do table.insert(piece.events, event) end
    piece.bytes, piece.last, piece.next_ms = piece.bytes + content.row_bytes, file, content.next_ms
    if content.row_bytes > 0 then piece.changed = tostring(file.from) end
    if piece.bytes >= PIECE_BYTES then flush() end
  end)
  flush()
end

--- Returns the files that may continue a position: those of its cluster, without a recovery between. They may be of any chain.
---@param at repository.Position
---@param files repository.ChangesFile[]
---@return repository.ChangesFile[]
local function own_files(at, files)
  local mark, own, loaded_in = (at.marks or {})[1], {}, nil
  for _, file in ipairs(files) do
    local chain = file.chain
    local is_earlier = chain.mark == mark and chain.start <= u64(at.done)
    if is_earlier and not (loaded_in and loaded_in.start > chain.start) then loaded_in = chain end
  end
  local recoveries = at.recoveries or loaded_in and loaded_in.recoveries
  for _, file in ipairs(files) do own[#own + 1] = file.chain.mark == mark and file.chain.recoveries == recoveries and file or nil end
  return own
end

--- Returns true if a backup shows a rollback that a position has not followed. Its stamps are then no guide.
---@param at repository.Position
---@param backup repository.Backup?
---@return boolean
function changes.is_rolled_back(at, backup)
  if not backup or backup.name <= at.backup then return false end
  if at.stamp and u64(backup.stamp) < u64(at.stamp) then return true end
  return backup.undone ~= nil and backup.undone[1] ~= tostring(at.undone)
end

--- Returns the files from a position on, without those of another history.
---@param repo repository.Contents
---@param at repository.Position
---@param is_exact boolean?
---@return repository.ChangesFile[]
---@return boolean has_more
local function list_files(repo, at, is_exact)
  local backup, successor = history.last_of(repo.backups, at), history.replacement(repo.backups, at)
  local files, listed, has_more = {}, archive.poll(repo, u64(at.done), is_exact)
  for _, file in ipairs(listed) do
    local is_late = successor and file.to_ms >= successor.time_ms and file.from >= u64(at.begun)
    files[#files + 1] = not is_late and history.may_continue(repo, backup, file) and file or nil
  end
  return files, has_more
end

--- Writes all files that follow a position. Returns why later ones cannot be reached, if there are any: that is a *gap*.
---@param repo repository.Contents
---@param at repository.Position
---@param write fun(piece: repository.Piece)  advances `at`
---@param is_exact boolean?  as for archive.poll()
---@param present any?       the standby's clock
---@return string? gap
function changes.catch_up(repo, at, write, is_exact, present)
  if changes.is_rolled_back(at, history.last_of(repo.backups, at)) then return 'the first cluster was rolled back' end
  local before, files, has_more = u64(at.done), list_files(repo, at, is_exact)
  local own = own_files(at, files)
  read_pieces(repo, (archive.path_from(own, before)), write, present)
  local done = u64(at.done)
  if has_more and done > before then return changes.catch_up(repo, at, write, is_exact, present) end
  local _, beyond = archive.path_from(own, done)
  if beyond and beyond.chain.start <= done then return archive.describe_hole(done, beyond) end
  for _, file in ipairs(files) do
    if file.to > done then return ('the repository lacks the changes after %s'):format(native.print_time(at.done_ms)) end
  end
end

--- Advances a position over all files that follow it, for a caller that writes no rows.
---@param repo repository.Contents
---@param at repository.Position
---@param look fun(piece: repository.Piece)
---@return string? gap
function changes.skim(repo, at, look)
  return changes.catch_up(repo, at, function(piece)
    look(piece)
    for _, fields in ipairs { changes.steps_of(at, piece) } do token.merge(at, fields) end
  end)
end

return changes
