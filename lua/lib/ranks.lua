-- flotilla: lib/ranks.lua
--
-- A rank says how good a store is for a replica or for the leader of a region. It is a list with one number for each
-- criterion. Lower is better, and the first number that differs decides. placement.lua computes and compares ranks.
-- This file names their criteria, and puts a difference into words.
--
-- To add a criterion, add an entry to its list below, and a number at the same place in placement.lua. Copies of
-- earlier scripts count on two things: `forbidden` and `no_leader` come first, `score` and `scatter` last.

local caps = require 'lib.rules.caps'

local ranks = { version = 5 } -- as in lib/rules/hard.lua

---@alias kv.Rank number[]

ranks.CROWD_BASE = 16   -- placement.crowd() has one digit of this base for each label, the widest label first
ranks.CLEAR_STEPS = 2   -- a score must be higher by so many `placement.score_step` to be worth a move

---@class kv.Contest two stores, of which the first has the worse rank
---@field stores kv.Stores
---@field region kv.Region
---@field store kv.Standing
---@field other kv.Standing
---@field why_not_lead? string  of `store`

---@class kv.Criterion
---@field name string
--- Says why the store is worse by this criterion. The numbers are those of the two stores.
---@field why fun(contest: kv.Contest, number: number, other_number: number): string

-- ---- Criteria -----------------------------------------------------------------------------------------------------

--- Returns a criterion that is 1 for a store with this flaw, else 0.
---@param name string
---@param flaw? string  nil: the reason why it may not lead
---@return kv.Criterion
local function flaw_of_leader(name, flaw)
  return { name = name, why = function(c) return ('store %s is %s'):format(tostring(c.store.id), flaw or c.why_not_lead) end }
end

