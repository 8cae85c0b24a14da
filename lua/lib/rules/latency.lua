-- flotilla: lib/rules/latency.lua
--
-- `lowest_latency` is a pair of preferences, so it gives way to hard rules and repairs like any other.
--
--   the leader   a store scores by what the region's requests would take if it led, with the nearest allowed voters
--   the voters   a store scores by its distance from the best store for the leader
--
-- Neither score depends on where the voters are now. Otherwise writers who have moved to another continent would never
-- be followed: a leader that goes there alone gains nothing, and neither does a single voter.
--
-- Scores are relative: twice the time costs 0.5. With the default `placement.score_step`, nothing moves for a gain of
-- less than a fifth.
local distances = require 'lib.distances'
local values_of = require 'lib.values'

local latency = {}

local UNMEASURED_MS = 1000 -- farther than any real zone, so nothing moves to a zone before it is measured
local BASE_MS = 10         -- is added to all times, so that a millisecond is not worth a move
local RATE_SECONDS = 60    -- `request_zones` is about so long a time

---@class kv.Geography what all regions of one plan share
---@field rules kv.Rules
---@field distances kv.Distances
---@field stores kv.Located[]  those that are up
---@field zones string[]       of these stores
---@field params table         of placement.lua
---@field without_leases boolean  reads wait for a majority, as writes do
---@field commits table<kv.Terms, table<integer, table<string, number>>>  by the number of voters, and the leader's zone
local geography = {}
geography.__index = geography

