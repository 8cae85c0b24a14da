-- Brings a standby as far as its repository reaches: with change files where they lead on, and with a backup only after a gap.

local archive = require 'repository.archive'
local catalog = require 'repository.catalog'
local changes = require 'repository.standby.changes'
local cli = require 'cli'
local history = require 'repository.history'
local home = require 'repository.standby.home'
local journal = require 'repository.standby.journal'
local posix = require 'posix'
local protection = require 'repository.standby.protection'
local reload = require 'repository.standby.reload'
local replica = require 'repository.standby.replica'
local room = require 'repository.standby.room'
local settings = require 'repository.settings'
local stamps = require 'repository.stamps'
local token = require 'repository.standby.token'

local update = {}

local LIST_MS = 10000       -- it looks this often at the backups
local LATER_MS = 60000      -- a backup has much more than the standby if it is later by this much
local ENDED_MS = 86400000   -- and if by this much, `backup follow` is taken to have ended for good
local AHEAD_MS = 5000       -- rows whose stamps are less far ahead of the standby's clock are accepted at the next try
local DISK_BYTES_PER_BYTE = 4 -- of a piece: the journal and the rows, each in the log and in the engine

---@class repository.Standby
---@field given repository.Given
---@field repo repository.Contents
---@field token repository.Token
---@field home repository.Home
---@field replica repository.Replica  the generation that a promotion takes
---@field reload repository.Reload?   the next one
---@field is_tidy boolean?            the cluster has no namespaces of other generations
---@field filled { at: number, wait_ms: number, free: number, problem: string }?  the last load has filled the disks
---@field reason string?              for the load that has begun, as printed
---@field list_at number              posix.now() of the next listing of the backups
---
---@field planned string?             the policy whose rules hold for all namespaces. From here on, the fields are of protection.lua
---@field imported string?            the users and namespaces of the last import
---@field user_problem string?        of that import
---@field has_own_policy boolean?
---@field refused table?              the last refusal of rows, if it stands
---@field ahead repository.Position?  how far it has read since then

--- Takes the standby over, and finishes what was begun. That needs no repository. It must follow any failure.
---@param s repository.Standby
---@param promotes boolean
function update.open(s, promotes)
  s.token:take(promotes)
  s.home = home.open(s.token)
  s.replica = replica.new(s.token, s.token.state.generation, s.home.settings)
  journal.finish(s)
  if not s.is_tidy then reload.tidy(s) end
end

