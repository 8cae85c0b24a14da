-- flotilla: lib/groups.lua
--
-- The regions of a scope with `together` are a group. Their ranks keep each of them with the others, so no pass can move
-- one alone. This file balances whole groups:
--
--   stores   1   2   3   4                                1   2   3   4
--   group a  oo  oo  oo         a: from 1 to 4 -->            oo  oo  oo
--   group b  oo  oo  oo                                   oo  oo  oo
--
-- 1. Groups are balanced among themselves, by their regions, bytes and load. The other regions then fill the gaps. If all
--    counted together, those would take every free place first, and the groups would never move.
-- 2. A shift moves all replicas of a group on one store, or its leaders, to another. While it lasts, the ranks count it as
--    done. So no pass pulls back the regions that have moved, and passes/preferences.lua would end it too.
-- 3. A shift makes no rank worse, and either unites a group or makes two stores more equal. So shifts end.
-- 4. Only what no other pass moves is shifted. So a scope of one region is no group: balance moves it like any other.
-- 5. Even counts may still leave several such scopes with one leader. One of them then trades leaders with a region of no
--    group. That keeps the counts as even, so balance does not undo it.

local load = require 'load'
local placement = require 'placement'
local ranges = require 'lib.rules.ranges'
local relations = require 'lib.rules.relations'
local scatter = require 'lib.scatter'

local groups = {}

local GROUP_REGIONS_MAX = 1000 -- a larger group stays where it is
local RULES_MAX, REGIONS_MAX = 256, 8000 -- that one plan weighs
local TRIES_MAX = 2000    -- of one plan: to ask whether a region may go to a store is 1
local MARGIN = 0.75       -- of its weight, a group must fit into half the difference of two stores. Above 0.5 it does not return
local STALLED_MS = 300000 -- a shift that moves nothing for this long is given up
local PARTNERS_MAX = 16   -- regions that are asked to trade leaders
local PD_REGION = u64(1)  -- its leader is the PD leader, and stays

---@alias kv.Part 'regions'|'leaders'  what is balanced: replicas or leaders

---@class kv.Shift kept in `round.shared.shifts`, by key_of() its rule
---@field what kv.Part
---@field from string  a store
---@field to string
---@field reason string
---@field at number    time at which a region last moved for it

---@class kv.Group
---@field rule kv.PlacedRule
---@field regions kv.Region[]
---@field weight number
---@field bytes number
---@field on table<kv.Standing, integer>  how many of its regions a store will hold, or lead, when all moves are done
---@field holders kv.Standing[]           these stores

---@param rule kv.PlacedRule
---@return string
local function key_of(rule) return rule.name .. ' ' .. rule.from end

