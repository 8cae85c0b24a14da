-- flotilla: lib/quotas/fields.lua
-- The fields of a quota: what each may be, and what it means.
local units = require 'lib.units'

---@class kv.QuotaField: kv.Field
---@field min? number  of a limit
---@field max? number

---@param what string
---@param min number
---@param max number
---@param doc string
---@return kv.QuotaField
local function amount(what, min, max, doc)
  local function fits(value) return type(value) == 'number' and value >= min and value <= max end
  return { what = what, doc = doc, min = min, max = max, fits = fits }
end

---@param what string
---@param doc string
---@return kv.QuotaField
local function name(what, doc)
  return { what = what, doc = doc, fits = function(value) return type(value) == 'string' and #value >= 1 and #value <= 64 end }
end

---@param value any
---@return boolean
local function is_names(value)
  for key, item in pairs(type(value) == 'table' and value or { value }) do
    if type(key) ~= 'number' or type(item) ~= 'string' then return false end
  end
  return true
end

local fields = {
  quota = {
    namespace = name("a name such as 'shop', or a pattern such as 'tenant-*'", 'whose limits these are; with a pattern, of each member'),
    bytes = amount("a size such as '50GiB', with B, KiB, MiB, GiB or TiB", 0, math.huge,
      'at this size of one replica, the namespace refuses writes, except deletes'),
    ops_per_s = amount('a number of at least 1', 1, math.huge, 'its reads and writes per second, in the whole cluster'),
    cores = amount('a number of at least 0.001', 0.001, math.huge, 'the CPU time of its procedures, timers and Redis commands'),
    weight = amount('a number from 0.01 to 100', 0.01, 100, 'its part of a saturated store; a namespace without a weight has 1'),
    user = name("a user's name", 'in place of a namespace: whose connections are limited'),
    connections = amount('a number of at least 1', 1, math.huge, 'of the user, on each node'),
    intended = { what = "the name of a guard, such as 'refusals', or a list of them", fits = is_names,
      doc = "with 'refusals', a trial keeps the quota although it lets the namespace do less than before" },
  },
  -- The limits that go with each subject. Any of them may be a function that returns the value.
  limits = { namespace = { 'bytes', 'ops_per_s', 'cores', 'weight' }, user = { 'connections' } },
}

--- Returns the number that a value stands for; nil if the field cannot have it.
---@param field string
---@param value any
---@return number?
function fields.number(field, value)
  value = field == 'bytes' and units.number('max_bytes', value) or value
  return fields.quota[field].fits(value) and value or nil
end

---@param value any
---@return string  for a message
function fields.show(value)
  if type(value) == 'string' then return ('"%s"'):format((value:sub(1, 64):gsub('[%c\128-\255]', '?'))) end
  return (type(value) == 'table' or type(value) == 'function') and 'a ' .. type(value) or tostring(value)
end

return fields
