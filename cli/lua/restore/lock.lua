-- A namespace that has its final name while it gets its rows must serve no half state. So nodes refuse its requests for as long as an
-- empty namespace exists whose name has its id (runtime/base/restore_mark.h):
--
--   default                    id 1, closed
--   restoring-into-00000001    its lock. Dropping it abandons the restore

local cli = require 'cli'
local targets = require 'restore.targets'

local lock = {}

--- Returns the name of a target's lock; nil if it needs none.
---@param target restore.Target
---@return string?
function lock.name_of(target)
  local is_in_use = targets.is_default(target) or target.fills and not target.gets_no_rows
  return is_in_use and ('restoring-into-%08x'):format(targets.id_of_rows(target)) or nil
end

--- Closes the target's namespace. The nodes learn of that with their next heartbeat.
---@param target restore.Target
function lock.close(target)
  local name = lock.name_of(target)
  local arguments = { name = name, restoring = true }
  if name and not cli.ask('namespace.create', arguments) and not cli.find_namespace(name) then cli.call('namespace.create', arguments) end
end

--- Opens it. Returns when all running stores know that.
---@param target restore.Target
function lock.open(target)
  local name = lock.name_of(target)
  local id = name and cli.find_namespace(name)
  if id then cli.call('namespace.drop', { name = name, id = id }) end
end

return lock
