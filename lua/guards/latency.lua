-- flotilla: guards/latency.lua
--
-- Requests get slower for many reasons. This guard blames the policy only if it has moved a good part of the load, and if
-- neither more load, nor a missing store, nor a slower disk explains the delay.

local RISE_MIN_MS = 10
local MOVED_MIN = 0.2  -- of the load
local CALM_MS = 120000 -- the p99 covers up to 90 s

---@param before kv.Facts
---@param now kv.FactsNow
---@return boolean
local function has_other_reason(before, now)
  return now.ops_per_s > 1.5 * before.ops_per_s or now.usable < before.usable or now.calm_ms < CALM_MS
    or now.sync_ms > 2 * before.sync_ms + 1
end

---@type kv.Guard
return {
  doc = "a p99 that has doubled since the policy's moves",
  lasting_ms = 120000,
  harm = function(before, now)
    local has_doubled = before.p99_ms > 0 and now.p99_ms >= math.max(2 * before.p99_ms, before.p99_ms + RISE_MIN_MS)
    if not has_doubled or has_other_reason(before, now) then return end
    local worst = now.causes[1]
    for _, cause in ipairs(now.causes) do
      if cause.moved_ops_per_s > worst.moved_ops_per_s then worst = cause end
    end
    if worst and worst.moved_ops_per_s >= MOVED_MIN * before.ops_per_s then
      return ('the p99 of requests has risen from %.1f to %.1f ms'):format(before.p99_ms, now.p99_ms), worst
    end
  end,
}
