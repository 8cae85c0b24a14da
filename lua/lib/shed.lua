-- Finds what an overloaded store can give to others (load.lua). It tries, from cheap to costly:
--
--   1. transfers of leaders alone, if they end the overload
--   2. transfers, and moves of replicas; a move that is made for reads ends with a transfer
--   3. a split of a region that is too busy for any other store
--   4. an exchange: a busy region goes to a store that passes smaller ones on
--
-- Steps are first tried on the loads of the stores, and are proposed only if the busiest of the stores involved ends
-- clearly below the load that the overloaded store has now. No step leads to a store of a worse rank (placement.lua).
-- If only `scatter` stands in its way, it becomes a trade: a less busy region of the scope goes the other way.

local load = require 'load'
local placement = require 'placement'
local relations = require 'lib.rules.relations'
local scatter = require 'lib.scatter'
local trend = require 'lib.trend'

local shed = { leaves_state_alone = true } -- unlike its earlier versions: see ALIASES in lib/round.lua
shed.__index = shed

local REGIONS_READ, REGIONS_KEPT = 256, 24 -- of one store: a search looks at so many, and keeps the busiest
local REGIONS_LISTED = 4 * REGIONS_READ    -- the view lists so many, from which the busiest are read
local STEPS_MAX = 16    -- of one attempt
local EXCHANGES_MAX = 3 -- the busiest regions of a store that are tried for an exchange
local RANKS_MAX = 2000 -- stores whose rank one plan may ask for
local PIECE_RANKS = 2  -- to look at a region costs about as much as so many ranks
local MOVE_WORTH = 0.7 -- a move copies data, so its gain counts less than that of a transfer
local SAMPLES_MIN = 8  -- sampled keys that are needed to choose where to split
local SAMPLES_MAX = 32 -- a store reports so many of a busy region
local TRIES_MAX = 3    -- transfers of one region to the store that is to lead it
local SETTLE_MS = 10000 -- after a split, the rates of the halves need this long
local READS_PER_WRITE = 10 -- with so many, it does not matter which replica of a region makes room for the new leader
local GOOD_ENOUGH = 0.4 -- in tolerances above the mean: if transfers alone get a store there, no replica moves
local WORTH_MORE = 0.7  -- in tolerances above the mean: a store with more load is worth a split or an exchange
local PIECE_GAINS = 1.5 -- the sample is inexact, so a split cuts off so many times the least load that is worth moving
local SPLIT_GAINS = 2   -- a region with less than so many times that load is not split: both halves must be worth moving
local LOW_QUARTILE, HIGH_QUARTILE = 1 / 4, 3 / 4 -- half of a region's requests lie between these of its samples
local PD_REGION = u64(1) -- its leader is the PD leader, which would have to learn the load anew on another store

---@class kv.Piece a busy region, as a search sees it
---@field region kv.Region
---@field reads number
---@field writes number
---@field leader kv.Standing
---@field holds table<kv.Standing, kv.Peer>
---@field peers kv.Standing[]  the stores in `holds`
---@field allowed table<kv.Standing, boolean>  results of may_take_lead()
---@field waits boolean  none of its replicas may move now
---@field scatter? kv.PlacedRule  the rule that scatters it
---@field shares? table<kv.U64, kv.Counts>  of the scope of that rule, with the steps that are being tried
---@field trend? kv.Trend  nil: not known yet
---@field ranks? table<kv.Standing, table>     results of may_take_replica(), by the store that the replica leaves
---@field movable boolean  false: it can only be split
---@field cools_down? boolean  it is no hot spot, and will be movable within the cooldown
---@field used? boolean    a step that is being tried has it

---@class kv.Step
---@field piece kv.Piece
---@field to kv.Standing
---@field from? kv.Standing  the replica on this store moves to `to`
---@field leads boolean      `to` becomes the leader
---@field giver kv.Standing  the store that the step helps
---@field gain? number
---@field back? kv.Step    the next step of a trade

--- Begins the searches of one plan.
---@param round kv.Round
function shed.begin(round)
  local state = round.stores.load.state
  state.looks = state.looks or {}
  trend.forget(state.looks, round.view.now)
  return setmetatable({ round = round, stores = round.stores, pieces = {}, by_store = {}, by_share = {}, ranks = 0 }, shed)
end

-- ---- The busy regions of a store ----------------------------------------------------------------------------------

