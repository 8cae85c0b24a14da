-- flotilla: redis/rights.lua
-- What a connection's user may do with which keys.
local rights = {}

---@class redis.Rights
---@field read string[] prefixes of keys
---@field write string[]
---@field call? boolean the user may call procedures

rights.DENIED = 'NOPERM this user has no permissions to access one of the keys used as arguments'

---@param prefixes string[]
---@param key string
---@return boolean
function rights.cover(prefixes, key)
  for _, prefix in ipairs(prefixes) do
    if key:sub(1, #prefix) == prefix then return true end
  end
  return false
end

--- Nearly every reply tells something about the command's keys, so a write needs the right to read too.
---@param granted redis.Rights
---@param command redis.Command
---@param keys string[]
---@return string? error nil: the command is allowed
function rights.refusal(granted, command, keys)
  local missing = command.needs and command.needs(granted)
  if missing then
    return ("NOPERM this user has no permissions to run the '%s' command: it needs %s"):format(command.name, missing)
  end
  local written = command.keys.written
  for i, key in ipairs(keys) do
    if not rights.cover(granted.read, key) then return rights.DENIED end
    if command.is.write and (written or i) == i and not rights.cover(granted.write, key) then return rights.DENIED end
  end
  return nil
end

return rights
