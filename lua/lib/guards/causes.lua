-- flotilla: lib/guards/causes.lua
--
-- Keeps the tally of what the policy has done, and for which rule. So a guard can tell the work of a policy from that of a
-- failure. The size of the tally does not depend on the number of regions.
--
-- Only the placement driver detects that a region goes back to a store (runtime/pd/plan/damping.h). For some of these
-- regions, the tally notes how many of the returns the load does not explain.

local cause_of = require 'lib.cause'

local causes = {}

local CAUSES_MAX, TRAILS_MAX, STORES_MAX = 16, 64, 64
local REST_MS = 900000 -- a cause that has rested for so long does not move regions without end
local QUIET_OPS, TINY_BYTES = 500, 256 * 1024
local FAIR = 1.5 -- up to so many times its share, nothing piles up on a store
local COUNTS = { move = 'moves', transfer_leader = 'transfers', split = 'splits', merge = 'merges' }
local SUMS = { 'moves', 'transfers', 'splits', 'merges', 'moved_bytes', 'moved_ops_per_s', 'quiet_splits', 'tiny_splits' }

---@class kv.Accepted an accepted proposal, and its region at that time
---@field kind string
---@field reason string
---@field file? string  of the proposal, as is `boundary`
---@field boundary? boolean
---@field region kv.U64
---@field version kv.U64
---@field from kv.U64  0: none
---@field to kv.U64
---@field bytes number
---@field ops_per_s number
---@field zone? string  that sends most of its requests
---@field returns? integer  with this change, as the placement driver counts them; 0: it is no return

---@class kv.Trail a region that has gone back
---@field key string
---@field returns integer  under the same load
---@field cause string  of one of the last two returns
---@field last? string  the cause. This and the rest are those of the last return
---@field ops_per_s number
---@field zone? string

---@class kv.GuardTally
---@field causes table<string, kv.Cause>
---@field trails kv.Trail[]
---@field brought table<string, table<string, { amount: number, cause: string }>>  'leaders' or 'ops_per_s' -> store
---@field usable string  the ids of these stores
---@field calm_at number  since when they are the same
---@field hot table<string, number>  this and the next: as in the facts, when the load last shifted
---@field regions number

