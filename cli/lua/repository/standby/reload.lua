-- Loads a backup into a new generation, beside the one that the standby can be promoted with.
--
--   create its namespaces ---> write the backup ---> write changes until it is as far as the old one ---> switch (journal.lua)
--
-- Until the switch, only this process knows the new generation. Whoever takes over drops its namespaces.

local changes = require 'repository.standby.changes'
local cli = require 'cli'
local default = require 'repository.standby.default'
local journal = require 'repository.standby.journal'
local native = require 'repository.native'
local posix = require 'posix'
local protection = require 'repository.standby.protection'
local replica = require 'repository.standby.replica'
local room = require 'repository.standby.room'
local settings = require 'repository.settings'
local token = require 'repository.standby.token'

local reload = {}

-- After a load has filled the disks, the next one waits for more room, or for a time that grows with each failure.
local MORE_ROOM, WAIT_MS_MIN, WAIT_MS_MAX, BACKOFF = 1.1, 60000, 86400000, 4

---@class repository.Reload
---@field at repository.Position
---@field replica repository.Replica
---@field free number         the room before it began
---@field began_at number     by posix.now()
---@field is_loaded boolean?  it has all rows of its backup

--- Drops the namespaces of all generations but the present one, and one that is being loaded.
---@param s repository.Standby
function reload.tidy(s)
  if s.reload and s.reload.replica.generation == s.token.state.generation then s.reload = nil end
  s.replica:drop_others(s.reload and s.reload.replica)
  s.is_tidy = true
end

--- Drops that one too.
---@param s repository.Standby
function reload.discard(s)
  s.reload, s.is_tidy = nil, false
  reload.tidy(s)
end

--- Begins a generation. If the old one cannot be promoted, that is dropped first, and "default" needs no staging.
---@param s repository.Standby
---@param backup repository.Backup
---@param streams table[]
---@return repository.Reload
local function begin(s, backup, streams)
  local at, is_beside = changes.position_of(backup), not token.obstacle_of(s.token.state)
  local head = native.read_head(streams)
  local new = replica.new(s.token, token.random_hex(8), settings.of_backup(head), is_beside)
  protection.learn_backup(s, backup, head, s.token.state.backup and changes.is_rolled_back(s.token.state, backup))
  if not is_beside then
    native.check_rows(streams, --[[ with_indexes ]] false) -- the old one may still be mended
    s.token:commit { phase = 'loading', generation = '', backup = false, marks = at.marks }
    s.replica = replica.new(s.token, '', {})
  end
  reload.discard(s)
  room.check_namespaces(#new.targets - (is_beside and 0 or 1))
  local free = room.check_disks(0)
  if s.filled and posix.now() < s.filled.at + s.filled.wait_ms and free <= s.filled.free * MORE_ROOM then room.fail(s.filled.problem) end
  cli.warn('loading the backup of %s%s', native.print_time(backup.time_ms), is_beside and ', beside the old data' or '')
  if is_beside then native.check_rows(streams, --[[ with_indexes ]] false) end
  return { at = at, replica = new, free = free, began_at = posix.now() }
end

---@param s repository.Standby
---@param new repository.Reload
---@param piece repository.Piece
local function write_piece(s, new, piece)
  local before, after = changes.steps_of(new.at, piece)
  token.merge(new.at, before)
  if piece.events[1] then
    new.replica = new.replica:after(piece, u64(new.at.done))
    s.replica:drop_others(new.replica)
    room.check_namespaces(#new.replica:uncreated())
    protection.learn_piece(s, piece)
    protection.prepare(s, new.replica, new.replica:uncreated())
  end
  s.token:commit(nil, math.huge)
  s.token:write { namespaces = new.replica.targets, changes = table.concat(piece.rows), from = u64(new.at.done), to = piece.last.to }
  token.merge(new.at, after)
end

--- Makes the new generation the standby's. Until that is finished, release 0.6 takes the state for that of a first load.
---@param s repository.Standby
---@param new repository.Reload
local function switch(s, new)
  local before, staging = { phase = 'loading', backup = false, generation = new.replica.generation }, nil
  for name in ('stamp marks recoveries undone done done_ms begun protected next_ms changed'):gmatch '%S+' do
    before[name] = new.at[name] or false
  end
  for _, ns in ipairs(new.replica.targets) do
    if ns.id == replica.DEFAULT_ID and new.replica.is_staged then staging = ns.target end
  end
  if staging then room.await_reports() end -- the old data is at stake
  room.check_disks(0, staging)
  s.is_tidy, s.filled = false, nil
  journal.run(s, before, { staging = staging, after = { phase = 'following', backup = new.at.backup } },
    { changes = '', settings = new.replica.settings })
  reload.tidy(s)
end

--- Loads a backup, or continues the last attempt at that, and switches to it. Returns why the old data is still the better one.
---@param s repository.Standby
---@param backup repository.Backup
---@return string? problem
function reload.run(s, backup)
  local streams, old = s.repo:streams_of(backup), s.token.state
  local continues = s.reload and s.reload.at.backup == backup.name and not s.reload.replica:missing()
  local new = continues and s.reload or begin(s, backup, streams)
  s.reload = new
  room.check_disks(0)
  if not new.is_loaded then
    protection.look_ahead(s)
    protection.prepare(s, new.replica, new.replica.targets)
    if not new.replica.is_staged then default.clear(s.token) end
    s.token:commit(nil, math.huge)
    s.token:write { namespaces = new.replica.targets, streams = streams }
    new.is_loaded = true
  end
  local function is_behind() return u64(new.at.done) < u64(old.done) or u64(new.at.done) < u64(new.at.begun) end
  if new.replica.is_staged and not changes.is_rolled_back(old, backup) and is_behind() then
    local gap = changes.catch_up(s.repo, new.at, function(piece) write_piece(s, new, piece) end, true)
    if is_behind() then return gap or 'the last backup and its changes end before the data that it has' end
  end
  switch(s, new)
  cli.warn 'the backup is loaded: the standby can be promoted, and follows the changes'
end

--- Removes what was begun, and has no room.
---@param s repository.Standby
---@param problem string
function reload.give_up(s, problem)
  if s.reload then
    local wait_ms = BACKOFF * math.max(posix.now() - s.reload.began_at, s.filled and s.filled.wait_ms or 0)
    wait_ms = math.min(math.max(wait_ms, WAIT_MS_MIN), WAIT_MS_MAX)
    s.filled = { at = posix.now(), wait_ms = wait_ms, free = s.reload.free, problem = problem }
  end
  reload.discard(s)
end

return reload
