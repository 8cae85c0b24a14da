-- flotilla: lib/redis_splits.lua
-- Where a namespace of the mode redis may be split. All rows of a key begin with the key and \0\0 (redis/heads.lua). A
-- command on a key that lies in two regions needs a transaction, which costs tens of times as much. So only a key that
-- has outgrown several regions is divided.
--
--   rows       jobs\0\0   jobs\0\0 1   jobs\0\0 2   jobs\0\0 3   lock\0\0
--   split at   jobs, the first choice               ^ proposed   jobs\0\1, the second
local scopes = require 'lib.rules.scopes'

local redis_splits = {}

--- Turns a proposed split key into one between two keys of Redis. Other namespaces keep theirs.
---@param view kv.View
---@param region kv.Region
---@param encoded string
---@param is_too_large? boolean
---@return string?
function redis_splits.between_keys(view, region, encoded, is_too_large)
  local at = encoded:find('\0\0', 5, true)
  if not at then return encoded end
  local id, is_redis = scopes.decode(encoded), false
  for _, namespace in pairs(view.namespaces) do is_redis = is_redis or namespace.id == id and namespace.mode:find '^redis:' ~= nil end
  if not is_redis then return encoded end
  local before, after = encoded:sub(1, at - 1), encoded:sub(1, at - 1) .. '\0\1'
  if before > region.start_key then return before end
  if region.end_key == keys.INF or after < region.end_key then return after end
  return is_too_large and encoded or nil
end

return redis_splits
