-- The scorecard of placement policies: how well they spread load in the simulator. bench/run.sh runs it.
--
--   luajit bench/scorecard.lua [NAME=FOLDER]... [CASE]...       default: shipped=lua, and all cases
--
-- SEEDS (1): the seeds, such as "1 2 3"; each figure is the worst of them. VERBOSE=1 prints all proposals.
--
-- Six stores in three zones hold 37 regions. Rates and sizes are 1/250 of real ones, and so are the parameters that
-- are rates or sizes. The load of a store is computed from the rates of the keys, not from what the stores report.

local sim = require 'flotilla.sim'

local SCALE = 250
local RATE = 30000 / SCALE -- operations per second of a case
local REGIONS, KEYS_EACH, REPLICAS = 36, 1000, 3
local MIN_BYTES = 2 ^ 20 / SCALE
local PARAMS = {
  placement = { weigh_ops = 1000 / SCALE, weigh_bytes = 2 ^ 26 / SCALE },
  split = { max_ops = 20000 / SCALE, max_bytes = 2 ^ 26 / SCALE, min_bytes = MIN_BYTES },
}
local UNIFORM = 1e-9 -- as an exponent of Zipf's law: all keys are drawn equally often
local SCATTER = { scatter = "return { scope = { prefix = 'k' }, scatter = true }" }
local SETTLE_SECONDS, REST_SECONDS = 300, 600
local BUSIEST_MAX, COST_MAX = 1.2, 1.1

---@param number integer
---@return string
local function key(number) return ('k%06d'):format(number) end

-- ---- A run --------------------------------------------------------------------------------------------------------

---@class Scorecard.Run
---@field c Sim.Cluster
---@field loads table[]                  those that are running
---@field filled table<integer, boolean> the ranges, from 0, that have enough data to be split
---@field slow? integer                  the slow store
---@field down? integer                  the store that is down for maintenance
---@field appended? number               writes per second to ascending keys, after all others
local run = {}
run.__index = run

