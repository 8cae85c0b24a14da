-- flotilla: lib/guards/usage.lua
--
-- Adds what the stores count for each namespace to the facts of a scope: refusals, the time in queues, and the requests
-- themselves. Regions count requests too, but cannot tell apart the namespaces that share one.

local scopes = require 'lib.rules.scopes'

local usage = {}

local RATES = { 'ops_per_s', 'reads_per_s', 'writes_per_s' }

---@class kv.GuardUsage what one store has counted for a namespace, per second
---@field namespace integer
---@field ops_per_s number       that its quota has admitted
---@field refused_per_s? number  because of a rate
---@field full_per_s? number     because of a limit of bytes
---@field busy_per_s? number     because of overload
---@field queued_ms_per_s? number

---@alias kv.UsageSum { ops_per_s: number, refused_per_s: number, queued_ms_per_s: number }
---@alias kv.UsageByNamespace { sums: table<integer, kv.UsageSum>, last: integer }  `last`: the highest id; 0: stores count nothing

---@param sum kv.UsageSum?
---@param row kv.GuardUsage|kv.UsageSum
---@return kv.UsageSum
local function plus(sum, row)
  sum = sum or { ops_per_s = 0, refused_per_s = 0, queued_ms_per_s = 0 }
  sum.ops_per_s = sum.ops_per_s + math.max(0, row.ops_per_s - (row.busy_per_s or 0))
  sum.queued_ms_per_s = sum.queued_ms_per_s + (row.queued_ms_per_s or 0)
  sum.refused_per_s = sum.refused_per_s + (row.refused_per_s or 0) + (row.full_per_s or 0) + (row.busy_per_s or 0)
  return sum
end

---@param rows kv.GuardUsage[]
---@return kv.UsageByNamespace
function usage.by_namespace(rows)
  local all = { sums = {}, last = 0 }
  for _, row in ipairs(rows) do
    all.sums[row.namespace], all.last = plus(all.sums[row.namespace], row), math.max(all.last, row.namespace)
  end
  return all
end

--- Returns the sum of all namespaces that have some of these keys; nil if the stores count nothing, as in a preview.
---@param all kv.UsageByNamespace
---@param bounds kv.Bounds
---@return kv.UsageSum?
function usage.within(all, bounds)
  local sum, counted = all.last > 0 and plus(nil, { ops_per_s = 0 }) or nil, {}
  for i = 1, #bounds, 2 do
    local last, rest = scopes.decode(bounds[i + 1])
    for id = scopes.decode(bounds[i]), math.min(all.last, rest == '' and last - 1 or last) do
      if all.sums[id] and not counted[id] then sum, counted[id] = plus(sum, all.sums[id]), true end
    end
  end
  return sum
end

--- Zones get their share of the scope's requests and refusals.
---@param scope kv.ScopeFacts
---@param sum? kv.UsageSum
---@param is_whole any  true: the scope consists of whole namespaces
function usage.add(scope, sum, is_whole)
  if not sum then return end
  scope.refused_per_s, scope.queued_ms = sum.refused_per_s, sum.queued_ms_per_s / math.max(sum.ops_per_s, 1)
  local is_counted = is_whole and (sum.ops_per_s + sum.refused_per_s > 0 or scope.regions == 1) -- stores report only the busiest
  local factor = is_counted and scope.ops_per_s > 0 and sum.ops_per_s / scope.ops_per_s or 1
  for _, zone in pairs(scope.zones) do
    zone.refused_per_s = scope.ops_per_s > 0 and sum.refused_per_s * zone.ops_per_s / scope.ops_per_s or 0
    for _, rate in ipairs(RATES) do zone[rate] = factor * zone[rate] end
  end
  for _, rate in ipairs(RATES) do scope[rate] = factor * scope[rate] end
end

return usage
