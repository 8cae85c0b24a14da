-- Whether a standby has room for more. It asks before each step that it must then finish, because a promotion would wait for that.
-- If a disk fills up all the same, the stores of a standby let it finish within half of their reserve.

local cli = require 'cli'
local default = require 'repository.standby.default'
local native = require 'repository.native'
local posix = require 'posix'

local room = {}

local NAMESPACES_MAX = 1000 -- as in runtime/storage/apply/namespaces.h
local MARGIN_PERCENT = 1    -- of a disk, above the reserve at which writes get DISK_FULL
local SILENT_MS = 10000     -- then a store's last report does not count
local MEASURED_MS = 1500    -- a report has the free space of at most so long before
local POLL_MS = 250
local SEGMENT_BYTES_MIN, SEGMENT_OVERHEAD = 2 ^ 20, 4608 -- of storage.segment_bytes; a row must fit into the rest

local NO_ROOM = {}

--- Returns the sentence of an error that this module has raised; nil: it is another error.
---@param failure any
---@return string?
function room.problem_of(failure) return type(failure) == 'table' and failure.kind == NO_ROOM and failure.problem or nil end

---@param problem string
function room.fail(problem) error { code = cli.NO, kind = NO_ROOM, problem = problem } end

---@param count integer  how many are to be created
function room.check_namespaces(count)
  local present = count > 0 and #cli.call 'namespace.list' or 0
  if present + count <= NAMESPACES_MAX then return end
  room.fail(('it has %d namespaces, and would need %d more than a cluster can have'):format(present, present + count - NAMESPACES_MAX))
end

--- Fails if a row is too large for the standby's log.
---@param changes string
function room.check_rows(changes)
  local needed = #changes + SEGMENT_OVERHEAD > SEGMENT_BYTES_MIN and native.largest_change(changes) + SEGMENT_OVERHEAD or 0
  if needed > SEGMENT_BYTES_MIN and needed > cli.call('config.show').storage.segment_bytes then
    room.fail 'a row is too large for its log: raise storage.segment_bytes on all its stores'
  end
end

---@param store table  as store.list shows it
---@return boolean
local function counts(store) return store.held > 0 and store.capacity_bytes > 0 and store.last_heartbeat_ms < SILENT_MS end

--- Waits until the free space that the stores report reflects all that was written so far.
function room.await_reports()
  local written_at = posix.now()
  repeat
    cli.sleep(POLL_MS)
    local asked_at, age_ms = posix.now(), 0
    for _, store in ipairs(cli.call 'store.list') do
      if counts(store) then age_ms = math.max(age_ms, store.last_heartbeat_ms) end
    end
  until asked_at - age_ms - MEASURED_MS >= written_at
end

--- Fails unless each store that has replicas can take so many bytes. Returns how many more all of them together can take.
---@param bytes number
---@param namespace integer?  and the store's part of this namespace once more
---@return number
function room.check_disks(bytes, namespace)
  local part, total = {}, 0
  for _, region in ipairs(namespace and default.regions_of(namespace) or {}) do
    for _, store in ipairs(region.stores) do part[tostring(store)] = (part[tostring(store)] or 0) + region.bytes end
  end
  local percent = cli.call('config.show').storage.disk_reserve_percent + MARGIN_PERCENT
  for _, store in ipairs(cli.call 'store.list') do
    local free = store.available_bytes - store.capacity_bytes * percent / 100 - bytes - (part[tostring(store.id)] or 0)
    if counts(store) and free < 0 then room.fail(('the disk of store %s is too full'):format(tostring(store.id))) end
    total = total + math.max(free, 0)
  end
  return total
end

return room