---@param rules kv.Rules
---@return kv.Geography
local function geography_of(rules)
  if rules.geography then return rules.geography end
  local all, stores, zones, seen, without_leases = {}, {}, {}, {}, false
  for store in rules.view:stores() do
    local located = { id = store.id, labels = store.labels, round_trips_ms = store.round_trips_ms }
    without_leases = without_leases or store.without_leases
    local zone = distances.zone_of(located)
    all[#all + 1] = located
    if store.state == 'up' then stores[#stores + 1], zones[#zones + 1], seen[zone] = located, not seen[zone] and zone or nil, true end
  end
  rules.geography = setmetatable({ rules = rules, distances = distances.of(all), stores = stores, zones = zones, commits = {},
    params = values_of(require('placement').params), without_leases = without_leases }, geography)
  return rules.geography
end

---@param a kv.Located|string
---@param b kv.Located|string
---@return number ms
function geography:between(a, b) return self.distances:between(a, b) or UNMEASURED_MS end

--- Returns a function that says whether a store can join the voters so far. It follows the hard rules, and the spread
--- over the first of `placement.labels`, which also outweighs preferences.
---@param terms kv.Terms
---@param count integer  of voters
---@param allowed kv.Located[]
---@return fun(store: kv.Located, voters: kv.Located[]): boolean
function geography:fits(terms, count, allowed)
  local label, values, places = (self.params.labels or ''):match '[^%s,]+', {}, 0
  local row = terms.minimum or { groups = '', minimums = '' }
  local function place_of(store) return store.labels[label or ''] or store.id end
  local function group_of(store) return row.groups:byte(self.rules.hard.columns[store.id] or 0) or 0 end
  for _, store in ipairs(allowed) do values[place_of(store)], places = true, places + (values[place_of(store)] and 0 or 1) end
  return function(store, voters)
    local same, missing = 0, 0
    for _, voter in ipairs(voters) do same = same + (place_of(voter) == place_of(store) and 1 or 0) end
    for group = 1, #row.minimums do
      local has = group_of(store) == group and 1 or 0
      for _, voter in ipairs(voters) do has = has + (group_of(voter) == group and 1 or 0) end
      missing = missing + math.max(0, row.minimums:byte(group) - has)
    end
    return same < math.ceil(count / places) and missing < count - #voters and not self.rules:why_too_close(terms, store.id, voters)
  end
end

--- Returns for each zone what a leader there would wait for a majority, if it had the nearest voters that fit.
---@param terms kv.Terms
---@param count integer  of voters
---@return table<string, number>
function geography:least_commits(terms, count)
  self.commits[terms] = self.commits[terms] or {}
  if self.commits[terms][count] then return self.commits[terms][count] end
  local allowed, in_zone, commits = {}, {}, {}
  for _, zone in ipairs(self.zones) do in_zone[zone] = {} end
  for _, store in ipairs(self.stores) do
    if not terms.voter[store.id] then
      allowed[#allowed + 1] = store
      table.insert(in_zone[distances.zone_of(store)], store)
    end
  end
  local fits, majority = self:fits(terms, count, allowed), math.floor(math.min(count, #allowed) / 2) + 1
  for _, home in ipairs(self.zones) do
    local nearest, away, voters = { unpack(self.zones) }, {}, {}
    for _, zone in ipairs(nearest) do away[zone] = zone == home and -1 or self:between(home, zone) end
    table.sort(nearest, function(a, b) return away[a] < away[b] end)
    for _, zone in ipairs(nearest) do
      for _, store in ipairs(#voters < majority and in_zone[zone] or {}) do
        if #voters < majority and fits(store, voters) then voters[#voters + 1], commits[home] = store, math.max(away[zone], 0) end
      end
    end
  end
  self.commits[terms][count] = commits
  return commits
end

--- Returns the share of each zone in the region's requests. They are a sample, so the zone of the leader gets the benefit
--- of the doubt: four standard errors. Few requests, or none, move nothing.
---@param region kv.Region
---@param home? string  the zone of its leader
---@return table<string, number>  they add up to 1
function geography:callers(region, home)
  local shares, sum, counted = {}, 0, region.request_zones
  local doubt = 2 / math.sqrt(1 + (region.reads_per_s + region.writes_per_s) * RATE_SECONDS)
  for _, zone in ipairs(self.zones) do
    local share = (counted[zone] or 0) + (zone == home and doubt or 0)
    if share > 0 then shares[zone], sum = share, sum + share end
  end
  for zone, share in pairs(shares) do shares[zone] = share / sum end
  return shares
end

--- Returns the scores of the zones for the region's leader, and for its voters.
---@param region kv.Region
---@return { leader: table<string, number>, voter: table<string, number> }
function geography:scores(region)
  local terms, leader = self.rules:at(region).terms, region.leader and self.rules.view:store(region.leader)
  local home, commits = leader and distances.zone_of(leader), self:least_commits(terms, region.replicas)
  local callers, ops_per_s = self:callers(region, home), region.reads_per_s + region.writes_per_s
  local waiting = (self.without_leases and ops_per_s or region.writes_per_s) / math.max(ops_per_s, 1e-9) -- share that needs a majority
  local ms, scores, best = {}, { leader = {}, voter = {} }, nil
  for _, zone in ipairs(self.zones) do
    ms[zone] = BASE_MS + waiting * (commits[zone] or UNMEASURED_MS)
    for caller, share in pairs(callers) do ms[zone] = ms[zone] + share * self:between(caller, zone) end
  end
  for _, store in ipairs(self.stores) do
    local zone, may_lead = distances.zone_of(store), not terms.voter[store.id] and not terms.leader[store.id]
    if may_lead and (not best or ms[zone] < ms[best]) then best = zone end
  end
  if not best then return scores end
  local function score(time, least) return math.log(least / time) / math.log(4) end
  for _, zone in ipairs(self.zones) do scores.leader[zone] = score(ms[zone], ms[best]) end
  -- While the leader is good enough to stay, the voters gather around it.
  local clear_gain = (require('lib.ranks').CLEAR_STEPS - 0.5) * (self.params.score_step or 0.1) -- scores are rounded
  local stays = home and ms[home] and -scores.leader[home] < clear_gain
  local centre = stays and home or best
  for _, zone in ipairs(self.zones) do
    scores.voter[zone] = score(ms[centre] + waiting * (zone == centre and 0 or self:between(centre, zone)), ms[centre])
  end
  return scores
end

---@param x any
---@return boolean
local function is_place(x) return type(x) == 'string' or type(x) == 'table' and x.labels ~= nil end

--- Gives the context of a region's preferences what they need to know of distances.
---@param context kv.RuleContext
---@param rules kv.Rules
---@param region kv.Region
---@return kv.RuleContext
function latency.extend(context, rules, region)
  local scores
  function context.round_trip_ms(a, b)
    if not (a and b) then return UNMEASURED_MS end -- such as the zone of a store without that label
    if not (is_place(a) and is_place(b)) then
      error("round_trip_ms takes two stores or names of zones, as in context.round_trip_ms(store, 'fra')", 2)
    end
    return geography_of(rules):between(a, b)
  end
  function context.latency_score(role, store)
    scores = scores or geography_of(rules):scores(region)
    return scores[role][distances.zone_of(store)] or math.log(BASE_MS / UNMEASURED_MS) -- no store of its zone is up
  end
  return context
end

--- Returns a rule with `lowest_latency` as one that also has the two hooks.
---@param given kv.Rule
---@return kv.Rule
function latency.with_preferences(given)
  local rule = {
    prefer_leader = function(store, _, context) return context.latency_score('leader', store) end,
    prefer_replica = function(store, _, context) return context.latency_score('voter', store) end,
  }
  for field, value in pairs(given) do rule[field] = value end
  return rule
end

--- Returns those of a region's preferences that count. Of nested scopes with `lowest_latency` one does, and none for a
--- learner: that is for distant readers, and no write waits for it.
---@param rules kv.PlacedRule[]
---@param is_learner? boolean
---@return kv.PlacedRule[]
function latency.counting(rules, is_learner)
  local list, is_done = {}, is_learner
  for _, rule in ipairs(rules) do
    list[#list + 1] = not (rule.given.lowest_latency and is_done) and rule or nil
    is_done = is_done or rule.given.lowest_latency
  end
  return list
end

return latency