--- Returns the regions of a group that match the filter; more than GROUP_REGIONS_MAX only if it is too large.
---@param round kv.Round
---@param rule kv.PlacedRule
---@param filter kv.RegionFilter
---@return kv.Region[]
---@return integer  how many regions of the scope it has seen, also those that a narrower rule takes out of the group
local function regions_of(round, rule, filter)
  local bounds, regions, seen = ranges.bounds(rule), {}, 0
  for i = 1, #bounds, 2 do
    filter.start_key, filter.end_key = bounds[i], bounds[i + 1] ~= ranges.END and bounds[i + 1] or nil
    filter.limit = GROUP_REGIONS_MAX + 1 - seen
    for region in round.view:regions(filter) do
      local related = round.stores.rules:at(region).prefs.related
      regions[#regions + 1], seen = related and related.together == rule and region or nil, seen + 1
    end
  end
  return regions, seen
end

--- Returns the rules with `together`; none if the folder has an earlier copy of lib/rules/relations.lua.
---@param round kv.Round
---@return kv.PlacedRule[]
local function rules_of(round)
  local rules = {}
  for _, rule in ipairs(relations.aim and round.stores.rules:list() or {}) do rules[#rules + 1] = rule.given.together and rule or nil end
  return rules
end

-- ---- Shifts -------------------------------------------------------------------------------------------------------

--- Returns a list of one store with the fields of the whole list.
---@param stores kv.Stores
---@param store kv.Standing
---@return kv.Stores
local function only(stores, store)
  return setmetatable({ store }, { __index = function(_, name) return type(name) == 'string' and stores[name] or nil end })
end

--- Returns true if only its group speaks against a move of the region's replica, or of its leader, and it can begin now.
---@param stores kv.Stores
---@param region kv.Region
---@param what kv.Part
---@param from kv.Standing
---@param to kv.Standing
---@return boolean
local function may_go(stores, region, what, from, to)
  if region.from or region.to or to.slow or placement.leaderless(stores, region) or not placement.may_balance(stores, region) then
    return false
  end
  if what == 'leaders' then
    return region.id ~= PD_REGION and not to.late and placement.has_room_to_lead(to)
      and placement.leader(stores, region, from.id, function(store) return store == to end) ~= nil
      and scatter.is_otherwise_as_good(placement.leader_rank(stores, region, to), placement.leader_rank(stores, region, from))
  end
  if placement.is_busy(stores, from) or placement.is_busy(stores, to) then return false end
  local rank_of = placement.replica_ranks(stores, region, from.id)
  return scatter.is_otherwise_as_good(rank_of(to), (rank_of(from))) and placement.is_whole(region)
    and not relations.why_no_move(stores, region)
    and placement.best(only(stores, to), region, from.id, --[[ keep_reserve ]] true) ~= nil
end

---@param what kv.Part
---@param store kv.Standing
---@return kv.RegionFilter  for what the store has
local function on_store(what, store) return { [what == 'regions' and 'on' or 'store'] = store.id } end

---@param round kv.Round
---@param what kv.Part
---@param params table  of balance.lua
---@return boolean      the plan may propose another move or transfer
local function has_room(round, what, params) return not round:is_full() and (what == 'leaders' or round.directives < params.moves_max) end

--- Proposes as much of a shift as the plan allows.
---@param round kv.Round
---@param rule kv.PlacedRule
---@param shift kv.Shift
---@param params table
local function advance(round, rule, shift, params)
  local stores, what = round.stores, shift.what
  local from, to = stores.by_id[u64(shift.from)], stores.by_id[u64(shift.to)]
  relations.aim(stores.rules, rule, what, from.id, to.id)
  for _, region in ipairs(regions_of(round, rule, on_store(what, from))) do
    if not has_room(round, what, params) then return end
    if not round.result:has(region) and may_go(stores, region, what, from, to) then
      round:take(region, what == 'regions' and placement.move(region, from, to, shift.reason)
        or { kind = 'transfer_leader', to = to.id, reason = shift.reason })
    end
  end
end

--- Ends the shifts that are done or stuck, and makes the ranks count the others as done.
---@param round kv.Round
function groups.follow(round)
  local earlier, shifts, stores, now = round.shared.shifts, {}, round.stores, round.view.now
  round.follows_shifts = true
  if not earlier then return end
  for _, rule in ipairs(rules_of(round)) do
    local shift = earlier[key_of(rule)]
    local from, to = shift and stores.by_id[u64(shift.from)], shift and stores.by_id[u64(shift.to)]
    local left = from and to and not to.closed and regions_of(round, rule, on_store(shift.what, from)) or {}
    for _, region in ipairs(left) do shift.at = region.to == to.id and now or shift.at end
    if left[1] and now - shift.at < STALLED_MS then
      shifts[key_of(rule)] = shift
      relations.aim(stores.rules, rule, shift.what, from.id, to.id)
    end
  end
  round.shared.shifts = next(shifts) and shifts or nil
end

-- ---- Weighing -----------------------------------------------------------------------------------------------------

--- Returns the stores that will hold or lead a region when its directive and the shift of its group are done.
---@param region kv.Region
---@param what kv.Part
---@param shift? kv.Shift
---@return table<kv.U64, true>
local function places_of(region, what, shift)
  local places = {}
  for _, peer in ipairs(region.peers) do
    local stays = what == 'regions' and peer.store ~= region.from or what == 'leaders' and peer.store == region.leader
    places[peer.store] = stays or nil
  end
  if what == 'regions' and region.to then places[region.to] = true end
  if shift and shift.what == what and places[u64(shift.from)] then places[u64(shift.from)], places[u64(shift.to)] = nil, true end
  return places
end

--- Returns the weight of a replica of the region, or of leading it, with its load.
---@param stores kv.Stores
---@param region kv.Region
---@param what kv.Part
---@return number
local function weight_of(stores, region, what)
  local reads, writes, ops = region.reads_per_s, region.writes_per_s, stores.params.weigh_ops
  if stores.load then ops, reads, writes = stores.load.least, load.of(stores, region) end
  return what == 'regions' and placement.weigh(stores, region) + writes / ops or 1 + (reads + writes) / ops
end

--- Returns the groups of this plan, and the weight of those on each store. Many rules take turns, always in the same sets.
--- If a set has too many regions for a plan, it returns no groups, and the next plans have twice as many sets.
---@param round kv.Round
---@param rules kv.PlacedRule[]
---@param what kv.Part
---@return kv.Group[]
---@return table<kv.Standing, number>
---@return kv.Region[]  the scopes that are one region
local function weigh(round, rules, what)
  local stores, list, weights, singles, count = round.stores, {}, {}, {}, 0
  local sets = math.max(math.ceil(#rules / RULES_MAX), round.view.region_count > REGIONS_MAX and round.shared.group_sets or 1)
  for _, store in ipairs(stores) do weights[store] = 0 end
  for i = round.state.plans % sets + 1, #rules, sets do
    if count >= REGIONS_MAX then
      round.shared.group_sets = 2 * sets
      return {}, weights, {}
    end
    local regions, seen = regions_of(round, rules[i], {})
    local group = { rule = rules[i], regions = #regions > 1 and regions or {}, weight = 0, bytes = 0, on = {}, holders = {} }
    local shift = round.shared.shifts and round.shared.shifts[key_of(group.rule)]
    for _, region in ipairs(group.regions) do
      local weight = weight_of(stores, region, what)
      group.weight, group.bytes = group.weight + weight, group.bytes + region.bytes
      for id in pairs(places_of(region, what, shift)) do
        local store = stores.by_id[id]
        if store and not group.on[store] then table.insert(group.holders, store) end
        if store then group.on[store], weights[store] = (group.on[store] or 0) + 1, weights[store] + weight end
      end
    end
    if seen == 1 then singles[#singles + 1] = regions[1] end
    count = count + (regions[1] and seen or 1)
    -- The ranks count all regions of the scope, so those that a shift leaves behind would pull the group back.
    list[#list + 1] = not shift and #group.regions == seen and seen > 1 and seen <= GROUP_REGIONS_MAX and group or nil
  end
  return list, weights, singles
end

-- ---- Choosing -----------------------------------------------------------------------------------------------------

--- Returns true if all that a store has of a group may go to another. Caps count the regions that have gone before.
---@param round kv.Round
---@param group kv.Group
---@param what kv.Part
---@param from kv.Standing
---@param to kv.Standing
---@return boolean
---@return integer  how many of its regions may go
local function may_shift(round, group, what, from, to)
  local stores, gone = round.stores, {}
  if what == 'regions' and group.bytes > to.room - to.reserve or what == 'leaders' and to.is_cold then return false, 0 end
  for _, region in ipairs(group.regions) do
    if places_of(region, what)[from.id] then
      if not may_go(stores, region, what, from, to) then break end
      gone[#gone + 1] = stores.rules:at(region).prefs.related
      relations.shift(stores.rules, gone[#gone], what, from.id, to.id)
    end
  end
  for _, related in ipairs(gone) do relations.shift(stores.rules, related, what, to.id, from.id) end
  return #gone == group.on[from], #gone
end

---@class kv.Scales the groups of one plan
---@field what kv.Part
---@field weights table<kv.Standing, number>
---@field takers kv.Standing[]
---@field slack number  stores that differ by less count as balanced
---@field tries number

---@param store kv.Standing
---@param what kv.Part
---@return number  by which its weight is divided
local function size_of(store, what) return what == 'regions' and store.size or store.share end

--- Says why two stores would be more equal if one gave the other this weight; nil if they would not.
---@param scales kv.Scales
---@param weight number
---@param from kv.Standing
---@param to kv.Standing
---@return string?  a format for their ids
local function why_lighter(scales, weight, from, to)
  local from_size, to_size = size_of(from, scales.what), size_of(to, scales.what)
  local heavy, light, margin = scales.weights[from] / from_size, scales.weights[to] / to_size, MARGIN * weight
  if heavy - light <= scales.slack or heavy - margin / from_size < light + margin / to_size then return nil end
  return ('the groups on store %%s weigh %.1f, those on store %%s %.1f'):format(heavy, light)
end

--- Says why a shift would be good; nil if it would not.
---@param scales kv.Scales
---@param group kv.Group
---@param from kv.Standing
---@param to kv.Standing
---@return string?
local function why_shift(scales, group, from, to)
  local all = #group.regions
  if group.on[from] < all then
    return from ~= to and (group.on[to] or all) < all and 'store %s cannot have them all, and store %s can' or nil
  end
  return not group.on[to] and why_lighter(scales, group.weight, from, to) or nil
end

--- Returns a shift of the group from its heaviest store that can give it to the lightest that can take it; nil if none.
---@param round kv.Round
---@param scales kv.Scales
---@param group kv.Group
---@return kv.Shift?
local function find_shift(round, scales, group)
  local what, weights = scales.what, scales.weights
  for _, region in ipairs(group.regions) do
    if round:must_wait(region) or region.from or region.to then return nil end
  end
  table.sort(group.holders, function(a, b) return weights[a] / size_of(a, what) > weights[b] / size_of(b, what) end)
  for _, from in ipairs(group.holders) do
    for _, to in ipairs(from.online and not from.lost and scales.takers or {}) do
      if scales.tries >= TRIES_MAX then return nil end
      local why, may, asked = why_shift(scales, group, from, to), false, 0
      if why then may, asked = may_shift(round, group, what, from, to) end
      scales.tries = scales.tries + (why and 1 + asked or 1 / 16)
      if why and may then
        local moved, ids = group.weight * group.on[from] / #group.regions, { tostring(from.id), tostring(to.id) }
        weights[from], weights[to] = weights[from] - moved, weights[to] + moved
        return { what = what, from = ids[1], to = ids[2], at = round.view.now,
          reason = ('rule %s moves its regions together: %s'):format(group.rule.name, why:format(ids[1], ids[2])) }
      end
    end
  end
end

-- ---- Scopes of one region -----------------------------------------------------------------------------------------

--- Returns true if neither rules nor load speak against the transfer of a region's leadership, and it can begin now.
---@param round kv.Round
---@param region kv.Region
---@param from kv.Standing
---@param to kv.Standing
---@return boolean
local function may_trade(round, region, from, to)
  return not to.is_cold and not round:must_wait(region) and may_go(round.stores, region, 'leaders', from, to)
    and not load.why_stays(round.stores, region, 'transfer_leader', from, to)
end

--- Returns a region whose leadership may go from one store to another, and that no rule ties to other regions.
---@param round kv.Round
---@param from kv.Standing
---@param to kv.Standing
---@return kv.Region?
local function find_partner(round, from, to)
  for region in round.view:regions { store = from.id, on = to.id, moving = false, sampled = true, limit = PARTNERS_MAX } do
    local prefs = round.stores.rules:at(region).prefs
    if not prefs.scatter and not (prefs.related or {}).together and may_trade(round, region, from, to) then return region end
  end
end

--- Proposes that `to` leads a scope of one region, if the groups are then more even, and all leaders no less.
---@param round kv.Round
---@param scales kv.Scales
---@param region kv.Region
---@param to kv.Standing
---@return boolean
local function trade(round, scales, region, to)
  local stores, from = round.stores, round.stores.by_id[region.leader]
  local why = why_lighter(scales, weight_of(stores, region, 'leaders'), from, to)
  if not why then return false end
  scales.tries = scales.tries + PARTNERS_MAX
  if not may_trade(round, region, from, to) then return false end
  local needs_partner = to.lead + placement.weigh_lead(stores, region) / to.share > from.lead
  local partner = needs_partner and find_partner(round, to, from)
  if needs_partner and not partner then return false end
  local reason = ('rule %s spreads the leaders of groups: %s'):format(stores.rules:at(region).prefs.related.together.name,
    why:format(tostring(from.id), tostring(to.id)))
  if partner then round:take(partner, { kind = 'transfer_leader', to = from.id, reason = reason }) end
  return round:take(region, { kind = 'transfer_leader', to = to.id, reason = reason })
end

--- Makes one trade, in a plan that has nothing else to do: the counts of leaders must be exact.
---@param round kv.Round
---@param scales kv.Scales
---@param singles kv.Region[]
local function spread_singles(round, scales, singles)
  local stores, weights = round.stores, scales.weights
  if not singles[1] or round.result.proposals[1] or round.result.max < 2 or stores.replicas_move then return end
  for _, region in ipairs(singles) do
    local leader = stores.by_id[region.leader]
    if not leader or region.busy then return end
    weights[leader] = weights[leader] + weight_of(stores, region, 'leaders')
  end
  local first = math.random(#singles)
  for i = first, first + #singles - 1 do
    local region = singles[i % #singles + 1]
    for _, peer in ipairs(region.peers) do
      local to = stores.by_id[peer.store]
      if scales.tries >= TRIES_MAX or to and trade(round, scales, region, to) then return end
    end
  end
end

-- ---- Balancing ----------------------------------------------------------------------------------------------------

--- Continues the shifts of replicas or of leaders, and begins new ones.
---@param round kv.Round
---@param what kv.Part
---@param params table  of balance.lua
function groups.balance(round, what, params)
  local rules = rules_of(round)
  -- an earlier copy of passes/preferences.lua knows no shifts, and would pull back the regions that have moved
  if not rules[1] or round.has_run.preferences and not round.follows_shifts then return end
  groups.follow(round)
  for _, rule in ipairs(round.shared.shifts and rules or {}) do
    local shift = round.shared.shifts[key_of(rule)]
    if shift and shift.what == what then advance(round, rule, shift, params) end
  end
  if round.stores.unsure > 0 or not has_room(round, what, params) then return end
  local list, weights, singles = weigh(round, rules, what)
  local takers, sum = {}, 0
  for _, store in ipairs(round.stores) do
    takers[#takers + 1], sum = not store.closed and store or nil, sum + weights[store] / size_of(store, what)
  end
  local function sort_takers()
    table.sort(takers, function(a, b) return weights[a] / size_of(a, what) < weights[b] / size_of(b, what) end)
  end
  local slack = (what == 'regions' and params.tolerance or params.lead_tolerance) * sum / math.max(#takers, 1)
  local scales, first = { what = what, weights = weights, takers = takers, slack = slack, tries = 0 }, math.random(#list + 1)
  sort_takers()
  for i = first, first + #list - 1 do
    if scales.tries >= TRIES_MAX or not has_room(round, what, params) then return end
    local group = list[i % #list + 1]
    local shift = find_shift(round, scales, group)
    if shift then
      round.shared.shifts = round.shared.shifts or {}
      round.shared.shifts[key_of(group.rule)] = shift
      advance(round, group.rule, shift, params)
      sort_takers()
    end
  end
  if what == 'leaders' then spread_singles(round, scales, singles) end
end

return groups
