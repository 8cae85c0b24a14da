-- Balances load: a region's reads count for the store that leads it, its writes for every store with a replica. Load is
-- measured in operations per second, and large values count as several.
--
-- A store is overloaded if it has `tolerance` more than the mean, and at least `weigh_ops` of placement.lua. When that
-- has lasted, lib/shed.lua looks for transfers, moves or a split that help it clearly. Balancing ends well inside the
-- tolerance, so that noise does not start it again:
--
--   mean + tolerance        it begins
--        + 2/5 of that      it continues, for ACTIVE_MS after the last step for a store that is far from the mean
--        + 1/5              steps aim at this, and must gain as much
--
-- The counts of replicas and leaders are a second goal (balance.lua). They are balanced only with regions whose load
-- does not matter, or becomes more even too. So the two goals never undo each other.

local reason = require 'lib.reason'

local load = {
  api = 1,
  name = 'load',
  version = '1.0.0',
  kind = 'load',
  params = {
    tolerance = { type = 'number', default = 0.2, min = 0.01, max = 100,
      doc = 'a store is overloaded if its load exceeds the mean by this fraction' },
    lasting_ms = { type = 'number', default = 30000, min = 0, doc = 'a store must be overloaded for this long before anything moves' },
    bytes_per_op = { type = 'number', default = 16384, min = 1, doc = 'this many bytes, read or written, count as one more operation' },
    moves_max = { type = 'integer', default = 4, min = 0, max = 1000, per_stores = 16,
      doc = 'no replica is moved for its load while this many moves are in progress' },
  },
}

local ACTIVE_MS = 80000  -- balancing continues for this long: until the regions that it has moved have cooled down
local SPLIT_MS = 30000   -- and at least this long after a split: until its piece has been watched, and can move
local ACTIVE_LIMIT = 0.4 -- in tolerances above the mean: the limit while balancing continues
local AIM_PARTS = 5      -- steps aim at the mean plus one of so many parts of the tolerance, and must gain as much
local FIRST_PARTS = 2.5  -- the same for the gain of the step that begins balancing
local GAIN_MAX = 0.5     -- no step must take more than this fraction of a store's load
local ACTIVE_HASTE = 3   -- while balancing continues, an overload must last only for lasting_ms divided by this
local RETRY_MS = 4000    -- a store for which nothing was found is not looked at for this long
-- Rates are means of the last minute, so they stay high after a burst. A store whose load has fallen to this fraction
-- of its peak must be overloaded for lasting_ms again.
local FALLEN = 0.85
-- A region has no load that matters if it has less than COLD of `weigh_ops`, or less than COLD_SHARE of a store's mean
-- load. Its replicas are not worth a move if it has less than SMALL_SHARE of that.
local COLD, COLD_SHARE, SMALL_SHARE = 0.01, 0.005, 0.02
local NEWCOMER_MS = 3000 -- a new replica declines the leadership for an election timeout
local LEADS_EVEN = 0.75  -- under load, a store with this fraction of another's leaders gets no idle ones from it
local WEIGHT_SLACK, LEAD_SLACK = 2.5, 32 -- differences of replicas and of leaders; see is_even_enough()
local FAR = 1.5          -- in tolerances: a gap so large lets counts move load, also when balancing has ended
local IDLE = 0.1         -- a region with this fraction of the reads of its leader's average one evens out no load
local HOT = 2            -- a region with this many times the load of the average region is a hot spot

---@class kv.Load the load of the cluster in one plan: the field `load` of the list of stores
---@field params table
---@field state kv.LoadState
---@field now number
---@field mean number load of a store whose share is 1, if all were even
---@field limit number a store with more load is overloaded
---@field target number a store with no more load needs no further step
---@field gain number fraction of its load by which a store must be relieved
---@field heirs table<kv.U64, kv.U64> region -> the store that is to lead it for its reads
---@field newcomers table<kv.U64, boolean> regions whose heir has a replica that is too new to lead
---@field least number a store with less load is not worth balancing
---@field cold number a region with less load has none that matters
---@field small number a replica with less load is not worth a move
---@field is_active boolean balancing has begun, and not ended yet
---@field hot number a region with more load is a hot spot

