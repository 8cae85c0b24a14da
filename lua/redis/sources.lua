-- flotilla: redis/sources.lua
-- Remembers the sources of scripts, so that a call of EVALSHA need not carry them.
--
--   front end --{ [sha1] = true }--> unknown here: nothing runs, and the call ends with `needs_sources`
--   front end --{ [sha1] = source }--> remembered, for the next calls that this Lua state runs
--
-- The front end names only the scripts that it has. So it alone decides about NOSCRIPT, and this cache may forget.
local sources = {}

---@class redis.Session
---@field scripts? table<string, string|true> by SHA-1: those that the call's EVALSHA name, if the front end has them

---@class redis.More
---@field needs_sources? boolean no command has run: send them again, with the sources of `scripts`

local CACHE_BYTES, ENTRY_BYTES = 2 * 1024 * 1024, 256

---@type table<string, string>, integer
local known, known_bytes = {}, 0

---@param sha1 string
---@param source string
local function remember(sha1, source)
  local bytes = #source + ENTRY_BYTES
  if known[sha1] or bytes > CACHE_BYTES then return end
  if known_bytes + bytes > CACHE_BYTES then known, known_bytes = {}, 0 end
  known_bytes = known_bytes + bytes
  known[sha1] = source
end

--- Puts its source in the place of each `true`.
---@param scripts table<string, string|true>
---@return boolean is_complete
function sources.complete(scripts)
  for sha1, given in pairs(scripts) do
    if type(given) == 'string' then
      remember(sha1, given)
    elseif known[sha1] then
      scripts[sha1] = known[sha1]
    else
      return false
    end
  end
  return true
end

return sources
