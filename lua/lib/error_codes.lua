-- flotilla: lib/error_codes.lua
--
-- An error of a request or a verb is a string with fixed fields, and only this file takes them apart:
--
--   [FILE:LINE: ]...[REQUEST: ]CODE: REASON        lib/db.lua:12: NOT_FOUND: there is no namespace of that name
--
-- Only a simulated cluster names the request. The reason is for people. It may quote a key or another error, so no
-- script searches it.

local error_codes = {}

--- Returns the code of an error, and its reason. An error without a code has only a reason.
---@param message any
---@return string? code  such as 'NOT_FOUND'
---@return string reason
function error_codes.read(message)
  local text, places = tostring(message), 1
  while places > 0 do text, places = text:gsub('^[^:\n]+:%d+: ', '') end
  local code, reason = text:gsub('^%l[%l_.]*: ', ''):match '^(%u[%u_]+): (.*)'
  return code, reason or text
end

-- The codes with NET_RETRY_IDEMPOTENT in runtime/net/effect.h. runtime/node/commands/effects_test.c compares the two.
local TEMPORARY = { NOT_LEADER = true, EPOCH_NOT_MATCH = true, REGION_NOT_FOUND = true, WRITE_FENCED = true,
  SERVER_IS_BUSY = true, UNAVAILABLE = true, DEADLINE_EXCEEDED = true, UNDETERMINED = true }

--- Returns true if a request that may be done twice is worth retrying after this code.
---@param code string?
---@return boolean
function error_codes.is_temporary(code) return TEMPORARY[code] == true end

---@param ok boolean
---@return boolean
---@return any ...
local function with_code(ok, ...)
  if ok then return true, ... end
  return false, (...), (error_codes.read((...)))
end

--- Like pcall(), but a failure has a third result: the code of the error, or nil.
---@param f function
---@return boolean ok
---@return any ...
function error_codes.try(f, ...) return with_code(pcall(f, ...)) end

return error_codes