---@class kv.LoadState what plans remember
---@field acted? number time at which load was last moved
---@field began? number time from which ACTIVE_MS counts
---@field over table<string, { since: number, peak: number, tried: number? }> the overloaded stores
---@field leads table<string, { store: string, tries: integer, since: number? }> region -> its heir, the transfers that
--- were proposed, and the time since which the heir has a replica
---@field looks? table<string, kv.Look> the busy regions of overloaded stores (lib/trend.lua)

--- Returns the load of the reads and of the writes of a region, or of `expected` of a store.
---@param stores kv.Stores
---@param rates kv.Region|kv.Expected
---@return number reads
---@return number writes
function load.of(stores, rates)
  local bytes = stores.load.params.bytes_per_op
  return rates.reads_per_s + (rates.read_bytes_per_s or 0) / bytes, rates.writes_per_s + (rates.write_bytes_per_s or 0) / bytes
end

--- Counts load for another store. The `load` of a store is divided by its share.
---@param amount number
---@param from? kv.Standing
---@param to? kv.Standing
function load.shift(amount, from, to)
  if from then from.load = from.load - amount / from.share end
  if to then to.load = to.load + amount / to.share end
end

--- Records a step that moves load. If one of its stores is far from the mean, balancing is active for ACTIVE_MS from now.
---@param stores kv.Stores
---@param giver kv.Standing
---@param taker? kv.Standing  nil: the step is a split
function load.record_step(stores, giver, taker)
  local all = assert(stores.load)
  local tolerance = all.params.tolerance
  local is_far = giver.load > all.mean * (1 + tolerance) or taker and taker.load < all.mean * (1 - FAR * tolerance)
  if is_far and giver.load > all.least then all.state.began = all.now end
  if not taker then all.state.began = math.max(all.state.began or -math.huge, all.now + SPLIT_MS - ACTIVE_MS) end
  all.state.acted = all.now
end

--- Updates the stores as if the proposal were carried out, and records it if it moves load that matters.
---@param stores kv.Stores
---@param region kv.Region
---@param proposal table
function load.count(stores, region, proposal)
  local all, reads, writes = assert(stores.load), load.of(stores, region)
  local is_move = proposal.kind == 'move'
  if not is_move and proposal.kind ~= 'transfer_leader' then return end
  local giver, taker = stores.by_id[proposal.from], stores.by_id[proposal.to]
  if not is_move then giver = stores.by_id[all.heirs[region.id] or region.leader] end
  local matters = is_move and writes >= all.small or not is_move and reads >= all.cold
  if matters and giver then load.record_step(stores, giver, taker) end
  load.shift(is_move and writes or reads, giver, taker)
end

-- Counts the reads of regions for the stores that are to lead them, and forgets transfers that are done or impossible.
---@param view kv.View
---@param stores kv.Stores
---@param leads table<string, table>
local function count_planned_transfers(view, stores, leads)
  for id, lead in pairs(leads) do
    local region, to = view:region(u64(id)), u64(lead.store)
    local is_coming = region and region.to == to
    for _, peer in ipairs(region and region.peers or {}) do
      if peer.store == to then is_coming, lead.since = true, lead.since or peer.alive and view.now or nil end
    end
    if region and is_coming and region.leader ~= to then
      load.shift(load.of(stores, region), stores.by_id[region.leader], stores.by_id[to])
      stores.load.heirs[region.id], stores.load.newcomers[region.id] = to, view.now - (lead.since or view.now) < NEWCOMER_MS
    else
      leads[id] = nil
    end
  end
end

---@param store kv.Standing
local function may_lead(store) return store.serves and not (store.slow or store.no_leaders or store.maintenance or store.nearly_full) end

