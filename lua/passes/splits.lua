-- flotilla: passes/splits.lua
--
-- A region is the unit that moves, and one store leads it. If it is too large it moves slowly, and if it is too busy no
-- store can serve it. This pass splits such regions, at the key that split.lua chooses and their rules allow. First it
-- makes the boundaries that rules ask for with `split_at`, those around a namespace with a quota, and those between
-- namespaces that keep delaying each other.
-- merge.lua never removes a boundary between namespaces.
--
-- Parameters: those of split.lua; a rule may set other limits for its scope, and lib/region_size.lua raises the default
-- size in a large cluster. No state.

local redis_groups = require 'lib.redis_groups'
local region_size = require 'lib.region_size'
local split = require 'split'

local pass = { name = 'splits', params = split.params, version = 6 } -- as in lib/rules/hard.lua

local REGIONS_PER_PROPOSAL = 4 -- so many are considered for each proposal that a plan may make: some cannot be split now
local REDIS_KEY_REGIONS = 8 -- a key of Redis, or a group, stays whole up to so many times max_bytes: three million members of a sorted set
local CONTENTION_MAX = 0.05 -- is exceeded by delays in four seconds in a row, or in more than three of every minute
local SHARED_REGIONS_MAX = 256 -- that one plan looks at

---@param round kv.Round
---@param kind 'rule'|'quota'
---@param boundaries table<string, string>  key -> the name of the rule or quota that wants a region to begin there
local function split_at_boundaries(round, kind, boundaries)
  local inside = {} -- inside: region id -> the region, and the keys in it
  for key in pairs(boundaries) do
    local region = round.view:regions { start_key = key, end_key = key .. '\0', moving = false, quorum = true } ()
    if region and region.start_key ~= key and not region.busy and not region.straddles then
      inside[region.id] = inside[region.id] or { region = region }
      table.insert(inside[region.id], key)
    end
  end
  for _, list in pairs(inside) do
    local key = list[math.ceil(#list / 2)] -- the middle key first, so that n keys take log(n) plans
    local file = kind == 'quota' and ('quotas/%s.lua'):format(boundaries[key]) or nil
    round:split_once(list.region, key, ('%s %s wants a boundary there'):format(kind, boundaries[key]), file)
  end
end

--- Returns the first key of a namespace between the two of a region's contention, as near to the cause as batches allow.
---@param region kv.Region
---@return string?
local function boundary_between(region)
  local victim, is_upwards = region.contention_victim, region.contention_victim > region.contention_cause
  local id = region.contention_cause + (is_upwards and 1 or 0)
  if region.batched_min < id and id <= region.batched_max then id = is_upwards and region.batched_max + 1 or region.batched_min end
  if (id <= victim) ~= is_upwards then return nil end
  return string.char(math.floor(id / 2 ^ 24), math.floor(id / 2 ^ 16) % 256, math.floor(id / 2 ^ 8) % 256, id % 256)
end

---@param round kv.Round
---@param region kv.Region
local function separate(round, region)
  if region.busy or region.straddles or round.stores.rules:at(region).prefs.split == false then return end
  local key = boundary_between(region)
  local reason = ('namespaces keep delaying each other; namespace %d waits for %d')
    :format(region.contention_victim, region.contention_cause)
  if not key then
    round.result:note(region, reason .. ', but a split might divide batches: if none writes to both, use region split')
  elseif key > region.start_key and (region.end_key == keys.INF or key < region.end_key) then
    round:split_once(region, key, reason)
  end
end

--- A region has one log, so small writes wait behind large ones. Separates the namespaces that suffer from this.
---@param round kv.Round
local function split_between_namespaces(round)
  for region in round.view:regions { shared = true, moving = false, quorum = true, sampled = true, limit = SHARED_REGIONS_MAX } do
    if region.contention > CONTENTION_MAX then separate(round, region) end
  end
end

---@param round kv.Round
---@param region kv.Region
---@param factor integer  region_size.factor()
local function split_if_needed(round, region, factor)
  local rules = round.stores.rules
  if round.result:has(region) or region.straddles or rules:at(region).prefs.split == false then return end
  local limits = region_size.limits(round, region, factor)
  local is_huge = region.bytes > REDIS_KEY_REGIONS * round:limits(region).max_bytes
  local is_busy = region.reads_per_s + region.writes_per_s > limits.max_ops
  local rule_chooses = next(rules:at(region).prefs.split_key or {}) ~= nil
  local may_cut_group, is_one_group = is_huge or is_busy or rule_chooses, false
  local max_keys = rules:at(region).prefs.max_keys
  local has_many_keys = max_keys and region.keys > max_keys and region.bytes <= limits.max_bytes
  if has_many_keys then limits.max_bytes = 0 end -- so split.lua, or a user's, halves it like a large one
  local key, why = split.decide(region, limits, function(proposed)
    local cut = may_cut_group and proposed or redis_groups.edge(round.view, region, proposed)
    is_one_group = not cut
    return cut and rules:split_key(region, cut, is_huge)
  end)
  if key and has_many_keys then why = ('%.0f keys, over max_keys %.0f'):format(region.keys, max_keys) end
  if is_one_group then why = ('one group of Redis keys, which stays whole up to %d times max_bytes'):format(REDIS_KEY_REGIONS) end
  local exceeded = has_many_keys and 'max_keys' or region.bytes > limits.max_bytes and 'max_bytes' or is_busy and 'max_ops'
  local rule = key and (rules:at(region).prefs.set_by or {})[exceeded]
  if rule then why = ('%s of rule %s'):format(why, rule) end
  round:take(region, key and { kind = 'split', key = key, reason = why }, why)
end

--- Splits the regions of a range that are too large, then those that are too busy.
---@param round kv.Round
---@param range { from: string?, to: string? }
---@param limits { max_bytes: number?, max_keys: number?, max_ops: number? }
---@param factor integer  region_size.factor()
local function split_range(round, range, limits, factor)
  for _, filter in ipairs { { larger = limits.max_bytes }, { more_keys = limits.max_keys }, { hot = limits.max_ops } } do
    filter.limit = next(filter) and REGIONS_PER_PROPOSAL * round.result.max or 0
    filter.start_key, filter.end_key, filter.moving, filter.quorum = range.from, range.to, false, true
    filter.sampled = true -- each plan starts from another region, so that those that cannot be split do not block the others
    for region in round.view:regions(filter) do
      if round:is_full() then return end
      split_if_needed(round, region, factor)
    end
  end
end

---@param round kv.Round
---@param params table
function pass.run(round, params)
  split_at_boundaries(round, 'rule', round.stores.rules:boundaries())
  split_at_boundaries(round, 'quota', (round.view.trace or {}).quota_boundaries or {}) -- from lib/quotas.lua
  split_between_namespaces(round)
  local factor = region_size.factor(round.view)
  split_range(round, {}, { max_bytes = params.max_bytes and factor * params.max_bytes, max_ops = params.max_ops }, factor)
  for _, rule in ipairs(round.stores.rules:list()) do
    if rule.given.split then split_range(round, rule, rule.given.split --[[@as table]], factor) end
  end
end

return pass