--- Returns the criterion that is minus the sum of these preferences, in steps of `placement.score_step`.
---@param hooks string[]
---@return kv.Criterion
local function score_of(hooks)
  return { name = 'score', why = function(c, number, other_number)
    local prefs, step, names = c.stores.rules:at(c.region).prefs, c.stores.params.score_step, {}
    for _, hook in ipairs(hooks) do
      for _, rule in ipairs(prefs[hook]) do
        local is_named = rule.given.lowest_latency and hook ~= hooks[1]
        names[#names + 1] = not is_named and ('%s of rule %s'):format(rule.given.lowest_latency and 'lowest_latency' or hook, rule.name)
          or nil
      end
    end
    return ('store %s scores %g, store %s scores %g (%s)'):format(tostring(c.store.id), 0 - number * step, tostring(c.other.id),
      0 - other_number * step, table.concat(names, ', '))
  end }
end

--- 1 if a hard rule forbids the store.
---@type kv.Criterion
local forbidden = { name = 'forbidden', why = function(c) return ('a hard rule forbids store %s'):format(tostring(c.store.id)) end }

--- 1 if neither the store nor another voter may lead.
---@type kv.Criterion
local no_leader = { name = 'no_leader', why = function(c)
  return ('with store %s instead of store %s, no voter may lead'):format(tostring(c.store.id), tostring(c.other.id))
end }

--- 1 if the region has a `min_per`, and that needs no further voter where the store is.
---@type kv.Criterion
local spare = { name = 'spare', why = function(c)
  return ('min_per of rule %s needs a voter where store %s is, not where store %s is'):format(
    c.stores.rules:at(c.region).terms.minimum.name, tostring(c.other.id), tostring(c.store.id))
end }

--- How many other replicas are in its zone and on its host: placement.crowd().
---@type kv.Criterion
local crowd = { name = 'crowd', why = function(c, number, other_number)
  local id, other_id, labels = tostring(c.store.id), tostring(c.other.id), c.stores.levels
  for i, label in ipairs(labels) do
    local digit = ranks.CROWD_BASE ^ (#labels - i)
    local same, other_same = math.floor(number / digit) % ranks.CROWD_BASE, math.floor(other_number / digit) % ranks.CROWD_BASE
    if same ~= other_same then
      return ('store %s shares %s=%s with %d of the other replicas, store %s its %s with %d'):format(id, label, c.store.labels[label],
        same, other_id, label, other_same)
    end
  end
  return ('store %s is nearer to the other replicas than store %s'):format(id, other_id)
end }

--- How many replicas it would hold beyond `max_replicas`, times caps.WEIGHT, plus how many regions it holds of the scopes that
--- `apart_from` keeps this one from.
---@type kv.Criterion
local near = { name = 'near', why = function(c, number, other_number)
  if math.floor(number / caps.WEIGHT) > math.floor(other_number / caps.WEIGHT) then
    return assert(caps.why_no_replica(c.stores.rules, c.region, c.store.id))
  end
  number, other_number = number % caps.WEIGHT, other_number % caps.WEIGHT
  return ('it is to stay apart from rule %s: of its regions, store %s has %d, store %s has %d'):format(
    c.stores.rules:at(c.region).prefs.related.apart[1].name, tostring(c.store.id), math.floor(number), tostring(c.other.id),
    math.floor(other_number))
end }

--- How many regions of the scope it would lead beyond `max_leaders`.
---@type kv.Criterion
local excess = { name = 'excess', why = function(c)
  local rule = assert(c.stores.rules:at(c.region).prefs.related.max_leaders)
  local _, name, most, leads = caps.leaders_over(c.stores.rules, rule, c.store.id, c.region.leader)
  if not name then -- a copy from 0.4 does not tell lib/rules/relations.lua which store leads now
    return ("rule %s has max_leaders for a label, and your placement.lua counts this region twice: begin with a copy of today's")
      :format(rule.name)
  end
  return ('rule %s has max_leaders = %d: with this region, %s leads %d'):format(rule.name, most, name, leads)
end }

--- How many other regions of a scope with `scatter` it holds, or leads. With `together`, minus that number.
---@type kv.Criterion
local scatter = { name = 'scatter', why = function(c, number, other_number)
  local related = c.stores.rules:at(c.region).prefs.related
  if related and related.together then
    return ('rule %s keeps its regions together: of the others, store %s has %d, store %s has %d'):format(related.together.name,
      tostring(c.store.id), 0 - number, tostring(c.other.id), 0 - other_number)
  end
  return ('rule %s scatters its regions: of the others, store %s has %d, store %s has %d'):format(
    c.stores.rules:at(c.region).prefs.scatter.name, tostring(c.store.id), number, tostring(c.other.id), other_number)
end }

--- The criteria of placement.replica_rank(), the weightiest first.
---@type kv.Criterion[]
ranks.REPLICA = { forbidden, no_leader, spare, crowd, near, score_of { 'prefer_replica', 'prefer_leader' }, scatter }

--- The criteria of placement.leader_rank().
---@type kv.Criterion[]
ranks.LEADER = {
  flaw_of_leader('nearly_full', 'nearly full (placement.free_min)'),
  flaw_of_leader('maintenance', 'in maintenance'),
  flaw_of_leader('may_not_lead'),
  flaw_of_leader('slow', 'slow: its syncs take longer than those of others, or did lately (slow.factor, slow.well_ms)'),
  excess,
  score_of { 'prefer_leader' },
  scatter,
}

-- ---- Reading a rank -----------------------------------------------------------------------------------------------

--- The place of each criterion in the rank for a replica, as in rank[ranks.at.crowd].
---@type table<string, integer>
ranks.at = {}
for i, criterion in ipairs(ranks.REPLICA) do ranks.at[criterion.name] = i end

---@param rank kv.Rank  of either kind
---@return number       the score of the preferences, in steps; higher is better
function ranks.score(rank) return -rank[#rank - 1] end

---@param rank kv.Rank  of either kind
---@return number       other regions of the scattered scope on the store
function ranks.scatter(rank) return rank[#rank] end

---@param rank kv.Rank  of either kind
---@return number       `near` or `excess`
function ranks.relation(rank) return rank[#rank - 2] end

--- Returns true if the preferences give rank `a` a clearly higher score than `b`.
---@param a kv.Rank
---@param b kv.Rank
---@return boolean
function ranks.scores_higher(a, b) return ranks.score(a) - ranks.score(b) >= ranks.CLEAR_STEPS end

--- Says in words why `rank` is worse than `other_rank`; nil if it is not.
---@param criteria kv.Criterion[]
---@param contest kv.Contest
---@param rank kv.Rank
---@param other_rank kv.Rank
---@return string?
function ranks.why_worse(criteria, contest, rank, other_rank)
  for i, criterion in ipairs(criteria) do
    if rank[i] < other_rank[i] then return nil end
    if rank[i] > other_rank[i] then return criterion.why(contest, rank[i], other_rank[i]) end
  end
end

return ranks
