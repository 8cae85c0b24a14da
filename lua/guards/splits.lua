-- flotilla: guards/splits.lua
--
-- A region that is never split gets too large to move, and too busy for its leader. That always raises an alert, but fails
-- a trial only if the revision has caused it. The opposite mistake is a script whose splits are merged again without end.

local BYTES_FACTOR, OPS_FACTOR = 4, 2 -- times its limit
local AGE_MIN_MS = 120000 -- a younger region has just been split
local CHURN_MIN, CHURN_PER_MIN, ACTIVE_MS = 12, 1, 120000

---@param region kv.Unsplit
---@return string?
local function excess_of(region)
  if region.age_ms < AGE_MIN_MS then return nil end
  if region.bytes >= BYTES_FACTOR * region.max_bytes then return ('has %.0f times max_bytes'):format(region.bytes / region.max_bytes) end
  if region.ops_per_s >= OPS_FACTOR * region.max_ops then return ('serves %.0f times max_ops'):format(region.ops_per_s / region.max_ops) end
end

--- The shipped passes also split and merge all the time, as for a queue. So only a rule or a changed script counts.
---@param before kv.Facts
---@param now kv.FactsNow
---@return string?, kv.Cause?
local function churn(before, now)
  local merges, too_many = 0, math.max(CHURN_MIN, CHURN_PER_MIN * (now.at_ms - before.at_ms) / 60000)
  for _, cause in ipairs(now.causes) do merges = merges + cause.merges end
  for _, cause in ipairs(merges >= too_many and now.changed and now.causes or {}) do
    local is_own = cause.is_rule and next(now.changed) or now.changed[cause.file or 'pd.lua']
    if is_own and cause.splits >= too_many and now.at_ms - cause.at_ms < ACTIVE_MS and now.bytes < 1.5 * before.bytes then
      return ('regions are split and merged again without end (%d splits, %d merges)'):format(cause.splits, merges), cause
    end
  end
end

---@type kv.Guard
return {
  doc = 'regions that need a split and get none, and splits that are undone',
  lasting_ms = 60000,
  harm = function(before, now)
    local unmet
    for _, region in ipairs(now.unsplit or {}) do
      local excess = excess_of(region)
      local text = excess and ('region %s %s, and is not split'):format(region.region, excess)
      if text and region.cause then return text, region.cause end
      unmet = unmet or text and (region.rule and ('%s: rule %s allows no key'):format(text, region.rule) or text)
    end
    local text, cause = churn(before, now)
    return text or unmet, cause, --[[ only_alerts ]] not text
  end,
}