--- Sets `load` of the list and of each store. From then on `lead` of a store only counts its leaders. Does nothing for
--- a view without the sums of reads and writes, as older specs make them.
---@param view kv.View
---@param stores kv.Stores
---@param params table
---@param state kv.LoadState
function load.measure(view, stores, params, state)
  local first = view:stores()()
  if not first or not first.expected.reads_per_s then return end
  local least = stores.params.weigh_ops
  local all = { params = params, state = state, now = view.now, least = least, heirs = {}, newcomers = {} }
  local reads_sum, writes_sum, leading, holding, replicas = 0, 0, 0, 0, 0
  stores.load, stores.params.weigh_ops = all, math.huge
  for store in view:stores() do
    local standing, expected = stores.by_id[store.id], store.expected
    local reads, writes = load.of(stores, expected)
    standing.load, standing.lead = (reads + writes) / standing.share, expected.leaders / standing.share
    standing.ops, standing.reads = expected.reads_per_s + expected.writes_per_s, reads / standing.share
    reads_sum = reads_sum + reads
    if standing.serves then -- a store that is down does no writes, and no other store does them for it
      writes_sum, replicas, holding = writes_sum + writes, replicas + expected.regions, holding + standing.share
    end
    leading = leading + (may_lead(standing) and standing.share or 0)
  end
  local is_active = state.began and view.now - state.began < ACTIVE_MS
  all.mean = (leading > 0 and reads_sum / leading or 0) + (holding > 0 and writes_sum / holding or 0)
  all.limit = math.max(least, all.mean * (1 + params.tolerance * (is_active and ACTIVE_LIMIT or 1)))
  all.target = all.mean * (1 + params.tolerance / AIM_PARTS)
  all.gain = math.min(GAIN_MAX, params.tolerance / (is_active and AIM_PARTS or FIRST_PARTS))
  all.cold = math.max(COLD * least, COLD_SHARE * all.mean)
  all.small, all.is_active = math.max(all.cold, SMALL_SHARE * all.mean), is_active
  all.hot = math.max(HOT * (reads_sum / math.max(view.region_count, 1) + writes_sum / math.max(replicas, 1)), least / 10)
  count_planned_transfers(view, stores, state.leads)
end

