-- flotilla: guards/latency.lua
--
-- Requests get slower for many reasons, and this guard blames the policy for two of them. It has put regions far from their
-- callers, and the other callers of the scope do not gain as much. Or the stores answer slower since its moves, and neither
-- more load, nor a missing store, nor a slower disk explains that. What requests pay for surviving a larger failure is no harm.

local TRIP_RISE_MIN_MS, TRIP_FACTOR = 20, 1.5
local CALLERS_MIN, OPS_MIN = 0.03, 0.2 -- of the scope's requests, and per second: fewer are strays
local RISE_MIN_MS = 10
local MOVED_MIN = 0.2  -- of the load
local CALM_MS = 120000 -- the p99 covers up to 90 s

--- Returns the callers of a scope that lose most, and what all its callers lose together, in ms per second.
---@param scope kv.ScopeFacts
---@return { zone: string, kind: string, lost_ms: number, was_ms: number, is_ms: number }?
---@return number
local function losses(scope)
  local worst, all_lost_ms = nil, 0
  for name, zone in pairs(scope.zones) do
    for kind, time in pairs(zone.effect or {}) do
      local ops = zone[kind .. 's_per_s']
      local lost_ms = ops * (time.is_ms - time.was_ms)
      local is_slow = time.is_ms >= math.max(TRIP_FACTOR * time.was_ms, time.was_ms + TRIP_RISE_MIN_MS)
      if is_slow and ops >= math.max(OPS_MIN, CALLERS_MIN * scope.ops_per_s) and lost_ms > (worst and worst.lost_ms or 0) then
        worst = { zone = name, kind = kind, lost_ms = lost_ms, was_ms = time.was_ms, is_ms = time.is_ms }
      end
      all_lost_ms = all_lost_ms + lost_ms
    end
  end
  return worst, all_lost_ms
end

---@param now kv.FactsNow
---@return string?, kv.Cause?
local function far_from_callers(now)
  local text, cause, most_ms = nil, nil, 0
  for name, scope in pairs(now.scopes or {}) do
    local worst, all_lost_ms = losses(scope)
    if worst and all_lost_ms >= worst.lost_ms / 2 and worst.is_ms - worst.was_ms >= 0.99 * most_ms then -- of equals, the last name
      local keys = name == 'cluster' and 'the cluster' or name:gsub('^rule', 'the keys of rule')
      text = ('%ss of %s from zone %s take %.0f ms instead of %.0f ms'):format(worst.kind, keys, worst.zone, worst.is_ms, worst.was_ms)
      cause, most_ms = scope.slowed_by, worst.is_ms - worst.was_ms
    end
  end
  return text, cause
end

---@param before kv.Facts
---@param now kv.FactsNow
---@return boolean
local function has_other_reason(before, now)
  return now.ops_per_s > 1.5 * before.ops_per_s or now.usable < before.usable or now.calm_ms < CALM_MS
    or now.sync_ms > 2 * before.sync_ms + 1
end

---@param before kv.Facts
---@param now kv.FactsNow
---@return string?, kv.Cause?
local function slow_stores(before, now)
  local expected_ms = before.p99_ms + (now.redundancy_ms or 0)
  local has_doubled = before.p99_ms > 0 and now.p99_ms >= math.max(2 * expected_ms, expected_ms + RISE_MIN_MS)
  if not has_doubled or has_other_reason(before, now) then return end
  local worst = now.causes[1]
  for _, cause in ipairs(now.causes) do
    if cause.moved_ops_per_s > worst.moved_ops_per_s then worst = cause end
  end
  if worst and worst.moved_ops_per_s >= MOVED_MIN * before.ops_per_s then
    return ('the p99 of requests has risen from %.1f to %.1f ms'):format(before.p99_ms, now.p99_ms), worst
  end
end

--- Stores time a write with its way to the other voters. If the callers gain more than that on their own way, all is well.
--- Callers that declare no zone seem to follow the leader, so only those count that were in their zone before.
---@param before kv.Facts
---@param now kv.FactsNow
---@return boolean
local function callers_gain(before, now)
  if not (before.scopes and now.scopes) then return false end
  local was, is = before.scopes.cluster, now.scopes.cluster
  for name, zone in pairs(is.zones) do
    if zone.ops_per_s > is.ops_per_s / 4 and (was.zones[name] or { ops_per_s = 0 }).ops_per_s < zone.ops_per_s / 2 then return false end
  end
  return select(2, losses(is)) < -is.ops_per_s -- a millisecond for each request
end

---@type kv.Guard
return {
  doc = "callers that wait longer since the policy's moves",
  lasting_ms = 120000,
  harm = function(before, now)
    local text, cause = far_from_callers(now)
    if text then return text, cause end
    if not callers_gain(before, now) then return slow_stores(before, now) end
  end,
}
