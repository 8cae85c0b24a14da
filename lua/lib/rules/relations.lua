-- flotilla: lib/rules/relations.lua
-- Soft rules that depend on where other regions are. The first three give criteria of ranks (lib/ranks.lua).
--
--   together      the more regions of the scope a store holds or leads, the better
--   apart_from    the fewer regions of the other scope it holds, the better. That scope avoids this one too: else balance
--                 would send it after the replicas that have fled
--   max_leaders   a store is worse by each region of the scope that it would lead beyond the limit
--   moves         no move that can wait begins while so many replicas of the scope move
--
-- Each move to a better rank lowers a sum over all stores, so moves end. Counts include the proposals of this plan.
local hooks = require 'lib.rules.hooks'
local ranges = require 'lib.rules.ranges'

local relations = {}

local ID_FRACTIONS = 2 ^ 24

---@class kv.Relations those of a segment
---@field together? kv.PlacedRule
---@field max_leaders? kv.PlacedRule
---@field apart kv.PlacedRule[]    the scopes to avoid
---@field yields? boolean          it has `apart_from` itself
---@field moves kv.PlacedRule[]
---@field counted kv.PlacedRule[]  its rules whose regions are counted for one of the above

-- ---- The rules ----------------------------------------------------------------------------------------------------

--- Returns true if the regions of the rule's scope are ranked by their relations.
---@param rule kv.PlacedRule
---@return boolean
function relations.ranks(rule) return rule.given.together or (rule.given.max_leaders or rule.checked.apart) ~= nil end

--- Returns the relations of a segment; nil if it has none.
---@param covering kv.PlacedRule[]  the narrowest scope is the last
---@param all kv.PlacedRule[]
---@return kv.Relations?
function relations.of(covering, all)
  local found = { apart = {}, moves = {}, counted = {} }
  for _, rule in ipairs(covering) do
    local given, apart = rule.given, rule.checked.apart or {}
    if given.together ~= nil or given.scatter then found.together = given.together and rule or nil end
    found.max_leaders, found.yields = given.max_leaders and rule or found.max_leaders, found.yields or given.apart_from ~= nil
    found.moves[#found.moves + 1] = given.moves and rule or nil
    found.counted[#found.counted + 1] = relations.ranks(rule) and rule or nil
    for _, other in ipairs(next(apart) and all or {}) do found.apart[#found.apart + 1] = apart[other.name] and other or nil end
  end
  return (found.counted[1] or found.moves[1]) and found or nil
end

-- ---- Ranks --------------------------------------------------------------------------------------------------------

---@param rules kv.Rules
---@param rule kv.PlacedRule
---@return table<kv.U64, kv.Counts>
local function counts_of(rules, rule)
  rules.related[rule] = rules.related[rule] or ranges.count(rules.view, rule)
  return rules.related[rule]
end

--- Returns two criteria of a store as the region's leader: by how much it would exceed `max_leaders`, and minus the number
--- of the other regions of `together` that it leads, or nil.
---@param rules kv.Rules
---@param related kv.Relations
---@param id kv.U64
---@param own integer  1 if the store leads the region, else 0
---@return number
---@return number?
function relations.of_leader(rules, related, id, own)
  local limited, together = related.max_leaders, related.together
  return limited and math.max(0, counts_of(rules, limited)[id].leaders - own + 1 - limited.given.max_leaders) or 0,
    together and own - counts_of(rules, together)[id].leaders
end

--- The same for a replica: the regions on the store that it is to avoid, and minus the other regions of `together`.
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
  return near, related.together and own - counts_of(rules, related.together)[id].regions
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
function relations.count(rules, related, what, from, to)
  for _, rule in ipairs(related.counted) do
    local counts = counts_of(rules, rule)
    if counts[from] then counts[from][what] = counts[from][what] - 1 end
    if counts[to] then counts[to][what] = counts[to][what] + 1 end
  end
  for _, rule in ipairs(what == 'regions' and related.moves or {}) do
    local moving = moving_of(rules)
    moving[rule.checked] = (moving[rule.checked] or 0) + 1
  end
end

return relations
