-- A namespace that has its final name while it gets its rows must serve no half state. So nodes refuse its requests for as long as an
-- empty namespace exists whose name has its id (runtime/model/restore_mark.h):
--
--   default                    id 1, closed
--   restoring-into-00000001    its lock. Dropping it abandons the restore

local cli = require 'cli'
local posix = require 'posix'
local targets = require 'restore.targets'

local lock = {}

local POLL_MS, PATIENCE_MS = 100, 60000

--- Returns the name of a target's lock; nil if it needs none.
---@param target restore.Target
---@return string?
function lock.name_of(target)
  local is_in_use = targets.is_default(target) or target.fills and not target.gets_no_rows
  return is_in_use and ('restoring-into-%08x'):format(targets.id_of_rows(target)) or nil
end

--- Closes the target's namespace. The stores learn of that with their next heartbeat.
---@param target restore.Target
function lock.close(target)
  local name = lock.name_of(target)
  local arguments = { name = name, restoring = true }
  if name and not cli.ask('namespace.create', arguments) and not cli.find_namespace(name) then cli.call('namespace.create', arguments) end
end

--- Returns a store that still serves one of these namespaces; nil: none does.
---@param ids integer[]
---@return any?
local function find_serving(ids)
  for _, store in ipairs(cli.call('backup.read_barrier').stores) do
    local is_locked = {}
    for _, id in ipairs(store.locked) do is_locked[id] = true end
    for _, id in ipairs(ids) do
      if not is_locked[id] then return store.id end
    end
  end
end

--- Returns when every store that answers has closed the namespaces of these targets.
---@param list restore.Target[]
function lock.confirm(list)
  local ids, deadline = {}, posix.now() + PATIENCE_MS
  for _, target in ipairs(list) do ids[#ids + 1] = lock.name_of(target) and targets.id_of_rows(target) end
  while ids[1] do
    local store = find_serving(ids)
    if not store then return end
    if cli.is_interrupted() then cli.fail(cli.INTERRUPTED, 'interrupted') end
    if posix.now() > deadline then
      cli.fail(cli.FAILED, 'store %s might serve a half-restored namespace, because it does not confirm that it has closed it: '
        .. 'restart or stop that store', tostring(store))
    end
    cli.sleep(POLL_MS)
  end
end

--- Opens it. Returns when all running stores know that.
---@param target restore.Target
function lock.open(target)
  local name = lock.name_of(target)
  local id = name and cli.find_namespace(name)
  if id then cli.call('namespace.drop', { name = name, id = id }) end
end

return lock
