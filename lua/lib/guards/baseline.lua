-- flotilla: lib/guards/baseline.lua
--
-- Completes `before` with what the guards compare by scope, and finds out what a revision has changed. All of it is saved
-- in one row, so it keeps only the scopes that matter most.

local facts = require 'lib.guards.facts'
local split = require 'split'
local values_of = require 'lib.values'

local baseline = {}

local SCOPES_MAX, FILES_MAX = 48, 100
local LATER_SCOPES_MAX = 16 -- for the quotas of a revision that continues a trial

---@class kv.Settings of a policy
---@field checksums table<string, number>  of the user's files, and of the 'parameters'
---@field rest? number  the sum of the checksums of further files
---@field max_bytes number  the parameters of split.lua and placement.lua
---@field max_ops number
---@field max_down_ms number

-- A copy of all shipped scripts has about a hundred files in these folders. None is part of a policy, so they are only summed.
local UNNAMED = { app = true, eventual = true, redis = true }

---@param view kv.View
---@param checksums table<string, number>
---@return kv.Settings
function baseline.settings(view, checksums)
  local params, count = values_of(split.params), 0
  local settings = { checksums = {}, max_down_ms = view.max_down_ms,
    max_bytes = params.max_bytes or math.huge, max_ops = params.max_ops or math.huge }
  for file, checksum in pairs(checksums) do
    if count < FILES_MAX and not UNNAMED[file:match '^[^/]*'] or file == 'parameters' then
      settings.checksums[file], count = checksum, count + 1
    else
      settings.rest = (settings.rest or 0) + checksum
    end
  end
  return settings
end

--- Returns what differs from the policy of the baseline. If any of the files that it could not remember does, all do.
---@param earlier kv.Settings
---@param checksums table<string, number>
---@return table<string, 'added'|'edited'|'removed'>
function baseline.changed(earlier, checksums)
  local changed, rest = {}, 0
  for file, checksum in pairs(checksums) do rest = rest + (earlier.checksums[file] and 0 or checksum) end
  for file, checksum in pairs(checksums) do
    local old = earlier.checksums[file]
    if old ~= checksum and (old or rest ~= earlier.rest) then changed[file] = old and 'edited' or 'added' end
  end
  for file in pairs(earlier.checksums) do changed[file] = changed[file] or not checksums[file] and 'removed' or nil end
  return changed
end

---@param scope kv.ScopeFacts
---@param with_zones boolean
---@return kv.ScopeFacts
local function to_keep(scope, with_zones)
  local kept = facts.copy(scope)
  kept.slowed_by, kept.zones = nil, with_zones and kept.zones or {}
  for _, zone in pairs(kept.zones) do zone.effect = nil end
  return kept
end

--- Returns the namespaces with a new quota, and then the busiest scopes.
---@param now kv.FactsNow
---@return table<string, kv.ScopeFacts>
local function choose_scopes(now)
  local names, is_limited, kept, all = {}, {}, {}, assert(now.scopes)
  for _, row in ipairs(now.quotas.namespaces or {}) do is_limited['namespace ' .. row.namespace] = now.changed[row.file or ''] and true end
  for name in pairs(all) do names[#names + 1] = name end
  table.sort(names, function(a, b)
    if is_limited[a] ~= is_limited[b] then return is_limited[a] == true end
    return all[a].ops_per_s > all[b].ops_per_s or all[a].ops_per_s == all[b].ops_per_s and a < b
  end)
  for i = 1, math.min(#names, SCOPES_MAX) do kept[names[i]] = to_keep(all[names[i]], --[[ with_zones ]] false) end
  kept.cluster = to_keep(all.cluster, --[[ with_zones ]] true)
  return kept
end

--- Adds to `before` what it still lacks. A scope that a guard names may be new, and a quota must first measure its namespace.
---@param before kv.Facts
---@param now kv.FactsNow
---@param survey kv.Survey
---@param named table<string, true>
function baseline.complete(before, now, survey, named)
  local is_first = not before.scopes
  before.scopes = before.scopes or choose_scopes(now)
  for name in pairs(named) do
    local scope = survey.scopes[name]
    if scope and (is_first or not before.scopes[name]) then before.scopes[name] = to_keep(scope, --[[ with_zones ]] true) end
  end
  local room = SCOPES_MAX + LATER_SCOPES_MAX
  for _ in pairs(before.scopes) do room = room - 1 end
  for _, row in ipairs(now.quotas.namespaces or {}) do
    local name = 'namespace ' .. row.namespace
    if room > 0 and not before.scopes[name] and survey.scopes[name] and now.changed[row.file or ''] then
      before.scopes[name], room = to_keep(survey.scopes[name], --[[ with_zones ]] false), room - 1
    end
    local kept = before.scopes[name]
    if kept then kept.own_bytes = kept.own_bytes or row.used_bytes end
  end
end

return baseline