--- Returns the generation with the settings of a piece. Its new namespaces are created now, so that a failure leaves the old state;
--- only those that take the place of a dropped one must wait for the journal.
---@param s repository.Standby
---@param piece repository.Piece
---@return repository.Replica
local function prepare(s, piece)
  local new = s.replica:after(piece, u64(s.token.state.done))
  local uncreated = new:uncreated()
  local dropped = #s.replica.targets - (#new.targets - #uncreated)
  room.check_namespaces(#uncreated - dropped)
  local fits = pcall(room.check_namespaces, #uncreated)
  protection.learn_piece(s, piece)
  protection.prepare(s, new, fits and uncreated or { unpack(uncreated, dropped + 1) })
  return new
end

--- Fails if the standby may refuse the rows of a piece because of their stamps. In the journal, they would prevent a promotion until
--- its clock has reached them.
---@param s repository.Standby
---@param piece repository.Piece
local function check_clock(s, piece)
  local function is_ahead() return piece.last.to > s.token.stamp + AHEAD_MS * stamps.PER_MS end
  if not is_ahead() or not s.replica:after(piece, u64(s.token.state.done)):has_stamps() then return end
  s.token:commit() -- reads the clock
  if not is_ahead() then return end
  s.token:note("the next changes are ahead of the standby's clock: check the clocks of both clusters. --promote --as-is does without "
    .. 'those changes', true)
  error { code = cli.NO }
end

---@param s repository.Standby
---@param piece repository.Piece
local function write_piece(s, piece)
  local before, after = changes.steps_of(s.token.state, piece)
  if piece.bytes == 0 and not piece.events[1] then return s.token:commit(token.merge(before, after)) end
  if piece.bytes > 0 then check_clock(s, piece) end
  room.check_disks(DISK_BYTES_PER_BYTE * piece.bytes)
  for _, rows in ipairs(piece.rows) do room.check_rows(rows) end
  local all = piece.events[1] and prepare(s, piece).settings
  journal.run(s, before, { to = after.done, after = after }, { changes = table.concat(piece.rows), settings = all })
end

--- Writes all change files that follow.
---@param s repository.Standby
---@param is_exact boolean?  it misses no file that was just added
---@return string? gap
function update.catch_up(s, is_exact)
  local state = s.token.state
  if not archive.exists(s.repo) or posix.now() >= s.list_at then
    s.repo:refresh()
    s.list_at = posix.now() + LIST_MS
  end
  local _, replaced = history.replacement(s.repo.backups, state)
  if history.last_of(s.repo.backups, state) and replaced ~= state.replaced then s.token:commit { replaced = replaced or false } end
  return changes.catch_up(s.repo, state, function(piece) write_piece(s, piece) end, is_exact, s.token.stamp)
end

--- Returns the last backup if it has more than the standby, which no change files will bring, and the reason.
---@param s repository.Standby
---@param gap string?
---@return repository.Backup?
---@return string?
function update.needed_backup(s, gap)
  local state, backup = s.token.state, changes.last_backup(s.repo, s.token.state)
  if not backup or backup.name <= state.backup then return nil end
  if changes.is_rolled_back(state, backup) or settings.lacking(s.replica.settings) then return backup, gap end
  local done = u64(state.done)
  if u64(backup.stamp) <= done then return nil end
  local has_forgotten = catalog.last(s.repo.backups, function(its)
    return its.forgotten and its.name > state.backup and u64(its.stamp) > done
  end)
  -- While `backup follow` is away, its changes wait in the first cluster. A later backup is then no sign of a gap.
  local has_changes = not state.stamp or done > u64(state.stamp)
  if gap or has_forgotten or backup.time_ms > state.done_ms + (has_changes and ENDED_MS or LATER_MS) then
    return backup, gap or 'no changes follow'
  end
end

--- Returns the last backup if it is much later than the standby.
---@param s repository.Standby
---@return repository.Backup?
function update.later_backup(s)
  local state, backup = s.token.state, changes.last_backup(s.repo, s.token.state)
  if not backup or backup.name <= state.backup or u64(backup.stamp) <= u64(state.done) then return nil end
  return backup.time_ms > state.done_ms + LATER_MS and backup or nil
end

--- Does one round. Returns why the standby does not advance, or lacks something.
---@param s repository.Standby
---@return string? problem
function update.run(s)
  protection.resume(s)
  local missing = s.token.state.phase == 'following' and s.replica:missing()
  local problem = missing and ('"%s" was dropped in the standby'):format(missing) or nil
  local backup, reason
  if s.token.state.phase == 'loading' or missing then
    s.repo:refresh()
    backup = changes.last_backup(s.repo, s.token.state)
    if not backup then cli.fail(cli.NO, '%s has no good backup yet: `flotilla backup follow` makes one', s.repo.place.name) end
  else
    local ok, gap = pcall(update.catch_up, s)
    if not ok and not (protection.refusal_of(gap) and update.needed_backup(s, '')) then error(gap, 0) end
    gap = not ok and 'the next changes would reach a forbidden store' or gap
    local lacking = settings.lacking(s.replica.settings)
    problem = gap or lacking and ('it lacks "%s", which was being restored during its backup'):format(lacking)
    if problem then s.repo:refresh() end
    backup, reason = update.needed_backup(s, problem)
  end
  if not backup then
    if s.reload then reload.discard(s) end
    return problem and problem .. '; the standby waits for the next backup'
  end
  reason = reason or problem
  if reason and reason ~= s.reason then cli.warn('%s: beginning again%s', reason, missing and '' or ' from a later backup') end
  s.reason = reason
  local behind = reload.run(s, backup)
  if behind then return ('%s, and %s; the standby waits for the next backup'):format(reason, behind) end
  s.reason = nil
  return update.run(s)
end

return update
