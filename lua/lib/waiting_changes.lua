-- flotilla: lib/waiting_changes.lua

local ask_stores = require 'lib.ask_stores'

---@class kv.WaitingChanges  what a store keeps for the repositories of continuous backup
---@field store any
---@field waiting_bytes number
---@field limit_bytes number
---@field dropped_bytes number  since the store has started

--- Returns the stores whose waiting changes take more than half of their limit; nil: none of those that answer.
---@param host kv.Host
---@param status table  the result of the request backup.status
---@return kv.WaitingChanges[]?
return function(host, status)
  if status.is_standby or not status.repositories then return nil end
  local near = {}
  for _, answer in ipairs((ask_stores(host, 'store.top'))) do
    local changes = answer.changes -- a store of release 0.6 does not tell
    if changes and changes.waiting_bytes > changes.limit_bytes / 2 then near[#near + 1] = changes end
  end
  return near[1] and near
end
