-- One run at a time. rclone has no conditional write, so a run writes a file of its own, and then lists: of two runs, at least
-- one sees the other. No file is written twice, and none has to be deleted. All are empty, so that they fit on a full disk.
--
--   lock-ID-MACHINE-PID           the lock. ID also ends the name of the run's backup
--   lock-ID-MACHINE-PID.alive-N   one more every minute
--   lock-ID-MACHINE-PID.ended     from the owner, if it cannot delete; or from another run, if the owner seems dead
--
-- The owner may only have been stalled. So a run deletes files only by a listing in which its own lock has not ended, and lists
-- again after it has ended another's: either the owner sees that it has lost the lock, or the other run sees the owner's files.

local catalog = require 'repository.catalog'
local cli = require 'cli'
local hex = require 'repository.hex'
local native = require 'repository.native'

local lock = {}

local ALIVE_SECONDS, STALE_MINUTES, LISTINGS_MAX = 60, 10, 4
local FILE = '^(lock%-(%x+)%-(%x+)%-(%d%d?%d?%d?%d?%d?%d?))'

---@class repository.Lock
---@field id string
---@field list fun(): repository.Files  fails if the lock is lost
---@field storage_offset_ms number      the clock of the storage, minus that of this machine
---@field unfinished string?            the owner's backup, until it has written the manifest

--- Judges the locks of other runs. All times are the storage's, so the clocks of the machines do not matter.
---@param files repository.Files
---@param own string
---@param now_ms number
---@return string? rival   the first lock whose owner may run
---@return string[] stale  locks that have not ended, although their owners seem dead
function lock.judge(files, own, now_ms)
  local _, _, own_machine, own_pid = own:match(FILE)
  local is_fresh, rival, stale = {}, nil, {}
  for name, file in pairs(files) do
    local its = name:match(FILE)
    if its and math.abs(now_ms - file.ms) <= STALE_MINUTES * 60000 then is_fresh[its] = true end
  end
  for file in pairs(files) do
    local name, _, machine, pid = file:match(FILE)
    if name == file and name ~= own and not files[name .. '.ended'] then
      if not is_fresh[name] or machine == own_machine and (pid == own_pid or not native.is_running(tonumber(pid) or 0)) then
        stale[#stale + 1] = name
      elseif not rival or name < rival then
        rival = name
      end
    end
  end
  return rival, stale
end

--- Returns a function that tells whether the run with an id has ended.
---@param files repository.Files
---@param stale string[]?  locks that count as ended too
---@return fun(id: string): boolean
function lock.has_ended(files, stale)
  local may_run = {}
  for file in pairs(files) do
    local name, id = file:match(FILE)
    if name == file and not files[name .. '.ended'] then may_run[id] = true end
  end
  for _, name in ipairs(stale or {}) do may_run[select(2, name:match(FILE))] = nil end
  return function(id) return not may_run[id] end
end

--- Returns what ended runs have left, in groups that are deleted in this order: only a lock shows that files are unfinished,
--- and it must not outlast its `.ended`.
---@param files repository.Files
---@param has_ended fun(id: string): boolean
---@param unfinished string?  a backup that is known to be so
---@return string[][]
function lock.remains(files, has_ended, unfinished)
  local groups, ids = { {}, {}, {} }, catalog.unfinished(files, unfinished)
  for file in pairs(files) do
    local name, id = file:match(FILE)
    id = id or ids[file]
    if id and has_ended(id) then table.insert(groups[not name and 1 or file:find '%.ended' and 3 or 2], file) end
  end
  for _, group in ipairs(groups) do table.sort(group) end
  return groups
end

---@return string
function lock.new_name()
  local process = native.describe_process()
  local kernel = native.try('read_small', '/proc/sys/kernel/random/boot_id') or native.random_key()
  local machine = native.hash(kernel .. process.pid_namespace)
  return ('lock-%s-%s-%d'):format(hex.encode(native.random_key():sub(1, 4)), hex.encode(machine:sub(1, 8)), process.pid)
end

--- Returns the first listing in which no other run has a lock.
---@param place repository.Place
---@param own string
---@param held repository.Lock
---@return repository.Files
local function acquire(place, own, held)
  place:put(own, '')
  local written_ms = native.describe_process().now_ms
  for _ = 1, LISTINGS_MAX do
    local files = held.list()
    local rival, stale = lock.judge(files, own, files[own].ms)
    held.storage_offset_ms = files[own].ms - written_ms
    if not rival and not stale[1] then return files end
    if rival and rival < own then break end -- of two that begin together, one gives up and the other waits for that
    for _, name in ipairs(stale) do
      if place:try_put(name .. '.ended', '') then place:try_remove { name } end
    end
    if rival then cli.sleep(500) end
  end
  return cli.fail(cli.NO, 'another run is using %s: try again later. If it was killed on another machine, its lock ends after %d minutes',
    place.name, STALE_MINUTES) or {}
end

--- Deletes the run's unfinished files and its lock, or else ends the lock. After a failure it ends by itself.
---@param place repository.Place
---@param own string
---@param held repository.Lock
local function release(place, own, held)
  local files, problem, code = place:try_list()
  for _, group in ipairs(lock.remains(files or {}, function(id) return id == held.id end, held.unfinished)) do
    if not problem then problem, code = place:try_remove(group) end
  end
  if problem and not place.has_hung(code) and not (files or {})[own .. '.ended'] then place:try_put(own .. '.ended', '') end
end

--- Calls work(files, held) with the lock.
---@param place repository.Place
---@param work fun(files: repository.Files, held: repository.Lock)
function lock.hold(place, work)
  local own = lock.new_name()
  local held = { id = select(2, own:match(FILE)), storage_offset_ms = 0 }
  function held.list()
    local files = place:list()
    if not files[own] or files[own .. '.ended'] then
      cli.fail(native.FAILED, 'this run has lost its lock, probably because it stalled: run it again')
    end
    return files
  end
  local child = native.start_beating(place.prefix .. own .. '.alive-', ALIVE_SECONDS)
  local ok, failure = pcall(function() work(acquire(place, own, held), held) end)
  native.stop_beating(child)
  if not ok and native.describe_process().timeout_ms > 10000 then -- a server that hangs must not delay the exit
    native.set_variable('FLOTILLA_REPOSITORY_TIMEOUT', '10s')
  end
  release(place, own, held)
  if not ok then error(failure, 0) end
end

return lock
