-- Moves leaders and replicas to the stores that rules prefer (`prefer_leader`, `prefer_replica`), spreads the
-- regions of a scope evenly (`scatter`), and obeys `together`, `apart_from` and the caps. Each move leads to a better
-- rank (placement.lua), so moves end when the scores are steady, and no other pass undoes them.

local caps = require 'lib.rules.caps'
local choose = require 'lib.choose'
local placement = require 'placement'
local ranges = require 'lib.rules.ranges'
local ranks = require 'lib.ranks'
local relations = require 'lib.rules.relations'

local prefer = {
  api = 1,
  name = 'prefer',
  version = '1.0.0',
  kind = 'balance',
  params = {
    lasting_ms = { type = 'number', default = 10000, min = 0, doc = 'a store must be preferred for this long before anything moves to it' },
    regions_per_pass = { type = 'integer', default = 32, min = 1, max = 10000, doc = 'regions that one plan considers' },
  },
}

local RULES_PER_PASS = 8  -- rules whose scopes one plan samples
local FORGET_MS = 600000  -- a preference that has lasted, but has had no turn for this long, must last again

---@param region kv.Region
---@param stores kv.Standing[]
---@return boolean
local function is_movable(region, stores)
  return not region.forced and not region.straddles and not region.from and not region.to and (region.cooldown_ms or 0) == 0
    and not placement.leaderless(stores, region)
end

-- Says which rules prefer `to`. `rank` is its rank, `rank_now` that of `from`.
---@param prefs kv.Prefs
---@param rules kv.PlacedRule[]
---@param from kv.Standing
---@param to kv.Standing
---@param rank kv.Rank
---@param rank_now kv.Rank
---@return string
local function reason(prefs, rules, from, to, rank, rank_now)
  local names = {}
  if not ranks.scores_higher(rank, rank_now) then
    return ('rule %s scatters its regions: store %s has %d, store %s has %d'):format(assert(prefs.scatter).name,
      tostring(from.id), ranks.scatter(rank_now) + 1, tostring(to.id), ranks.scatter(rank))
  end
  for i, rule in ipairs(rules) do names[i] = rule.name end
  return ('%s %s %s store %s to store %s'):format(names[2] and 'rules' or 'rule', table.concat(names, ', '),
    names[2] and 'prefer' or 'prefers', tostring(to.id), tostring(from.id))
end

--- Returns true if it is for a relation that a store of `rank` is preferred to one of `rank_now`.
---@param prefs kv.Prefs
---@param rank kv.Rank
---@param rank_now kv.Rank
---@return boolean
local function is_for_relation(prefs, rank, rank_now)
  if not prefs.related then return false end
  return ranks.relation(rank) < ranks.relation(rank_now) or prefs.related.together ~= nil and not ranks.scores_higher(rank, rank_now)
end

--- Proposes to transfer the region's leadership to a store that its rules clearly prefer.
---@param region kv.Region
---@param stores kv.Stores
---@return table? proposal
function prefer.leader(region, stores)
  local prefs = stores.rules:at(region).prefs
  local counts = prefs.scatter or prefs.related and (prefs.related.together or prefs.related.max_leaders)
  if not (prefs.prefer_leader[1] or counts and region.id ~= u64(1)) or not is_movable(region, stores) then return nil end
  local from = stores.by_id[region.leader]
  local rank_now = placement.leader_rank(stores, region, from)
  local to, rank = choose.leader(stores, region, from.id, function(store)
    return placement.has_room_to_lead(store) and not store.late
  end)
  if not to or not rank or not placement.is_preferred(rank, rank_now) then return nil end
  local joins_its_group = ranks.scatter(rank) < 0
  if to.is_cold and not joins_its_group then return nil end
  if stores.unsure > 0 and not ranks.scores_higher(rank, rank_now) then return nil end -- the counts of `scatter` are incomplete
  local why = is_for_relation(prefs, rank, rank_now) and placement.why_leads_worse(stores, region, from, rank_now, to, rank)
  return { kind = 'transfer_leader', to = to.id, reason = why or reason(prefs, prefs.prefer_leader, from, to, rank, rank_now) }