--- Returns the stores that have been overloaded for lasting_ms, the busiest first, and updates `state`. Leaves out those
--- for which a recent plan has found nothing.
---@param stores kv.Stores
---@param state kv.LoadState
---@param now number
---@return kv.Standing[]
function load.overloaded(stores, state, now)
  local all, over, list = assert(stores.load), {}, {}
  local lasting_ms = all.params.lasting_ms / (all.is_active and ACTIVE_HASTE or 1) -- a store passes new load on soon
  for _, store in ipairs(stores) do
    local id = tostring(store.id)
    if store.serves and store.online and store.load > all.limit then
      local known = state.over[id]
      known = known and store.load >= FALLEN * known.peak and known or { since = now, peak = 0 }
      over[id], known.peak = known, math.max(known.peak, store.load)
      if now - known.since >= lasting_ms and now - (known.tried or -RETRY_MS) >= RETRY_MS then list[#list + 1] = store end
    end
  end
  state.over = over
  -- those that were tried longest ago come first, so that stores which cannot be helped do not block the others
  table.sort(list, function(a, b)
    local tried_a, tried_b = over[tostring(a.id)].tried or 0, over[tostring(b.id)].tried or 0
    if tried_a ~= tried_b then return tried_a < tried_b end
    return a.load > b.load
  end)
  return list
end

--- Says in words whether a store of a busy region is overloaded; nil if there is nothing of interest.
---@param stores kv.Stores
---@param region kv.Region
---@param store? kv.Standing
---@return string?
function load.describe(stores, region, store)
  local all = stores.load
  if not all or not store then return nil end
  local id, leads, reads, writes = tostring(store.id), store.id == region.leader, load.of(stores, region)
  if writes + (leads and reads or 0) < all.cold then return nil end
  local known, figures = all.state.over[id], ('it has %.0f operations/s, and the limit is %.0f'):format(store.load, all.limit)
  if not known then return leads and ('load: store %s is not overloaded: %s'):format(id, figures) or nil end
  return ('load: store %s has been overloaded for %.0f s: %s; %s'):format(id, (all.now - known.since) / 1000, figures,
    known.tried and 'no step was found that helps clearly' or 'steps follow if that lasts (load.lasting_ms)')
end

--- Returns true if the counts of two stores under load differ too little for a step. Once balancing has ended, those of
--- replicas may differ more, so that a region that grows does not start it again.
---@param all kv.Load
---@param kind 'move'|'transfer_leader'
---@param giver kv.Standing
---@param taker kv.Standing
---@return boolean
local function is_even_enough(all, kind, giver, taker)
  if kind == 'move' then return not all.is_active and giver.weight - taker.weight < WEIGHT_SLACK end
  local has_its_reads = taker.reads > all.mean / 2
  return taker.lead > LEADS_EVEN * giver.lead or has_its_reads and giver.lead - taker.lead < LEAD_SLACK
end

--- Returns why the region's leader or replica must not go from `giver` to `taker` only to even out counts; nil if it may.
---@param stores kv.Stores
---@param region kv.Region
---@param kind 'move'|'transfer_leader'
---@param giver kv.Standing
---@param taker? kv.Standing  nil: checks only what is true for every store
---@return string?
function load.why_stays(stores, region, kind, giver, taker)
  local all = stores.load
  if not all then return nil end
  local reads, writes = load.of(stores, region)
  local amount = kind == 'move' and writes or reads
  local cold = all.is_active and all.cold or all.cold / 5 -- so that a region near the limit does not move long afterwards
  if reads + writes > all.hot or all.heirs[region.id] then
    return reason(stores, 'it is a hot spot', 'the region is a hot spot, which moves only to relieve an overloaded store')
  end
  -- another PD leader would have to learn the load anew
  if region.id == u64(1) and region.leader == giver.id then return 'its leader is the PD leader' end
  if math.max(giver.load, taker and taker.load + amount or 0) < all.least / 2 then return nil end
  if kind == 'move' and region.leader == giver.id and reads >= cold then
    return reason(stores, 'its reads would go to any store', 'store %s leads it, and a move would send its reads to any store', giver.id)
  end
  local margin = all.mean * (all.is_active and all.gain or FAR * all.params.tolerance)
  if not taker then return nil end
  local evens_load = giver.load - amount / giver.share >= taker.load + amount / taker.share + margin
  local is_idle = kind ~= 'move' and amount < math.min(cold, IDLE * giver.reads / math.max(giver.lead, 1))
  if evens_load and not is_idle then return nil end
  if amount >= (kind == 'move' and all.small or cold) then
    return reason(stores, 'its load is needed where it is',
      'load would be no more even: store %s has %.0f, store %s has %.0f, and %.0f would move',
      giver.id, giver.load, taker.id, taker.load, amount)
  end
  if is_even_enough(all, kind, giver, taker) then return 'the counts are even enough under load' end
end

--- Returns true if two neighbours have so much load that their merge would disturb its balance.
---@param stores kv.Stores
---@param left kv.Region
---@param right kv.Region
---@return boolean
function load.keeps_apart(stores, left, right)
  local all = stores.load
  if not all then return false end
  local sum, busiest = 0, 0
  for _, region in ipairs { left, right } do
    local reads, writes = load.of(stores, region)
    sum = sum + reads + writes
  end
  if sum < math.max(all.cold, all.mean * all.params.tolerance / 8) then return false end
  for _, store in ipairs(stores) do busiest = math.max(busiest, store.load) end
  return busiest + sum > all.least
end

return load
