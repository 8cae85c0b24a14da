-- flotilla: lib/redis_groups.lua
-- A script is much cheaper if all its keys are in one region. So a region with keys of Redis is split between *groups*
-- of keys, such as those of two queues. The keys of a group have the same text up to the second colon (bull:mail:), or up
-- to the end of a hash tag if that comes first ({mail}).
local scopes = require 'lib.rules.scopes'

local redis_groups = {}

---@param view kv.View
---@param encoded string
---@return boolean
local function is_redis(view, encoded)
  local id = scopes.decode(encoded)
  for _, namespace in pairs(view.namespaces) do
    if namespace.id == id then return namespace.mode:find '^redis:' ~= nil end
  end
  return false
end

--- Returns the text with which all keys of a row's group begin; nil if it is in no group.
---@param row string
---@return string?
local function group_of(row)
  local key = row:match '^%Z*'
  local to_colon = key:match '^[^:]*:[^:]*:'
  return (to_colon or key):match '^[^{]*{[^}]+}' or to_colon
end

--- Moves a proposed split key to an edge of its group, unless that is split already. nil: the region has only that group.
---@param view kv.View
---@param region kv.Region
---@param encoded string
---@return string?
function redis_groups.edge(view, region, encoded)
  local group = group_of(encoded:sub(5))
  if not group or not is_redis(view, encoded) then return encoded end
  local before = encoded:sub(1, 4) .. group
  local after = before:sub(1, -2) .. string.char(before:byte(-1) + 1)
  local is_split = region.start_key > before or region.end_key ~= keys.INF and region.end_key < after
  if is_split then return encoded end
  if before ~= region.start_key then return before end
  return after ~= region.end_key and after or nil
end

return redis_groups
