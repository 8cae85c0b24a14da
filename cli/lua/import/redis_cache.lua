-- The elements of large keys that keep changing, as --follow has last written them. With these, a comparison reads only
-- the source. Times are in milliseconds.

local BYTES_MAX = 256 * 1024 * 1024
local UNUSED_MS = 60000

---@class kv.RedisElements
---@field members string[]
---@field values? table<string, string> by member; not for a list
---@field bytes integer of memory, roughly
---@field used? number when

---@class kv.RedisCache
---@field entries table<string, kv.RedisElements>
local cache = {}
cache.__index = cache

---@return kv.RedisCache
function cache.new() return setmetatable({ entries = {} }, cache) end

---@param name string
---@return kv.RedisElements?
function cache:get(name) return self.entries[name] end

---@param name string
---@param elements kv.RedisElements? nil: they are not known any more
---@param now number
function cache:put(name, elements, now)
  if elements then elements.used = now end
  self.entries[name] = elements
end

--- Returns how many bytes the elements of one key may take. Keys that have stopped changing keep at most half of the cache.
---@param name string
---@param now number
---@return integer
function cache:room_for(name, now)
  local room = BYTES_MAX
  for other, elements in pairs(self.entries) do
    if other ~= name and now - elements.used > UNUSED_MS and room - elements.bytes < BYTES_MAX / 2 then
      self.entries[other] = nil
    elseif other ~= name then
      room = room - elements.bytes
    end
  end
  return room
end

return cache