end

--- Proposes to move one of the region's replicas to a store that its rules clearly prefer, for a replica or the leader.
--- Of several such moves, it takes that of the replica with the worst rank.
---@param region kv.Region
---@param stores kv.Stores
---@return table? proposal
function prefer.replica(region, stores)
  local prefs, rules = stores.rules:at(region).prefs, {}
  for _, hook in ipairs { 'prefer_replica', 'prefer_leader' } do
    for _, rule in ipairs(prefs[hook]) do
      if hook == 'prefer_replica' or not rule.given.prefer_replica then rules[#rules + 1] = rule end
    end
  end
  local counts = prefs.scatter or prefs.related and (prefs.related.together or prefs.related.apart[1] or (prefs.related.capped or {})[1])
  if not (rules[1] or counts) or not is_movable(region, stores) or not placement.is_whole(region) then return nil end
  if relations.why_no_move(stores, region) then return nil end
  local best, best_rank, worst_now
  for _, peer in ipairs(region.peers) do
    local from = stores.by_id[peer.store]
    if from and not placement.is_busy(stores, from) then
      local rank_now = placement.replica_rank(stores, region, from, from.id)
      -- a voter may change places with a learner
      local how = not peer.learner and not stores.rules:at(region).terms.learner[from.id] and 'promote' or nil
      local to, _, _, rank = choose.replica(stores, region, from.id, --[[ keep_reserve ]] true, how)
      if to and rank and placement.is_preferred(rank, rank_now) then
        local order = best and placement.compare(rank, best_rank) or -1
        if order < 0 or order == 0 and placement.compare(rank_now, worst_now) > 0 then
          local why = is_for_relation(prefs, rank, rank_now) and placement.why_holds_worse(stores, region, from, rank_now, to, rank)
            or reason(prefs, rules, from, to, rank, rank_now)
          best, best_rank, worst_now = placement.move(region, from, to, why), rank, rank_now
        end
      end
    end
  end
  return best
end

--- Iterates over the regions that this plan considers: those whose preferences have lasted, then a sample of the scopes
--- with preferences. Removes old entries from `preferred`.
---@param view kv.View
---@param stores kv.Stores
---@param params table
---@param preferred table<string, number>  region -> time since which another store is preferred
---@return fun(): kv.Region?
function prefer.regions(view, stores, params, preferred)
  local regions, seen, rules = {}, {}, {}
  local function add(region)
    if not seen[region.id] then regions[#regions + 1], seen[region.id] = region, true end
  end
  for id, since in pairs(preferred) do
    local region = view.now - since < params.lasting_ms + FORGET_MS and view:region(u64(id))
    if not region then preferred[id] = nil end
    if region and view.now - since >= params.lasting_ms and #regions < params.regions_per_pass / 2 then add(region) end
  end
  for _, rule in ipairs(stores.rules:list()) do
    local given = rule.given
    rules[#rules + 1] = (given.prefer_leader or given.prefer_replica or given.scatter or relations.ranks(rule)) and rule or nil
  end
  local count = math.min(#rules, RULES_PER_PASS)
  local first, limit = count < #rules and math.random(#rules) or 1, math.ceil((params.regions_per_pass - #regions) / math.max(count, 1))
  for i = first, first + count - 1 do
    local rule = rules[(i - 1) % #rules + 1]
    -- A store that is above its cap may have only a small part of the scope, so every other sample is from such a store.
    local excess = caps.find_excess(stores.rules, rule)
    local filter = excess[1] and excess[math.random(2 * #excess)] or {}
    filter.start_key, filter.end_key = ranges.any_piece(rule)
    filter.moving, filter.quorum, filter.sampled, filter.limit = false, true, true, limit
    for region in view:regions(filter) do add(region) end
  end
  local i = 0
  return function()
    i = i + 1
    return regions[i]
  end
end

return prefer
