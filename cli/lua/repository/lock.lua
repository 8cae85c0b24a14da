-- One run at a time. rclone has no conditional write, so a run writes a file of its own, and then lists: of two runs, at least
-- one sees the other.
--
--   lock-RANDOM-MACHINE-PID         written once. Another run deletes it when its owner seems dead
--   lock-RANDOM-MACHINE-PID.alive   written again every minute
--
-- The owner may only have been stalled. So a run deletes files only by a listing that still has its own lock, and lists again
-- after it has deleted another's: either the owner sees that it has lost the lock, or the other run sees the owner's backup.

local cli = require 'cli'
local hex = require 'repository.hex'
local native = require 'repository.native'

local lock = {}

local ALIVE_SECONDS, STALE_MINUTES, LISTINGS_MAX = 60, 10, 4
local FILE = '^(lock%-%x+%-(%x+)%-(%d%d?%d?%d?%d?%d?%d?))'

--- Judges the locks of other runs. All times are the storage's, so the clocks of the machines do not matter.
---@param files table<string, repository.File>
---@param own string  the lock that was just written
---@return string? rival   the first lock whose owner may run
---@return string[] stale  files
function lock.judge(files, own)
  local _, own_machine, own_pid = own:match(FILE)
  local rival, stale = nil, {}
  for file in pairs(files) do
    local name, machine, pid = file:match(FILE)
    if name and name ~= own then
      local alive = files[name .. '.alive'] or files[file]
      local is_dead = machine == own_machine and (pid == own_pid or not native.is_running(tonumber(pid) or 0))
      if is_dead or files[own].ms - alive.ms > STALE_MINUTES * 60000 then
        stale[#stale + 1] = file
      elseif file == name and (not rival or name < rival) then
        rival = name
      end
    end
  end
  return rival, stale
end

---@return string
local function new_name()
  local process = native.describe_process()
  local kernel = native.try('read_small', '/proc/sys/kernel/random/boot_id') or native.random_key()
  local machine = native.hash(kernel .. process.pid_namespace)
  return ('lock-%s-%s-%d'):format(hex.encode(native.random_key():sub(1, 4)), hex.encode(machine:sub(1, 8)), process.pid)
end

--- Calls work(files, list) with the lock. `list` lists the files again, and fails if the lock is lost.
---@param place repository.Place
---@param work fun(files: table<string, repository.File>, list: fun(): table<string, repository.File>)
function lock.hold(place, work)
  local own = new_name()
  local function list()
    local files = place:list()
    if not files[own] then cli.fail(native.FAILED, 'the lock of this run was deleted, probably because it stalled: run it again') end
    return files
  end
  local child = native.start_rewriting(place.prefix .. own .. '.alive', ALIVE_SECONDS)
  local ok, failure = pcall(function()
    native.put(place.prefix .. own, '') -- empty, so that it fits on a full disk
    for _ = 1, LISTINGS_MAX do
      local files = list()
      local rival, stale = lock.judge(files, own)
      if not rival and not stale[1] then return work(files, list) end
      if rival and rival < own then break end -- of two that begin together, one gives up and the other waits for that
      place:remove(stale)
      if rival then cli.sleep(500) end
    end
    cli.fail(cli.NO, 'another run is using %s: try again later. If it was killed on another machine, its lock ends after %d minutes',
      place.name, STALE_MINUTES)
  end)
  native.stop_rewriting(child)
  -- A lock that is left ends by itself, so a server that hangs need not delay the exit.
  cli.quietly(place.remove, place, { own .. '.alive', own }, '--timeout=3s', '--contimeout=3s', '--low-level-retries=1')
  if not ok then error(failure, 0) end
end

return lock
