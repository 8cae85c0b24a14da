-- flotilla: lib/redis_splits.lua
-- Where a namespace of the mode redis may be split. All rows of a key begin with the key and \0\0 (redis/heads.lua). A
-- command on a key that lies in two regions needs a transaction, which costs tens of times as much. So only a key that
-- has outgrown several regions is divided.
--
--   rows       jobs\0\0   jobs\0\0 1   jobs\0\0 2   jobs\0\0 3   lock\0\0
--   split at   jobs, the first choice               ^ proposed   jobs\0\1, the second
--
-- The same holds for a script on a group of keys, such as those of one queue. They have the same text up to the second
-- colon (bull:mail:), or up to the end of a hash tag if that comes first ({mail}).
local scopes = require 'lib.rules.scopes'

local redis_splits = {}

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
function redis_splits.between_groups(view, region, encoded)
  local group = group_of(encoded:sub(5))
  if not group or not is_redis(view, encoded) then return encoded end
  local before = encoded:sub(1, 4) .. group
  local after = before:sub(1, -2) .. string.char(before:byte(-1) + 1)
  local is_split = region.start_key > before or region.end_key ~= keys.INF and region.end_key < after
  if is_split then return encoded end
  if before ~= region.start_key then return before end
  return after ~= region.end_key and after or nil
end

--- Turns a proposed split key into one between two keys of Redis. Other namespaces keep theirs.
---@param view kv.View
---@param region kv.Region
---@param encoded string
---@param is_too_large? boolean
---@return string?
function redis_splits.between_keys(view, region, encoded, is_too_large)
  local at = encoded:find('\0\0', 5, true)
  if not at or not is_redis(view, encoded) then return encoded end
  local before, after = encoded:sub(1, at - 1), encoded:sub(1, at - 1) .. '\0\1'
  if before > region.start_key then return before end
  if region.end_key == keys.INF or after < region.end_key then return after end
  return is_too_large and encoded or nil
end

return redis_splits