--- Starts a load on `ranges` of the ranges that the regions had at first, from range `range` on.
function run:load(range, ranges, rate, reads, zipf)
  local plan = { prefix = 'k', first = range * KEYS_EACH, keys = ranges * KEYS_EACH, rate = rate, reads = reads, zipf = zipf or UNIFORM,
    seconds = math.huge, background = true }
  self.loads[#self.loads + 1] = { plan = plan, running = self.c:load(plan) }
end

function run:stop_last_load() table.remove(self.loads).running:stop() end

--- Writes all keys of a range, and waits until the rates have forgotten that.
function run:fill(range)
  self.c:load { prefix = 'k', first = range * KEYS_EACH, keys = KEYS_EACH, seconds = 20 }
  self.c:run(300)
  self.filled[range] = true
end

--- Returns `count` ranges whose regions have the same leader.
function run:ranges_of_one_store(count)
  local by_leader = {}
  for _, region in ipairs(self.c:regions 'k') do
    local number = tonumber(region.start_key:match 'k(%d+)$')
    local list = by_leader[region.leader] or {}
    by_leader[region.leader], list[#list + 1] = list, number and number / KEYS_EACH
    if #list == count then return list end
  end
  error('no store leads so many regions')
end

--- Stops a store for maintenance that has a replica of the range, but leads neither it nor region 1.
function run:maintain_follower_of(range)
  local region, pd_leader = self.c:regions(key(range * KEYS_EACH))[1], self.c:regions()[1].leader
  for _, peer in ipairs(region.peers) do
    if peer.store ~= region.leader and peer.store ~= pd_leader then self.down = peer.store end
  end
  self.c:admin('store.set', { id = self.down, flags = { maintenance = '2h' } })
  self.c:wait(function() return self:leaders(self.down) == 0 end)
  self.c:stop(self.down)
end

--- Returns the reads and the writes per second of each key, by its number.
function run:rates()
  local reads, writes = {}, {}
  for number = 0, REGIONS * KEYS_EACH - 1 do reads[number], writes[number] = 0, 0 end
  for _, load in ipairs(self.loads) do
    local plan, sum = load.plan, 0
    for rank = 1, plan.keys do sum = sum + rank ^ -plan.zipf end
    for rank = 1, plan.keys do
      local number, rate = plan.first + rank - 1, plan.rate * rank ^ -plan.zipf / sum
      reads[number], writes[number] = reads[number] + rate * plan.reads, writes[number] + rate * (1 - plan.reads)
    end
  end
  return reads, writes
end

--- Returns the load of the busiest store: the reads of the keys that it leads, and the writes of those that it holds.
function run:busiest()
  local reads, writes = self:rates()
  local regions, at, loads, busiest = self.c:regions 'k', 1, {}, 0
  for _, peer in ipairs(table.remove(self.c:regions()).peers) do loads[peer.store] = self.appended end
  for number = 0, #reads do
    while regions[at].end_key and regions[at].end_key:sub(5) <= key(number) do at = at + 1 end
    for _, peer in ipairs(regions[at].peers) do
      loads[peer.store] = (loads[peer.store] or 0) + writes[number] + (peer.store == regions[at].leader and reads[number] or 0)
      if peer.store ~= self.down then busiest = math.max(busiest, loads[peer.store]) end
    end
  end
  return busiest
end

--- Returns the load of the busiest store after a greedy assignment, heaviest first, of the loads that cannot be
--- divided: single keys, ascending keys, and regions that are too small to split. A slow store gets no reads, and one
--- that is down nothing.
function run:reference()
  local reads, writes = self:rates()
  local units, stores = { self.appended and { reads = 0, writes = self.appended } }, {}
  for number = 0, #reads do
    if number % KEYS_EACH == 0 or self.filled[math.floor(number / KEYS_EACH)] then units[#units + 1] = { reads = 0, writes = 0 } end
    units[#units].reads, units[#units].writes = units[#units].reads + reads[number], units[#units].writes + writes[number]
  end
  table.sort(units, function(a, b) return a.reads + REPLICAS * a.writes > b.reads + REPLICAS * b.writes end)
  for _, store in ipairs(self.c:stores()) do
    if store.id ~= self.down then stores[#stores + 1] = { load = 0, slow = store.id == self.slow } end
  end
  local function by_load(a, b) return a.load < b.load end
  for _, unit in ipairs(units) do
    table.sort(stores, by_load)
    local leader = stores[stores[1].slow and 2 or 1]
    leader.load = leader.load + unit.reads
    for i = 1, REPLICAS do stores[i].load = stores[i].load + unit.writes end
  end
  table.sort(stores, by_load)
  return stores[#stores].load
end

--- Returns how many transfers, moves, splits and merges the policies have begun since a time. With `pattern`, only those
--- whose reason matches it.
function run:changes(since, pattern)
  local count = 0
  for _, p in ipairs(self.c:proposals { accepted = true }) do
    local is_step = p.kind == 'add' or p.kind == 'swap' or p.kind == 'remove'
    if p.at >= since and not is_step and p.reason:find(pattern or '') then count = count + 1 end
  end
  return count
end

--- Returns the number of regions that a store leads.
function run:leaders(id)
  for _, store in ipairs(self.c:stores()) do
    if store.id == id then return store.leaders end
  end
end

-- ---- The cases ----------------------------------------------------------------------------------------------------

local function hot_regions(r)
  r:load(0, REGIONS, 0.3 * RATE, 1)
  for _, range in ipairs(r:ranges_of_one_store(5)) do r:load(range, 1, 0.14 * RATE, 1) end
end

local function hot_range(r)
  r:fill(7)
  r:load(7, 1, RATE, 1)
end

-- The figure of a case with `scatter`: by how much the stores' shares of the leaders, or of the replicas, differ.
local function shares(r)
  local leaders, replicas = { 0, 0, 0, 0, 0, 0 }, { 0, 0, 0, 0, 0, 0 }
  for _, region in ipairs(r.c:regions 'k') do
    leaders[region.leader] = leaders[region.leader] + 1
    for _, peer in ipairs(region.peers) do replicas[peer.store] = replicas[peer.store] + 1 end
  end
  local function spread(counts) return math.max(unpack(counts)) - math.min(unpack(counts)) end
  local most = math.max(spread(leaders), spread(replicas))
  return ('shares differ by %d'):format(most), most <= 1, most
end

-- `begin` starts the load. The five minutes count from its return. `finish` returns a further figure, and if it is good.
-- Where the data grows, regions must be split and their counts evened out: `late` matches the reasons of other changes.
local CASES = {
  { name = 'hot-regions', begin = hot_regions },
  { name = 'hot-range', begin = hot_range },
  { name = 'zipf', begin = function(r)
    r:fill(0)
    r:load(0, REGIONS, RATE, 0.95, 0.99)
  end },
  { name = 'hot-writes', begin = function(r)
    r:fill(7)
    r:load(7, 1, RATE / 3, 0)
  end },
  { name = 'moving-spot', begin = function(r)
    for _, range in ipairs { 7, 19, 28 } do r:fill(range) end
    r:load(0, REGIONS, 0.3 * RATE, 1)
    for _, range in ipairs { 7, 19 } do
      r:load(range, 1, 0.7 * RATE, 1)
      r.c:run(150)
      r:stop_last_load()
    end
    r:load(28, 1, 0.7 * RATE, 1)
  end },
  { name = 'slow-store', begin = function(r)
    r:load(0, REGIONS, RATE, 0.95)
    r.c:run(60)
    r.slow = 2
    r.c:slow(r.slow, 100)
  end, finish = function(r)
    local while_slow = r:leaders(r.slow)
    r.c:slow(r.slow, nil)
    r.c:run(SETTLE_SECONDS)
    local after = r:leaders(r.slow)
    return ('leads %d while slow, then %d'):format(while_slow, after), while_slow == 0 and after >= REGIONS / 6 - 1, while_slow - after
  end },
  { name = 'added-stores', begin = function(r)
    r:load(0, REGIONS, RATE, 0.95)
    r.c:run(60)
    r.added_at = r.c:now()
    for _, zone in ipairs { 'a', 'b', 'c' } do r.c:add { zone = zone } end
  end, finish = function(r)
    local fewest = 3 * math.floor(#r.c:regions() * REPLICAS / 9)
    local cost = r.c:moves(r.added_at) / fewest
    return ('%.2f times the fewest moves'):format(cost), cost <= COST_MAX, cost
  end },
  { name = 'scatter', rules = SCATTER, begin = hot_regions, finish = shares },
  { name = 'scatter-range', rules = SCATTER, begin = hot_range, finish = shares },
  { name = 'maintenance', begin = function(r)
    hot_range(r)
    r:maintain_follower_of(7)
  end },
  { name = 'ascending', late = 'a load of', begin = function(r)
    r:load(0, REGIONS, 0.3 * RATE, 1)
    r.appended = 0.3 * RATE
    r.c:load { prefix = 'z', keys = 900000, rate = r.appended, seconds = math.huge, background = true }
  end, finish = function(r)
    local since = r.c:now() - REST_SECONDS
    local moves, splits = r.c:moves(since), r:changes(since, 'over max_bytes')
    return ('later %d moves for %d splits by size'):format(moves, splits), moves <= REPLICAS * splits, moves / splits
  end },
}

---@class Scorecard.Score
---@field busiest number  load of the busiest store after five minutes, relative to the reference
---@field changes integer in these five minutes
---@field late integer    changes in the ten minutes after them
---@field text? string    a further figure
---@field badness? number by which the worst `text` of several seeds is chosen
---@field good boolean    all goals are met

---@return Scorecard.Score
local function measure(case, folder, seed)
  local c = sim.cluster { stores = 6, seed = seed, policies = folder, params = PARAMS, rules = case.rules }
  local r = setmetatable({ c = c, loads = {}, filled = {} }, run)
  for range = 0, REGIONS - 1 do c:split(key(range * KEYS_EACH)) end
  c:settle()
  case.begin(r)
  local began = c:now()
  c:run(SETTLE_SECONDS)
  local score = { busiest = r:busiest() / r:reference(), changes = r:changes(began), good = true }
  c:run(REST_SECONDS)
  score.late = r:changes(began + SETTLE_SECONDS, case.late)
  if case.finish then score.text, score.good, score.badness = case.finish(r) end
  score.good = score.good and score.busiest <= BUSIEST_MAX and score.late == 0
  for _, p in ipairs(os.getenv 'VERBOSE' and c:proposals() or {}) do
    local result = p.accepted and p.outcome or p.verdict
    if p.at >= began then print(('%5.0f s  %s of region %d: %s: %s'):format(p.at - began, p.kind, p.region, p.reason, result)) end
  end
  c:close()
  return score
end

-- ---- The table ----------------------------------------------------------------------------------------------------

---@return Scorecard.Score  the worst figures of all seeds
local function worst_score(case, folder, seeds)
  local worst = { busiest = 0, changes = 0, late = 0, good = true }
  for seed in seeds:gmatch '%d+' do
    local score = measure(case, folder, tonumber(seed))
    worst.busiest, worst.changes = math.max(worst.busiest, score.busiest), math.max(worst.changes, score.changes)
    worst.late = math.max(worst.late, score.late)
    if score.text and score.badness >= (worst.badness or -math.huge) then worst.text, worst.badness = score.text, score.badness end
    worst.good = worst.good and score.good
  end
  return worst
end

local policies, cases, by_name, seeds = {}, {}, {}, os.getenv 'SEEDS' or '1'
for _, case in ipairs(CASES) do by_name[case.name] = case end
for _, word in ipairs(arg) do
  local name, folder = word:match '^(.-)=(.+)$'
  if name then
    policies[#policies + 1] = { name = name, folder = folder }
  else
    cases[#cases + 1] = by_name[word] or error(('there is no case "%s": see CASES in %s'):format(word, arg[0]), 0)
  end
end
policies[1] = policies[1] or { name = 'shipped', folder = 'lua' }

local ROW = '%-13s %-9s %8s %8s %6s  %-6s %s'
print(('Seeds: %s. busiest: after 5 minutes, over the reference (goal: %.1f). changes: until then.'):format(seeds, BUSIEST_MAX))
print(('later: changes in the next 10 minutes (goal: 0). Added stores may cost %.1f times the fewest moves.\n'):format(COST_MAX))
print(ROW:format('case', 'policies', 'busiest', 'changes', 'later', 'goals', ''))
for _, case in ipairs(cases[1] and cases or CASES) do
  for i, policy in ipairs(policies) do
    local score = worst_score(case, policy.folder, seeds)
    print(ROW:format(i == 1 and case.name or '', policy.name, ('%.2f'):format(score.busiest), score.changes, score.late,
      score.good and 'met' or 'missed', score.text or ''))
    io.stdout:flush()
  end
end
