-- flotilla: lib/quotas/limits.lua
--
-- Finds the limits of a namespace or a user, and calls those that are functions.
--
--   tenant-*     bytes = '10GiB', ops_per_s = 500
--   tenant-big   bytes = '1TiB'                        tenant-big gets 1 TiB and 500: the narrowest quota decides each field
--
-- A function that fails changes nothing: its last result stays in force, and the other limits go on.
local families = require 'lib.families'
local fields = require 'lib.quotas.fields'
local totals_of = require 'lib.rules.totals'

local limits = {}

local REST_MS = 60000 -- a function that did not end would delay the shares of all, so it is left out for this long
local TOLERANCE = 0.01 -- stores save their limits, so a result that differs by less from the last one is ignored
local UNLIMITED = 1e15 -- this and more, such as math.huge, is no limit
local TEXT_BYTES_MAX = 300

---@alias kv.Limits table<string, number?>  by field; nil: no limit
---@alias kv.Sources table<string, kv.CheckedQuota>  by field: the quota that sets it

--- Returns the quotas that decide for a name; nil if there are none.
---@param quotas kv.Quotas
---@param kind 'namespace'|'user'
---@param name string
---@return kv.Sources?
function limits.sources(quotas, kind, name)
  local sources = {}
  local function consider(quota)
    for field in pairs(quota.limits) do
      if not sources[field] or families.is_narrower(quota.subject, sources[field].subject) then sources[field] = quota end
    end
  end
  for _, quota in ipairs(quotas[kind][name] or {}) do consider(quota) end
  for _, quota in ipairs(kind == 'namespace' and quotas.families or {}) do
    if quota.matches(name) then consider(quota) end
  end
  return next(sources) and sources
end

--- Returns what functions get: the view of a policy, with `hour` and `cluster` as in the context of a rule.
---@param view kv.View
---@param now number
---@return kv.QuotaContext
function limits.context(view, now)
  return setmetatable({ now = now, hour = now / 3600000 % 24, cluster = totals_of(view) }, { __index = function(_, name)
    local value = view[name]
    return type(value) == 'function' and function(_, ...) return value(view, ...) end or value
  end })
end

--- Calls a function. A result out of range counts as the nearest value, since free space may well reach 0.
---@param quota kv.CheckedQuota
---@param field string
---@param context kv.QuotaContext
---@param subject table
---@return number  math.huge: no limit
local function call(quota, field, context, subject)
  local result, kind = quota.limits[field](context, subject), fields.quota[field]
  if not result then return math.huge end
  if type(result) == 'number' and result == result then result = math.max(kind.min, math.min(kind.max, result)) end -- not NaN
  return fields.number(field, result)
    or error(('%s: %s must return nil or %s, not %s'):format(quota.where(field), field, kind.what, fields.show(result)), 0)
end

---@class kv.LimitCalls what the calls of one run share
---@field context kv.QuotaContext
---@field protect kv.Protect
---@field resting table<function, { until_ms: number, text: string }>  kept between runs
---@field errors { file: string, text: string }[]

--- Returns the value of a limit; nil if its function fails.
---@param calls kv.LimitCalls
---@param quota kv.CheckedQuota
---@param field string
---@param subject table
---@return number?
local function value_of(calls, quota, field, subject)
  local given, now = quota.limits[field], calls.context.now
  if type(given) == 'number' then return given end
  local rest = calls.resting[given]
  if not rest or now >= rest.until_ms then
    rest = { until_ms = now + REST_MS, text = ('%s: %s does not end'):format(quota.file, field) }
    calls.resting[given] = rest -- beforehand, because several loops together end the whole run
    local ok, result, is_endless = calls.protect(call, quota, field, calls.context, subject)
    calls.resting[given] = not ok and is_endless and rest or nil
    if ok then return result end
    rest.text = type(result) == 'string' and result:sub(1, TEXT_BYTES_MAX):match '^[^\n]*' or 'an error without a message'
    rest.text = rest.text:gsub('^lib/quotas/limits%.lua:%d+: ', '') -- the view raises its errors in limits.context()
    if not rest.text:find(quota.file .. ':', 1, true) then rest.text = ('%s: %s: %s'):format(quota.where(field), field, rest.text) end
  end
  table.insert(calls.errors, { file = quota.file, text = rest.text })
end

---@param calls kv.LimitCalls
---@param sources kv.Sources
---@param subject table  the second argument of functions
---@param last kv.Limits
---@return kv.Limits
function limits.of(calls, sources, subject, last)
  local values = {}
  for field, quota in pairs(sources) do
    local value, old = value_of(calls, quota, field, subject), last[field]
    local is_drift = value and old and type(quota.limits[field]) == 'function' and math.abs(value - old) <= TOLERANCE * old
    if not value or is_drift then value = old end
    values[field] = value and value < UNLIMITED and value or nil
  end
  return values
end

return limits
