-- flotilla: lib/scatter.lua
--
-- `scatter` gives every store an equal share of a scope. Its criterion in the ranks (placement.lua) judges one step at a
-- time, and some goals take several, of which the first gains nothing:
--
--   a trade   a busy region goes to another store, and an idle one comes back (lib/shed.lua)
--   a chain   store 1 leads three regions and store 3 one, but none of the three has a replica on store 3. So store 1
--             gives one to store 2, which gives another to store 3 (passes/preferences.lua)
--   a vote    store 3 has its share of the replicas, but they are learners. So one of them gets a vote first

local placement = require 'placement'
local ranges = require 'lib.rules.ranges'
local relations = require 'lib.rules.relations'

local scatter = {}

local REGIONS_OF_STORE = 32 -- a search looks at so many regions of one store
local STORES_MAX = 8        -- a search for a chain looks at the regions of so many stores
local UNEVEN = 2            -- shares that differ by so many regions can be made more equal
local PD_REGION = u64(1)    -- its leader is the PD leader, and stays

--- Returns true if rank `a` is at least as good as `b` in all criteria before `scatter`, which is the last.
---@param a kv.Rank
---@param b kv.Rank
---@return boolean
function scatter.is_otherwise_as_good(a, b) return placement.compare({ unpack(a, 1, #a - 1) }, b) <= 0 end

--- Sorts regions so that the least busy come first. Shares are evened out with those, which leaves the load where it is.
---@param regions kv.Region[]
---@return kv.Region[]
function scatter.idlest_first(regions)
  local place, rate = {}, {}
  for i, region in ipairs(regions) do place[region], rate[region] = i, region.reads_per_s + region.writes_per_s end
  table.sort(regions, function(a, b) return rate[a] < rate[b] or rate[a] == rate[b] and place[a] < place[b] end)
  return regions
end

--- Returns a sample of the regions that a rule scatters, the least busy first.
---@param round kv.Round
---@param rule kv.PlacedRule
---@param filter kv.RegionFilter  may name a store
---@return kv.Region[]
function scatter.regions(round, rule, filter)
  local regions = {}
  filter.start_key, filter.end_key = ranges.any_piece(rule)
  filter.moving, filter.quorum, filter.sampled, filter.limit = false, true, true, REGIONS_OF_STORE
  for region in round.view:regions(filter) do
    if round.stores.rules:at(region).prefs.scatter == rule then regions[#regions + 1] = region end
  end
  return scatter.idlest_first(regions)
end

--- Returns true if one store has a larger share than another, so that it can give a region without getting one back.
---@param counts? table<kv.U64, kv.Counts>  nil: the scope is not scattered
---@param what 'regions'|'leaders'
---@param from kv.Standing
---@param to kv.Standing
---@return boolean
function scatter.can_spare(counts, what, from, to) return not counts or counts[from.id][what] > counts[to.id][what] end

--- Counts regions for the share of another store.
---@param counts? table<kv.U64, kv.Counts>
---@param what 'regions'|'leaders'
---@param amount integer
---@param from? kv.Standing
---@param to? kv.Standing
function scatter.shift(counts, what, amount, from, to)
  if not counts or not from or not to then return end
  counts[from.id][what] = counts[from.id][what] - amount
  counts[to.id][what] = counts[to.id][what] + amount
end

--- Counts the regions that are on their way to a new leader (load.lua) for the share of that store.
---@param round kv.Round
function scatter.count_heirs(round)
  local stores = round.stores
  for id, heir in pairs(stores.load and stores.load.heirs or {}) do
    local region = assert(round.view:region(id))
    scatter.shift(stores.rules:scattered(region), 'leaders', 1, stores.by_id[region.leader], stores.by_id[heir])
  end
end

-- ---- Chains -------------------------------------------------------------------------------------------------------

---@class kv.Link a transfer of a chain
---@field region kv.Region
---@field to kv.Standing
---@field before? kv.Link  the transfer to the store that leads `region`

--- Returns one of the stores that lead the most regions of a scope; nil if the shares are as equal as they can be.
---@param stores kv.Stores
---@param counts table<kv.U64, kv.Counts>
---@return kv.Standing?
local function fullest(stores, counts)
  local most, fewest, list = 0, math.huge, {}
  for _, store in ipairs(stores) do
    local count = counts[store.id]
    if count.leaders > most then most, list = count.leaders, {} end
    if count.leaders == most then list[#list + 1] = store end
    if count.leaders < count.regions and store.serves then fewest = math.min(fewest, count.leaders) end
  end
  return most - fewest >= UNEVEN and list[math.random(#list)] or nil
end

--- Returns true if only `scatter` may speak against this store as the region's leader, once it has a voter.
---@param round kv.Round
---@param region kv.Region
---@param store kv.Standing
---@return boolean
local function may_lead(round, region, store)
  local stores = round.stores
  if region.id == PD_REGION or region.forced or region.straddles or round:must_wait(region) or placement.leaderless(stores, region)
    or stores.load and stores.load.heirs[region.id] or store.late or store.is_cold or not placement.has_room_to_lead(store) then
    return false
  end
  local rank_now = placement.leader_rank(stores, region, stores.by_id[region.leader])
  return scatter.is_otherwise_as_good(placement.leader_rank(stores, region, store), rank_now)
end

--- Returns true if only `scatter` may speak against a transfer of the region to this store.
---@param round kv.Round
---@param region kv.Region
---@param store kv.Standing
---@return boolean
local function may_pass(round, region, store)
  return may_lead(round, region, store)
    and placement.leader(round.stores, region, region.leader, function(each) return each == store end) ~= nil
end

--- Searches for the shortest chain of transfers from a store with the largest share of the leaders to one that has
--- clearly fewer. The stores between them keep their shares.
---@param round kv.Round
---@param rule kv.PlacedRule
---@return kv.Link? last
---@return string? reason
function scatter.chain(round, rule)
  local stores, any = round.stores, scatter.regions(round, rule, {})[1]
  local counts = any and stores.rules:scattered(any)
  local giver = counts and fullest(stores, counts)
  if not counts or not giver then return nil end
  local queue, link_to, most = { giver }, {}, counts[giver.id].leaders
  for i, from in ipairs(queue) do
    if i > STORES_MAX then break end
    for _, region in ipairs(scatter.regions(round, rule, { store = from.id })) do
      for _, peer in ipairs(region.peers) do
        local to = stores.by_id[peer.store]
        if to and to ~= giver and not link_to[to] and may_pass(round, region, to) then
          queue[#queue + 1], link_to[to] = to, { region = region, to = to, before = link_to[from] }
          if most - counts[to.id].leaders >= UNEVEN then
            return link_to[to], ('rule %s scatters its regions: store %s leads %d, store %s leads %d, and others pass one on'):format(
              rule.name, tostring(giver.id), most, tostring(to.id), counts[to.id].leaders)
          end
        end
      end
    end
  end
end

-- ---- Votes --------------------------------------------------------------------------------------------------------

--- Returns a store that can give its vote in the region to the learner on `to`, and be a learner instead; nil if none can.
---@param stores kv.Stores
---@param region kv.Region
---@param to kv.Standing
---@return kv.Standing?
local function spare_voter(stores, region, to)
  if to.closed or placement.is_busy(stores, to) or not placement.is_whole(region) or relations.why_no_move(stores, region) then
    return nil
  end
  local found
  for _, from in ipairs(placement.others(stores, region)) do
    local rank_of = placement.replica_ranks(stores, region, from.id)
    local rank, why_not = rank_of(to)
    local may_learn = not from.closed and not stores.rules:at(region).terms.learner[from.id]
    if not why_not and may_learn and not placement.is_busy(stores, from) and scatter.is_otherwise_as_good(rank, (rank_of(from))) then
      found = found and from.id == region.leader and found or from
    end
  end
  return found
end

--- Proposes a vote for a store that leads clearly fewer regions than one with the largest share, and has only learners
--- of the regions that this one leads.
---@param round kv.Round
---@param rule kv.PlacedRule
---@return kv.Region?
---@return table? proposal
function scatter.vote(round, rule)
  local stores, any = round.stores, scatter.regions(round, rule, {})[1]
  local counts = any and (any.learners or 0) > 0 and stores.rules:scattered(any)
  local giver = counts and fullest(stores, counts)
  if not counts or not giver then return nil end
  local regions, votes, most = scatter.regions(round, rule, { store = giver.id }), {}, counts[giver.id].leaders
  for _, region in ipairs(regions) do
    for _, store in ipairs(placement.others(stores, region)) do votes[store] = true end
  end
  for _, region in ipairs(regions) do
    for _, peer in ipairs(region.peers) do
      local to = stores.by_id[peer.store]
      local is_short = to and not votes[to] and most - counts[to.id].leaders >= UNEVEN
      local from = is_short and may_lead(round, region, to) and spare_voter(stores, region, to)
      if from then
        local reason = ('rule %s scatters its regions: store %s leads %d, store %s leads %d, and needs a vote'):format(
          rule.name, tostring(giver.id), most, tostring(to.id), counts[to.id].leaders)
        return region, placement.move(region, from, to, reason)
      end
    end
  end
end

return scatter
