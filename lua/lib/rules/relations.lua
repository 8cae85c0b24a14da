-- flotilla: lib/rules/relations.lua
-- Soft rules that depend on where other regions are. All but the last give criteria of ranks (lib/ranks.lua).
--
--   together      the more regions of the scope a store holds or leads, the better
--   apart_from    the fewer regions of the other scope it holds, the better. That scope avoids this one too: else balance
--                 would send it after the replicas that have fled
--   max_replicas  a store is worse by each region of the scope that it would hold beyond its cap (lib/rules/caps.lua)
--   max_leaders   likewise for those that it, or its host or zone, would lead
--   moves         no move that can wait begins while so many replicas of the scope move
--
-- Each move to a better rank lowers a sum over all stores, so moves end. Counts include the proposals of this plan.
local caps = require 'lib.rules.caps'
local hooks = require 'lib.rules.hooks'

local relations = { version = 5 } -- as in lib/rules/hard.lua

local ID_FRACTIONS = 2 ^ 24

---@class kv.Relations those of a segment
---@field together? kv.PlacedRule
---@field max_leaders? kv.PlacedRule
---@field capped kv.PlacedRule[]   those with `max_replicas`
---@field apart kv.PlacedRule[]    the scopes to avoid
---@field yields? boolean          it has `apart_from` itself
---@field moves kv.PlacedRule[]
---@field counted kv.PlacedRule[]  its rules whose regions are counted for one of the above

-- ---- The rules ----------------------------------------------------------------------------------------------------

--- Returns true if the regions of the rule's scope are ranked by their relations.
---@param rule kv.PlacedRule
---@return boolean
function relations.ranks(rule)
  return rule.given.together or (rule.given.max_leaders or rule.given.max_replicas or rule.checked.apart) ~= nil
end