---@param piece kv.Piece
---@param store kv.Standing
local function load_on(piece, store) return piece.writes + (piece.leader == store and piece.reads or 0) end

--- Returns true if a replica is silent or left over, so that a repair may follow. None follows during maintenance.
---@param stores kv.Stores
---@param region kv.Region
---@return boolean
local function awaits_repair(stores, region)
  local learners = 0
  for _, peer in ipairs(region.peers) do
    if not peer.alive and not stores.by_id[peer.store].maintenance then return true end
    if peer.learner then learners = learners + 1 end
  end
  return learners > (region.learners or 0)
end

---@param region kv.Region
---@return kv.Piece|false  false: balance must leave the region alone
function shed:new_piece(region)
  local stores, round = self.stores, self.round
  if placement.leaderless(stores, region) or not placement.may_balance(stores, region) or round.result:has(region)
    or round:is_joining(region) or stores.load.heirs[region.id] then
    return false
  end
  local piece = { region = region, leader = stores.by_id[region.leader], holds = {}, peers = {}, allowed = {},
    scatter = stores.rules:at(region).prefs.scatter, shares = stores.rules:scattered(region) }
  for _, peer in ipairs(region.peers) do
    local store = stores.by_id[peer.store]
    if not store then return false end
    piece.holds[store], piece.peers[#piece.peers + 1] = peer, store
  end
  local reads, writes = load.of(stores, region)
  local known, factor = 'steady', 1 ---@type kv.Trend?, number
  if reads + writes >= stores.load.cold then known, factor = trend.of(stores.load.state.looks, region, round.view.now) end
  if known == 'fading' then return false end
  piece.reads, piece.writes, piece.trend = factor * reads, factor * writes, known
  piece.movable = known ~= nil and not round:is_cooling_down(region) and region.id ~= PD_REGION
  piece.waits = awaits_repair(stores, region) or relations.why_no_move(stores, region) ~= nil
  piece.cools_down = round.state.moved[tostring(region.id)] and region.id ~= PD_REGION and piece.reads <= stores.load.hot
  return piece
end

--- Returns the one piece that a plan has for the region; nil if balance must leave the region alone.
---@param region kv.Region
---@return kv.Piece?
function shed:piece_of(region)
  if self.pieces[region.id] == nil then self.pieces[region.id] = self:new_piece(region) end
  return self.pieces[region.id] or nil
end

--- Returns the regions that put the most load on the store, the busiest first.
---@param store kv.Standing
---@return kv.Piece[]
function shed:pieces_of(store)
  if self.by_store[store] then return self.by_store[store] end
  local view, found, pieces = self.round.view, {}, {}
  local least_ops = store.ops / REGIONS_READ / 2 -- half of what each would have, if so many shared the load evenly
  local filter = { on = store.id, hot = least_ops, moving = false, quorum = true, sampled = true, limit = REGIONS_LISTED }
  for region in view:regions(filter) do
    local reads, writes = load.of(self.stores, region)
    local amount = writes + (region.leader == store.id and reads or 0)
    if amount >= self.stores.load.cold then found[#found + 1] = { region = region, amount = amount } end
  end
  table.sort(found, function(a, b) return a.amount > b.amount end)
  for i = 1, math.min(#found, REGIONS_READ) do
    pieces[#pieces + 1] = self:piece_of(found[i].region)
    if #pieces == REGIONS_KEPT then break end
  end
  self.by_store[store] = pieces
  return pieces
end

--- Returns regions of the store's share of a scattered scope, the least busy first.
---@param store kv.Standing
---@param rule kv.PlacedRule
---@return kv.Piece[]
function shed:share_of(store, rule)
  local shares = self.by_share[rule] or {}
  if not shares[store] then
    self.by_share[rule], shares[store] = shares, {}
    for _, region in ipairs(scatter.regions(self.round, rule, { on = store.id })) do
      shares[store][#shares[store] + 1], self.ranks = self:piece_of(region), self.ranks + PIECE_RANKS
    end
  end
  return shares[store]
end

-- ---- Where a region may go ----------------------------------------------------------------------------------------

--- Returns true if `rank` is as good as `rank_now`. The shares of `scatter` change with each step that is tried, so they
--- are left to scatter.can_spare().
---@param stores kv.Stores
---@param region kv.Region
---@param rank kv.Rank
---@param rank_now kv.Rank
---@return boolean
local function is_as_good(stores, region, rank, rank_now)
  if stores.rules:at(region).prefs.scatter then return scatter.is_otherwise_as_good(rank, rank_now) end
  return placement.compare(rank, rank_now) <= 0
end

--- Returns true if the store is as good a leader of the region as the present one.
---@param stores kv.Stores
---@param region kv.Region
---@param store kv.Standing
---@return boolean
function shed.may_lead(stores, region, store)
  if not store.serves or not store.online or store.late or store.slow or not placement.has_room_to_lead(store) then return false end
  if store.is_cold then return false end
  local rank_now = placement.leader_rank(stores, region, stores.by_id[region.leader])
  return is_as_good(stores, region, placement.leader_rank(stores, region, store), rank_now)
end

---@param piece kv.Piece
---@param store kv.Standing
function shed:may_take_lead(piece, store)
  if piece.allowed[store] == nil then
    local peer = piece.holds[store]
    self.ranks = self.ranks + 2
    piece.allowed[store] = not (peer and (peer.learner or not peer.alive or peer.behind > self.stores.params.behind_max))
      and shed.may_lead(self.stores, piece.region, store)
  end
  return piece.allowed[store]
end

--- Returns true if `to` is as good a place for the replica on `from` as `from` is.
---@param piece kv.Piece
---@param from kv.Standing
---@param to kv.Standing
function shed:may_take_replica(piece, from, to)
  if piece.waits or piece.holds[to] or to.closed or to.slow or piece.region.bytes > to.room - to.reserve then return false end
  piece.ranks = piece.ranks or {}
  if not piece.ranks[from] then
    local rank_of = placement.replica_ranks(self.stores, piece.region, from.id)
    piece.ranks[from], self.ranks = { of = rank_of, now = rank_of(from) }, self.ranks + 3
  end
  local known = piece.ranks[from]
  if known[to] == nil then
    local rank, forbidden = known.of(to)
    known[to], self.ranks = not forbidden and is_as_good(self.stores, piece.region, rank, known.now), self.ranks + 1
  end
  return known[to]
end

--- Returns the store whose replica should move to `to`, so that `giver` is helped; nil if none may. For reads any
--- voter can move, and the one whose store has the most replicas does.
---@param piece kv.Piece
---@param giver kv.Standing
---@param to kv.Standing
---@param leads boolean
---@return kv.Standing?
function shed:replica_for(piece, giver, to, leads)
  if leads and not (scatter.can_spare(piece.shares, 'leaders', giver, to) and self:may_take_lead(piece, to)) then return nil end
  local function may_leave(from) return scatter.can_spare(piece.shares, 'regions', from, to) and self:may_take_replica(piece, from, to) end
  if (not leads or piece.writes > piece.reads / READS_PER_WRITE) and may_leave(giver) then return giver end
  local best
  for _, from in ipairs(leads and piece.peers or {}) do
    local is_better = not piece.holds[from].learner and (not best or from.weight > best.weight)
    if is_better and may_leave(from) then best = from end
  end
  return best
end

--- Returns the step by which `to` takes the place of `giver` in the region, as half of a trade; nil if it may not.
---@param piece kv.Piece
---@param giver kv.Standing
---@param to kv.Standing
---@return kv.Step?
function shed:half_trade(piece, giver, to)
  local leads, from = piece.leader == giver, not piece.holds[to] and giver or nil
  if piece.holds[giver].learner or not (leads or from) then return nil end
  if leads and not self:may_take_lead(piece, to) or from and not self:may_take_replica(piece, from, to) then return nil end
  return { piece = piece, giver = giver, from = from, to = to, leads = leads }
end

--- Returns the step by which the taker of `step` gives the least busy region that it can to another store; nil if it has
--- none that is less busy than the one that it gets.
---@param step kv.Step
---@param to kv.Standing
---@param leads boolean  it gives a leader
---@param moves boolean  it gives a replica
---@return kv.Step?
function shed:step_back(step, to, leads, moves)
  for _, other in ipairs(self:share_of(step.to, step.piece.scatter)) do
    local fits = (other.leader == step.to) == leads and (other.holds[to] == nil) == moves and other.movable and not other.used
    local back = fits and load_on(other, step.to) < load_on(step.piece, step.giver) and self:half_trade(other, step.to, to)
    if back then return back end
  end
end

--- Returns the step by which two stores change places in the region, and in a less busy one of its scattered scope. So
--- both keep their shares of the replicas and of the leaders. Returns nil if there is no such region.
---@param piece kv.Piece
---@param giver kv.Standing
---@param to kv.Standing
---@return kv.Step?
function shed:trade(piece, giver, to)
  local step = piece.scatter and self.ranks <= RANKS_MAX and self:half_trade(piece, giver, to)
  if not step then return nil end
  step.back = self:step_back(step, giver, step.leads, step.from ~= nil)
  return step.back and step
end

--- The same for a new leader that takes the replica of a third store, as it must in another zone. The giver gets a
--- leader back, and the third store a replica, unless they can spare one.
---@param piece kv.Piece
---@param giver kv.Standing
---@param to kv.Standing
---@return kv.Step?
function shed:trade_of_three(piece, giver, to)
  if not piece.scatter or self.ranks > RANKS_MAX or not self:may_take_lead(piece, to) then return nil end
  for _, from in ipairs(piece.peers) do
    if from ~= giver and not piece.holds[from].learner and self:may_take_replica(piece, from, to) then
      local step = { piece = piece, giver = giver, from = from, to = to, leads = true }
      local last = step ---@type kv.Step?
      if not scatter.can_spare(piece.shares, 'leaders', giver, to) then
        step.back = self:step_back(step, giver, --[[ leads ]] true, --[[ moves ]] false)
        last = step.back
      end
      if not last then return nil end
      if scatter.can_spare(piece.shares, 'regions', from, to) then return step end
      last.back = self:step_back(step, from, --[[ leads ]] false, --[[ moves ]] true)
      if last.back then return step end
    end
  end
end

--- Returns the load that the store would have with `amount` more requests per second.
---@param store kv.Standing
---@param amount number
local function load_with(store, amount) return store.load + amount / store.share end

--- Returns the step that takes the region from `giver` to the store with a replica that is then the least busy; nil:
--- there is none.
---@param piece kv.Piece
---@param giver kv.Standing
---@return kv.Step?
function shed:transfer(piece, giver)
  local best
  if piece.leader ~= giver or piece.reads < self.stores.load.cold then return nil end
  for _, store in ipairs(piece.peers) do
    if store ~= giver and (not best or load_with(store, piece.reads) < load_with(best.to, piece.reads)) then
      local is_free = scatter.can_spare(piece.shares, 'leaders', giver, store) and self:may_take_lead(piece, store)
      best = is_free and { piece = piece, giver = giver, to = store, leads = true } or self:trade(piece, giver, store) or best
    end
  end
  return best
end

--- The same for the stores that have no replica. `self.lightest` must be sorted.
---@param piece kv.Piece
---@param giver kv.Standing
---@return kv.Step?
function shed:move(piece, giver)
  local all = self.stores.load
  local leads = piece.leader == giver and piece.reads >= all.cold
  local amount, best, least = load_on(piece, giver), nil, math.huge
  if all.params.moves_max == 0 or amount < all.small then return nil end
  for _, to in ipairs(self.lightest) do
    if to.load >= math.min(giver.load, least) or self.ranks > RANKS_MAX then break end
    if load_with(to, amount) < least and not piece.holds[to] then
      local from = self:replica_for(piece, giver, to, leads)
      local step = from and { piece = piece, giver = giver, from = from, to = to, leads = leads }
        or self:trade(piece, giver, to) or leads and self:trade_of_three(piece, giver, to)
      if step then best, least = step, load_with(to, amount) end
    end
  end
  return best
end

-- ---- Trying steps -------------------------------------------------------------------------------------------------

--- Changes the loads and the shares of the stores as the step would. `sign` -1 undoes that.
---@param step kv.Step
---@param sign 1|-1
local function apply(step, sign)
  local piece = step.piece
  if step.from then
    load.shift(sign * piece.writes, step.from, step.to)
    scatter.shift(piece.shares, 'regions', sign, step.from, step.to)
  end
  if step.leads then
    load.shift(sign * piece.reads, piece.leader, step.to)
    scatter.shift(piece.shares, 'leaders', sign, piece.leader, step.to)
  end
  piece.used = sign > 0
  if step.back then apply(step.back, sign) end
end

function shed:sort_stores()
  self.lightest = self.lightest or { unpack(self.stores) }
  local list = self.lightest
  for i = 2, #list do -- by insertion, because a step changes only a few loads
    local store, k = list[i], i
    while k > 1 and list[k - 1].load > store.load do list[k], k = list[k - 1], k - 1 end
    list[k] = store
  end
end

--- Returns the step that lowers the load of `giver`, and then of the store that it goes to, the most; nil if none does.
---@param giver kv.Standing
---@param with_moves boolean
---@return kv.Step?
function shed:best_step(giver, with_moves)
  local all, before, best = self.stores.load, giver.load, nil
  local function consider(step, worth)
    if not step then return end
    apply(step, 1)
    local after, taker_after = giver.load, step.to.load
    apply(step, -1)
    step.gain = worth * (before - math.max(after, taker_after, all.mean))
    -- a step that only swaps the roles of two stores could be undone by the next plan
    local is_clear = taker_after <= math.max(after, before * (1 - all.gain))
    if is_clear and step.gain > (best and best.gain or 0) then best = step end
  end
  if with_moves then self:sort_stores() end
  for _, piece in ipairs(self:pieces_of(giver)) do
    local amount = load_on(piece, giver) / giver.share
    if best and amount <= best.gain then break end
    if (piece.movable or self.is_patient and piece.cools_down) and not piece.used then
      consider(self:transfer(piece, giver), 1)
      if with_moves and not (best and MOVE_WORTH * amount <= best.gain) then consider(self:move(piece, giver), MOVE_WORTH) end
    end
  end
  return best
end

--- Tries steps for the busiest of `giver` and the stores that get load from it. Leaves all loads as they were.
---@param giver kv.Standing
---@param with_moves boolean
---@param first? kv.Step  is taken whether it helps or not
---@return kv.Step[] steps
---@return number load  of the busiest of these stores afterwards
function shed:try(giver, with_moves, first)
  local all, steps, involved, busiest = self.stores.load, {}, { giver }, giver
  local step = first or self:best_step(giver, with_moves)
  while step do
    apply(step, 1)
    steps[#steps + 1], involved[#involved + 1] = step, step.to
    for _, store in ipairs(involved) do busiest = store.load > busiest.load and store or busiest end
    -- a store that gets a region which is too busy for any store will split it; small steps would not help it
    local is_too_busy = not first and busiest == step.to and load_on(step.piece, step.giver) / busiest.share > all.limit
    local is_done = #steps == STEPS_MAX or busiest.load <= all.target or is_too_busy
    step = not is_done and self:best_step(busiest, with_moves) or nil
  end
  local after = busiest.load
  for i = #steps, 1, -1 do apply(steps[i], -1) end
  return steps, after
end

-- ---- Splits -------------------------------------------------------------------------------------------------------

--- Returns the key before which about the fraction `left` of the sampled requests lie; nil if all are for one key.
---@param samples string[]
---@param left number
---@return string? key
---@return number part  the fraction of the requests on the less busy side of the key
local function key_at(samples, left)
  local best
  for i = 1, #samples - 1 do
    if samples[i] ~= samples[i + 1] and (not best or math.abs(i - left * #samples) < math.abs(best - left * #samples)) then best = i end
  end
  if not best then return nil, 0 end
  -- A region's first key is never sampled, so a busy key must not become one.
  return samples[best + 1] == samples[best + 2] and samples[best] .. '\0' or samples[best + 1], math.min(best, #samples - best) / #samples
end

--- Returns the key that cuts the fraction `part` of its load off the region; nil if there is none.
---@param region kv.Region
---@param part number
---@param small_part number  the fraction to cut off instead, if the piece may be too small to be split again
---@return string? key
---@return number part  that it really cuts off
function shed.cut(region, part, small_part)
  local samples, middle = region.samples, region.middle_key
  if #samples < SAMPLES_MIN then return nil, 0 end
  local low, high = samples[math.ceil(#samples * LOW_QUARTILE)], samples[math.ceil(#samples * HIGH_QUARTILE)]
  if not middle or low < middle and middle < high then
    -- For many parts, cut near the middle: then both halves are divided further at the same time.
    return key_at(samples, 1 - math.max(1, math.floor(0.5 / part)) * part)
  end
  -- The requests go to few of the region's bytes. A piece may then be too small to be split again, so it is cut from
  -- the end that has fewer bytes, and the rest stays divisible.
  if middle < high then return key_at(samples, 1 - small_part) end
  -- The piece gets the region's first key, which may be the busiest. Its samples are those that are missing.
  local whole = {}
  for i = 1, SAMPLES_MAX do whole[i] = samples[i - SAMPLES_MAX + #samples] or region.start_key end
  return key_at(whole, small_part)
end

--- Splits the busiest region of which another store could take a part. Returns true if it has, or must wait for one.
---@param giver kv.Standing
---@param reason string
---@return boolean
function shed:split(giver, reason)
  local round, all = self.round, self.stores.load
  local clear = giver.load * all.gain -- the least load that is worth moving
  local has_new_piece = false
  for _, piece in ipairs(self:pieces_of(giver)) do has_new_piece = has_new_piece or not piece.trend end
  self:sort_stores()
  for _, piece in ipairs(self:pieces_of(giver)) do
    local region, amount = piece.region, load_on(piece, giver) / giver.share
    if amount < SPLIT_GAINS * clear then return false end
    local transfer, move = self:transfer(piece, giver), self:move(piece, giver)
    local lightest = move and move.to.load or math.huge
    if transfer and piece.reads > piece.writes then lightest = math.min(lightest, transfer.to.load) end
    local least = PIECE_GAINS * clear
    local part = math.max(least, math.min(giver.load - all.mean, all.mean - lightest))
    local has_taker = giver.load - lightest >= 2 * least -- which does not end up busier than the giver
    if has_taker and piece.trend ~= 'advancing' and not piece.used and not round.result:has(region) then
      local fits = amount < math.min(all.limit, giver.load - lightest - clear) and region.id ~= PD_REGION
      if fits and not piece.movable then return true end -- it can go as a whole when it has cooled down
      if has_new_piece and amount < all.limit then return true end -- the last split may be enough
      if region.age_ms < SETTLE_MS or not region.measured or not piece.trend then return true end
      local may_split = region.bytes >= round:limits(region).min_bytes and self.stores.rules:at(region).prefs.split ~= false
      local attempt = ('%s %s'):format(tostring(region.id), tostring(region.version))
      -- a piece that cannot be split again must fit any store, even if the sample is far off
      local small_part = math.max(least, math.min(giver.load - all.mean, all.mean / 2, amount / 2))
      local key, cut_off = shed.cut(region, part / amount, small_part / amount)
      if may_split and key and cut_off * amount >= clear and not round.state.divided[attempt]
        and round:split(region, key, reason .. ', and the region is too busy for another store') then
        round.state.divided[attempt] = round.view.now
        load.record_step(self.stores, giver)
        return true
      end
    end
  end
  return false
end

-- ---- Proposals ----------------------------------------------------------------------------------------------------

--- Proposes a step. Returns false if the limits of the plan do not allow it.
---@param step kv.Step
---@param reason string
---@return boolean
function shed:take(step, reason)
  local round, stores, leads = self.round, self.stores, self.stores.load.state.leads
  local region, to, from = step.piece.region, step.to, step.from
  if from and (round.directives >= stores.load.params.moves_max or placement.is_busy(stores, from) or placement.is_busy(stores, to)
    or relations.why_no_move(stores, region)) then
    return false
  end
  local proposal = from and placement.move(region, from, to, reason) or { kind = 'transfer_leader', to = to.id, reason = reason }
  if not round:take(region, proposal) then return false end
  step.piece.used = true
  if step.leads and from then
    load.record_step(stores, step.giver, to)
    leads[tostring(region.id)] = { store = tostring(to.id), tries = 0 }
    load.shift(step.piece.reads, step.piece.leader, to)
    scatter.shift(step.piece.shares, 'leaders', 1, step.piece.leader, to)
  elseif step.leads then
    leads[tostring(region.id)] = { store = tostring(to.id), tries = 1, since = 0 }
  end
  return true
end

--- Proposes the steps, as far as the limits of the plan allow. If they cut a trade short, `scatter` ends it later.
---@param steps kv.Step[]
function shed:propose(steps)
  for _, step in ipairs(steps) do
    local piece, giver, to = step.piece, step.giver, step.to
    local has = giver == steps[1].giver and 'has' or 'would have' -- its load includes earlier steps of this plan
    local reason = ('store %s %s a load of %.0f, store %s of %.0f; the region brings %.0f'):format(tostring(giver.id), has,
      giver.load, tostring(to.id), to.load, (step.leads and piece.reads or 0) + (step.from and piece.writes or 0))
    if not self:take(step, reason) then return end
    local back = step.back
    while back do
      reason = ('rule %s scatters its regions: store %s gets region %s for its load, and gives this one'):format(piece.scatter.name,
        tostring(to.id), tostring(piece.region.id))
      if not self:take(back, reason) then return end
      back = back.back
    end
  end
end

--- Proposes the transfers that end the moves which were made for reads, and repeats transfers that have failed.
function shed:finish_moves()
  local round, stores, leads = self.round, self.stores, self.stores.load.state.leads
  for id, lead in pairs(leads) do
    local region, to = assert(round.view:region(u64(id))), stores.by_id[u64(lead.store)]
    if round.result:has(region) and not region.from and not region.to then
      lead.tries = TRIES_MAX -- a more urgent part of the plan has taken the region
    elseif not region.from and not region.to and not placement.leaderless(stores, region) then
      if lead.tries == TRIES_MAX or (region.cooldown_ms or 0) > 0 or not placement.may_balance(stores, region) or not to
        or not shed.may_lead(stores, region, to) then
        leads[id] = nil
      elseif not stores.load.newcomers[region.id] and placement.leader(stores, region, region.leader, function(s) return s == to end) then
        local proposal = { kind = 'transfer_leader', to = to.id, reason = ('store %s is to serve its reads'):format(lead.store) }
        if round:take(region, proposal) then
          lead.tries = lead.tries + 1
          scatter.shift(stores.rules:scattered(region), 'leaders', -1, stores.by_id[region.leader], to) -- it was counted as an heir
        end
      elseif not stores.load.newcomers[region.id] and not round:is_cooling_down(region) then
        leads[id] = nil -- the replica has not caught up
      end
    end
  end
end

--- Returns true if the store is far above the mean, or another one far below it. For less, a split or an exchange is not
--- worth the minutes of further steps that it causes.
---@param giver kv.Standing
---@return boolean
function shed:is_far_above_others(giver)
  local mean, tolerance = self.stores.load.mean, self.stores.load.params.tolerance
  self:sort_stores()
  return giver.load > mean * (1 + WORTH_MORE * tolerance) or self.lightest[1].load < mean * (1 - tolerance)
end

--- Proposes what helps an overloaded store. Returns false if nothing does now.
---@param giver kv.Standing
---@return boolean
function shed:relieve(giver)
  local all, before = self.stores.load, giver.load
  local enough = before * (1 - all.gain)
  local steps, after = self:try(giver, --[[ with_moves ]] false)
  local good = math.min(enough, all.mean * (1 + all.params.tolerance * GOOD_ENOUGH))
  if after > good then
    -- Replicas that have just arrived, as on a new store, can take leaders soon. That is cheaper than further moves.
    self.is_patient = true
    local _, after_cooldown = self:try(giver, --[[ with_moves ]] false)
    self.is_patient = false
    if after_cooldown <= good then return false end
    steps, after = self:try(giver, --[[ with_moves ]] true)
  end
  local reason = ('store %s has a load of %.0f, the mean is %.0f'):format(tostring(giver.id), before, all.mean)
  local pieces = self:pieces_of(giver)
  -- small steps are not worth it as long as the store keeps a region that is too busy for any store
  local keeps_too_busy = steps[1] and steps[1].piece ~= pieces[1] and load_on(pieces[1], giver) / giver.share > all.limit
  if after > enough and self.ranks > RANKS_MAX then return false end
  local is_worth_more = self:is_far_above_others(giver)
  if is_worth_more and (after > enough or keeps_too_busy) and self:split(giver, reason) then return false end
  for i = 1, is_worth_more and math.min(#pieces, EXCHANGES_MAX) or 0 do
    for _, find in ipairs { self.transfer, self.move } do
      self:sort_stores()
      local first = after > enough and pieces[i].movable and not pieces[i].used and find(self, pieces[i], giver)
      if first then steps, after = self:try(giver, --[[ with_moves ]] true, first) end
    end
  end
  if after <= enough then
    self:propose(steps)
  elseif pieces[1] then
    local region = pieces[1].region
    self.round.result:note(region, reason .. (region.bytes < self.round:limits(region).min_bytes
      and ', but no transfer or move would help clearly now, and the region is below split.min_bytes'
      or ', but no transfer, move or split would help clearly now'))
  end
  return after <= enough
end

return shed