---@param now kv.Facts
---@return string
local function usable_ids(now)
  local ids = {}
  for id, store in pairs(now.stores) do ids[#ids + 1] = store.usable and id or nil end
  table.sort(ids)
  return table.concat(ids, ' ')
end

---@param now kv.Facts
---@return kv.GuardTally
function causes.new(now)
  return { causes = {}, trails = {}, brought = { leaders = {}, ops_per_s = {} },
    usable = usable_ids(now), calm_at = now.at_ms, hot = now.hot, regions = now.regions }
end

---@param cause table
---@return kv.Cause
local function zeroed(cause)
  for _, sum in ipairs(SUMS) do cause[sum] = 0 end
  return cause
end

--- Counts from 0 again. The trails stay, because one round through a large cluster can take days.
---@param tally kv.GuardTally
function causes.restart(tally)
  for _, cause in pairs(tally.causes) do zeroed(cause) end
end

--- Returns true for the only usable store of a zone that has others. A policy that prefers this zone has no choice.
---@param store kv.StoreFacts
---@param now kv.Facts
---@return boolean
local function stands_in(store, now)
  local has_others = false
  for _, other in pairs(store.zone and now.stores or {}) do
    if other ~= store and other.zone == store.zone then
      if other.usable then return false end
      has_others = true
    end
  end
  return has_others
end

--- Returns true if balance has a new task: a hot region has twice or half its load, or the number of regions has changed.
---@param tally kv.GuardTally
---@param now kv.Facts
---@return boolean
local function has_shifted(tally, now)
  local function has_hotter(some, others)
    for id, ops in pairs(some) do
      if ops > 2 * (others[id] or now.hot_ops_per_s) then return true end
    end
    return false
  end
  return math.abs(now.regions - tally.regions) > tally.regions / 16 or has_hotter(now.hot, tally.hot) or has_hotter(tally.hot, now.hot)
end

--- When a store comes or goes, regions have a new reason to go back. A shift of the load explains all returns of a pass,
--- and one of a rule.
---@param tally kv.GuardTally
---@param now kv.Facts
local function forget_trails(tally, now)
  local usable, is_shift, trails = usable_ids(now), has_shifted(tally, now), {}
  if is_shift then tally.hot, tally.regions = now.hot, now.regions end
  if usable ~= tally.usable then tally.usable, tally.calm_at, tally.trails = usable, now.at_ms, {} end
  for _, trail in ipairs(tally.trails) do
    local cause = tally.causes[trail.cause]
    if is_shift then trail.returns = math.max(0, trail.returns - 1) end
    if cause and now.at_ms - cause.at_ms < REST_MS and (cause.is_rule or not is_shift) then trails[#trails + 1] = trail end
  end
  tally.trails = trails
end

--- Drops what is over.
---@param tally kv.GuardTally
---@param now kv.Facts
function causes.forget(tally, now)
  forget_trails(tally, now)
  for measure, by_store in pairs(tally.brought) do
    for id in pairs(by_store) do
      local store = now.stores[id]
      if not store or store[measure] <= FAIR * store.share * now[measure] or stands_in(store, now) then by_store[id] = nil end
    end
  end
end

-- ---- Counting ----

--- Returns the cause of a change. A new one may replace the one that has rested longest.
---@param tally kv.GuardTally
---@param change kv.Accepted
---@return kv.Cause
local function find_cause(tally, change)
  local name, is_rule = cause_of(change.reason, change.file)
  if tally.causes[name] then return tally.causes[name] end
  local count, oldest = 0, nil
  for _, cause in pairs(tally.causes) do
    count = count + 1
    if not oldest or cause.at_ms < oldest.at_ms then oldest = cause end
  end
  if oldest and count >= CAUSES_MAX then tally.causes[oldest.name] = nil end
  tally.causes[name] = zeroed { name = name, is_rule = is_rule }
  return tally.causes[name]
end

--- If a rule and a pass take turns, the rule is the one that a user can change.
---@param earlier kv.Cause?
---@param latest kv.Cause
---@return kv.Cause
local function to_blame(earlier, latest) return earlier and earlier.is_rule and not latest.is_rule and earlier or latest end

--- Returns the trail of a region. If there are too many, a new one replaces one whose returns were all explained.
---@param tally kv.GuardTally
---@param change kv.Accepted
---@return kv.Trail?
local function find_trail(tally, change)
  local trails, key = tally.trails, ('%s %s'):format(tostring(change.region), tostring(change.version))
  local place = #trails < TRAILS_MAX and #trails + 1 or nil
  for i, trail in ipairs(trails) do
    if trail.key == key then return trail end
    place = place or trail.returns == 0 and i or nil
  end
  if not place then return nil end
  trails[place] = { key = key, returns = 0, cause = '', ops_per_s = change.ops_per_s, zone = change.zone }
  return trails[place]
end

--- A region that follows its load, or its callers, has a reason to go back.
---@param trail kv.Trail
---@param change kv.Accepted
---@return boolean
local function has_other_load(trail, change)
  local less, more = math.min(trail.ops_per_s, change.ops_per_s), math.max(trail.ops_per_s, change.ops_per_s)
  return more > 2 * less + 10 or trail.zone ~= change.zone
end

---@param tally kv.GuardTally
---@param change kv.Accepted
---@param cause kv.Cause
local function follow(tally, change, cause)
  local trail = (change.returns or 0) > 0 and find_trail(tally, change)
  if not trail then return end
  trail.returns = has_other_load(trail, change) and 0 or math.min(trail.returns + 1, change.returns)
  trail.ops_per_s, trail.zone = change.ops_per_s, change.zone
  trail.cause, trail.last = to_blame(tally.causes[trail.last], cause).name, cause.name
end

---@param tally kv.GuardTally
---@param change kv.Accepted  a transfer
---@param cause kv.Cause
local function bring(tally, change, cause)
  local from, to = tostring(change.from), tostring(change.to)
  for measure, amount in pairs { leaders = 1, ops_per_s = change.ops_per_s } do
    local by_store = tally.brought[measure]
    local known = by_store[to] or { amount = 0, cause = cause.name }
    by_store[to] = { amount = known.amount + amount, cause = to_blame(tally.causes[known.cause], cause).name }
    if by_store[from] then by_store[from].amount = by_store[from].amount - amount end
  end
end

--- A folder with an earlier lib/round.lua says so only in the reason.
---@param split kv.Accepted
---@return boolean
local function is_boundary(split)
  if split.file then return split.boundary == true end
  return (split.reason:find 'wants a boundary' or split.reason:find '^namespaces keep delaying') ~= nil
end

---@param tally kv.GuardTally
---@param change kv.Accepted
---@param at_ms number
local function count_change(tally, change, at_ms)
  local cause, kind = find_cause(tally, change), change.kind
  cause.reason, cause.file, cause.at_ms, cause[COUNTS[kind]] = change.reason, change.file, at_ms, cause[COUNTS[kind]] + 1
  if kind == 'split' and change.ops_per_s < QUIET_OPS and not is_boundary(change) then
    cause.quiet_splits = cause.quiet_splits + 1
    if change.bytes < TINY_BYTES then cause.tiny_splits = cause.tiny_splits + 1 end
  end
  if kind == 'split' or kind == 'merge' then return end
  cause.moved_ops_per_s = cause.moved_ops_per_s + change.ops_per_s
  if kind == 'move' then cause.moved_bytes = cause.moved_bytes + change.bytes else bring(tally, change, cause) end
  follow(tally, change, cause)
end

--- The tally must fit into one row, however many stores there are.
---@param by_store table<string, { amount: number }>
local function keep_largest(by_store)
  local ids = {}
  for id in pairs(by_store) do ids[#ids + 1] = id end
  table.sort(ids, function(a, b) return by_store[a].amount > by_store[b].amount end)
  for i = STORES_MAX + 1, #ids do by_store[ids[i]] = nil end
end

--- Adds the changes. Those that leave a store which is not usable are no choice of the policy.
---@param tally kv.GuardTally
---@param changes kv.Accepted[]
---@param now kv.Facts
function causes.count(tally, changes, now)
  for _, change in ipairs(changes) do
    local from = tostring(change.from)
    if from == '0' or now.stores[from] and now.stores[from].usable then count_change(tally, change, now.at_ms) end
  end
  for _, by_store in pairs(tally.brought) do keep_largest(by_store) end
end

--- Returns for each store with a pile of leaders how many of them neither the tally, splits nor a failure explain.
---@param tally kv.GuardTally
---@param before kv.Facts
---@param now kv.Facts
---@return table<string, integer>
function causes.unexplained(tally, before, now)
  local gains, new_regions = {}, math.max(0, now.regions - before.leaders)
  for id, old in pairs(tally.calm_at <= before.at_ms and before.stores or {}) do
    local store, brought = now.stores[id], tally.brought.leaders[id]
    if store and store.usable and store.leaders > 2 * store.share * now.leaders and not stands_in(store, now) then
      local gain = store.leaders - old.leaders - new_regions - (brought and brought.amount or 0)
      gains[id] = gain > 0 and gain or nil
    end
  end
  return gains
end

-- ---- For the guards ----

---@param a kv.Cause
---@param b kv.Cause
---@return boolean
local function is_more_active(a, b)
  local lead = (a.moves + a.transfers + a.splits + a.merges) - (b.moves + b.transfers + b.splits + b.merges)
  return lead > 0 or lead == 0 and a.name < b.name
end

--- Adds to the facts what the tally knows.
---@param tally kv.GuardTally
---@param now kv.Facts
---@return kv.FactsNow
function causes.explain(tally, now)
  ---@cast now kv.FactsNow
  now.causes, now.calm_ms = {}, now.at_ms - tally.calm_at
  for _, cause in pairs(tally.causes) do now.causes[#now.causes + 1], cause.returns = cause, {} end
  table.sort(now.causes, is_more_active)
  for _, trail in ipairs(tally.trails) do
    if trail.returns > 0 and tally.causes[trail.cause] then table.insert(tally.causes[trail.cause].returns, trail.returns) end
  end
  local function brought(known) return { amount = known and known.amount or 0, cause = known and tally.causes[known.cause] } end
  for id, store in pairs(now.stores) do
    store.brought = { leaders = brought(tally.brought.leaders[id]), ops_per_s = brought(tally.brought.ops_per_s[id]) }
  end
  return now
end

return causes