--- Returns the relations of a segment; nil if it has none.
---@param covering kv.PlacedRule[]  the narrowest scope is the last
---@param all kv.PlacedRule[]
---@return kv.Relations?
function relations.of(covering, all)
  local found = { capped = {}, apart = {}, moves = {}, counted = {} }
  for _, rule in ipairs(covering) do
    local given, apart = rule.given, rule.checked.apart or {}
    -- a group inside another one moves with that
    if given.together ~= nil or given.scatter then found.together = given.together and (found.together or rule) or nil end
    found.capped[#found.capped + 1] = given.max_replicas and rule or nil
    found.max_leaders, found.yields = given.max_leaders and rule or found.max_leaders, found.yields or given.apart_from ~= nil
    found.moves[#found.moves + 1] = given.moves and rule or nil
    found.counted[#found.counted + 1] = relations.ranks(rule) and rule or nil
    for _, other in ipairs(next(apart) and all or {}) do found.apart[#found.apart + 1] = apart[other.name] and other or nil end
  end
  return (found.counted[1] or found.moves[1]) and found or nil
end

-- ---- Ranks --------------------------------------------------------------------------------------------------------

local counts_of = caps.counts

--- Makes the ranks of this plan count the replicas or leaders that a rule keeps together on `from` as if they were on `to`.
---@param rules kv.Rules
---@param rule kv.PlacedRule
---@param what 'regions'|'leaders'
---@param from kv.U64
---@param to kv.U64
function relations.aim(rules, rule, what, from, to)
  rules.aims = rules.aims or {}
  rules.aims[rule] = { what = what, from = from, to = to }
end

--- Returns minus the number of the other regions of a rule with `together` that a store holds or leads.
---@param rules kv.Rules
---@param rule kv.PlacedRule
---@param what 'regions'|'leaders'
---@param id kv.U64
---@param own integer
---@return number
local function togetherness(rules, rule, what, id, own)
  local counts, aim = counts_of(rules, rule), rules.aims and rules.aims[rule]
  if not aim or aim.what ~= what or id ~= aim.from and id ~= aim.to then return own - counts[id][what] end
  return id == aim.to and 1 - counts[id][what] - counts[aim.from][what] or 0
end

--- Returns two criteria of a store as the region's leader: by how much it would exceed `max_leaders`, and minus the number
--- of the other regions of `together` that it leads, or nil.
---@param rules kv.Rules
---@param related kv.Relations
---@param id kv.U64
---@param own integer  1 if the store leads the region, else 0
---@param leader? kv.U64  the store that does
---@return number
---@return number?
function relations.of_leader(rules, related, id, own, leader)
  local limited, together = related.max_leaders, related.together
  return limited and caps.leaders_over(rules, limited, id, own == 1 and id or leader) or 0,
    together and togetherness(rules, together, 'leaders', id, own)
end

--- The same for a replica: by how much the store would exceed `max_replicas`, and then the regions on it that the replica
--- is to avoid, as one number; and minus the other regions of `together`.
---@param rules kv.Rules
---@param related kv.Relations
---@param id kv.U64
---@param own integer  1 if the store has a replica of the region, else 0
---@return number
---@return number?
function relations.of_replica(rules, related, id, own)
  local near = 0
  for _, rule in ipairs(related.apart) do near = near + counts_of(rules, rule)[id].regions end
  -- Two scopes that are spread alike have no reason to move. A fraction that differs for each store gives one a start.
  if near > 0 and related.yields then near = near + tonumber(tostring(id)) % ID_FRACTIONS / ID_FRACTIONS end
  for _, rule in ipairs(related.capped) do near = near + caps.WEIGHT * caps.replicas_over(rules, rule, id, own) end
  return near, related.together and togetherness(rules, related.together, 'regions', id, own)
end

-- ---- Moves --------------------------------------------------------------------------------------------------------

--- Returns for each rule with `moves` how many replicas of its scope are moving, if any are.
---@param rules kv.Rules
---@return table<kv.CheckedRule, integer>
local function moving_of(rules)
  if rules.moving then return rules.moving end
  local moving = {}
  for region in rules.view:regions { moving = true } do
    local related = rules:at(region).prefs.related
    for _, rule in ipairs(related and related.moves or {}) do moving[rule.checked] = (moving[rule.checked] or 0) + 1 end
  end
  rules.moving = moving
  return moving
end

---@param rule kv.PlacedRule
---@param context kv.RuleContext
---@return number?
local function ask_moves(rule, context)
  local most = rule.given.moves(rule.params, context)
  if most ~= nil and not (type(most) == 'number' and most >= 0) then
    error(('%s: moves must return a number of at least 0, or nil, not %s'):format(rule.checked.where 'moves', tostring(most)), 0)
  end
  return most
end

--- Returns how many replicas of the rule's scope may move at a time.
---@param rule kv.PlacedRule  with `moves`
---@param context kv.RuleContext
---@return number
function relations.moves_max(rule, context) return hooks.call(rule.checked, 'moves', ask_moves, rule, context) or math.huge end

--- Returns why no move of the region that can wait may begin now; nil if one may.
---@param stores kv.Stores
---@param region kv.Region
---@return string?
function relations.why_no_move(stores, region)
  local rules = stores.rules
  local related = rules:at(region).prefs.related
  for _, rule in ipairs(related and related.moves or {}) do
    local most = rules:moves_max(rule)
    if (moving_of(rules)[rule.checked] or 0) + 1 > most then
      return ('rule %s lets %d of its replicas move now (moves)'):format(rule.name, math.floor(most))
    end
  end
end

--- Updates the counts as if a replica or the leader of the region had moved.
---@param rules kv.Rules
---@param related kv.Relations
---@param what 'regions'|'leaders'
---@param from? kv.U64
---@param to? kv.U64
function relations.shift(rules, related, what, from, to)
  for _, rule in ipairs(related.counted) do
    local counts = counts_of(rules, rule)
    if counts[from] then counts[from][what] = counts[from][what] - 1 end
    if counts[to] then counts[to][what] = counts[to][what] + 1 end
  end
end

--- The same for a move or transfer that begins.
---@param rules kv.Rules
---@param related kv.Relations
---@param what 'regions'|'leaders'
---@param from? kv.U64
---@param to? kv.U64
function relations.count(rules, related, what, from, to)
  relations.shift(rules, related, what, from, to)
  for _, rule in ipairs(what == 'regions' and related.moves or {}) do
    local moving = moving_of(rules)
    moving[rule.checked] = (moving[rule.checked] or 0) + 1
  end
end

return relations
