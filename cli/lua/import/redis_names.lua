-- A set of key names with a limit on its memory.

local BYTES_PER_NAME = 100

---@class kv.RedisNames
---@field values table<string, any>
---@field count integer
---@field bytes integer
---@field dropped integer names that have not fitted
local names = { BYTES_MAX = 128 * 1024 * 1024 }
names.__index = names

---@return kv.RedisNames
function names.new() return setmetatable({ values = {}, count = 0, bytes = 0, dropped = 0 }, names) end

--- Adds a name with a value. A name that is there keeps its value.
---@param name string
---@param value any default: true
---@return boolean is_added
function names:add(name, value)
  if self.values[name] then return false end
  if self.bytes + #name > names.BYTES_MAX then
    self.dropped = self.dropped + 1
    return false
  end
  self.values[name], self.count, self.bytes = value or true, self.count + 1, self.bytes + #name + BYTES_PER_NAME
  return true
end

---@param name string
function names:remove(name)
  if self.values[name] then self.values[name], self.count, self.bytes = nil, self.count - 1, self.bytes - #name - BYTES_PER_NAME end
end

---@return boolean
function names:is_half_full() return self.bytes > names.BYTES_MAX / 2 end

---@return string[]
function names:list()
  local list = {}
  for name in pairs(self.values) do list[#list + 1] = name end
  return list
end

return names
