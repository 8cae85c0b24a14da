-- flotilla: lib/rules/unmet.lua
-- A soft rule gives way silently when it cannot be met. So after each plan this file compares the soft rules with where the
-- regions are, and `flotilla policy rules` shows those that are not met. Moves under way count as done.
--
-- With many rules, a plan examines only some, in turn. The others keep their last verdict.
local caps = require 'lib.rules.caps'
local ranges = require 'lib.rules.ranges'
local ranks = require 'lib.ranks'
local values_of = require 'lib.values'

local unmet = { version = 7 } -- as in lib/rules/hard.lua

local WORK_MAX = 8000    -- of one plan: a store that is counted for a range, or scored for a region, is 1
local REGIONS_SCORED = 8 -- of one scope
local UNEVEN = 2         -- shares that differ by so many regions could be more equal
local LASTING_MS = 30000 -- scores may waver, so the passes wait before they follow one. For so long that is not reported
local TEXTS_MAX = 50     -- that are spelt out; the others name only their field

---@class kv.Inquiry what the checks of one plan share
---@field rules kv.Rules
---@field by_name table<string, kv.PlacedRule[]>
---@field stores kv.Store[]  those that neither drain nor were removed
---@field score_step number
---@field zone string        the widest label over which replicas are spread
---@field work number        so far

---@alias kv.SoftCheck fun(inquiry: kv.Inquiry, rule: kv.PlacedRule): string?  says what is not as the rule wants it

---@param inquiry kv.Inquiry
---@param rule kv.PlacedRule
---@return table<kv.U64, kv.Counts>
local function counts_of(inquiry, rule)
  if not inquiry.rules.related[rule] then inquiry.work = inquiry.work + #ranges.bounds(rule) / 2 * inquiry.rules.view.store_count end
  return caps.counts(inquiry.rules, rule)
end

--- Returns the first regions of a scope that have a leader, and lie wholly inside it.
---@param inquiry kv.Inquiry
---@param rule kv.PlacedRule
---@param max integer
---@return kv.Region[]
local function first_regions(inquiry, rule, max)
  local bounds, regions = ranges.bounds(rule), {}
  for i = 1, math.min(#bounds, 2 * REGIONS_SCORED), 2 do
    local filter = { start_key = bounds[i], end_key = bounds[i + 1] ~= ranges.END and bounds[i + 1] or nil, limit = max - #regions }
    for region in inquiry.rules.view:regions(filter) do regions[#regions + 1] = region.leader and not region.straddles and region or nil end
  end
  inquiry.work = inquiry.work + (#regions + 1) * #inquiry.stores
  return regions
end

--- Returns the score of a store in steps, as its rank has it.
---@param inquiry kv.Inquiry
---@param region kv.Region
---@param hook 'prefer_replica'|'prefer_leader'
---@param id kv.U64
---@return number
local function steps(inquiry, region, hook, id)
  local scores = inquiry.rules:scores(region, hook)
  return scores and math.floor(scores[id] / inquiry.score_step + 0.5) or 0
end

--- Returns true if the hard rules and the caps leave the store a voter of the region, or its leader.
---@param rules kv.Rules
---@param region kv.Region
---@param id kv.U64
---@param leads boolean
---@return boolean
local function is_open(rules, region, id, leads)
  local terms, related = rules:at(region).terms, rules:at(region).prefs.related or {}
  if terms.voter[id] or related.capped and caps.why_no_replica(rules, region, id) then return false end
  return not (leads and (terms.leader[id] or related.max_leaders and caps.leaders_over(rules, related.max_leaders, id, region.leader) > 0))
end

-- ---- The checks ---------------------------------------------------------------------------------------------------

---@type kv.SoftCheck
local function together(inquiry, rule)
  local counts, all, leading = counts_of(inquiry, rule), 0, 0
  for _, count in pairs(counts) do all, leading = math.max(all, count.regions), leading + math.min(count.leaders, 1) end
  for id, count in pairs(counts) do
    if count.regions > 0 and count.regions < all then
      return ('store %s holds %d of its regions, another store %d'):format(tostring(id), count.regions, all)
    end
  end
  return leading > 1 and ('%d stores lead its regions'):format(leading) or nil
end

---@type kv.SoftCheck
local function apart_from(inquiry, rule)
  for _, other in ipairs(inquiry.by_name[rule.given.apart_from] or {}) do
    for id, count in pairs(counts_of(inquiry, other)) do
      local own = counts_of(inquiry, rule)[id].regions
      if own > 0 and count.regions > 0 then
        return ('store %s holds %d of its regions, and %d of rule %s'):format(tostring(id), own, count.regions, other.name)
      end
    end
  end
end

---@type kv.SoftCheck
local function max_replicas(inquiry, rule)
  for id, count in pairs(counts_of(inquiry, rule)) do
    if count.regions > 0 then
      local excess, most = caps.replicas_over(inquiry.rules, rule, id, 1)
      if excess > 0 then return ('store %s holds %d of its regions, and may hold %d'):format(tostring(id), count.regions, most) end
    end
  end
end

---@type kv.SoftCheck
local function max_leaders(inquiry, rule)
  for id, count in pairs(counts_of(inquiry, rule)) do
    if count.leaders > 0 then
      local _, name, most, leads = caps.leaders_over(inquiry.rules, rule, id, id)
      if name then return ('%s leads %d of its regions, and may lead %d'):format(name, leads, most) end
    end
  end
end

--- Compares the shares of stores that are alike: the hard rules allow them, and the preferences score them the same. For
--- replicas their zones must also be equally large, because each zone gets a replica however few stores it has.
---@type kv.SoftCheck
local function scatter(inquiry, rule)
  local region = first_regions(inquiry, rule, 1)[1]
  if not region then return nil end
  local counts, terms, open, zone_sizes = counts_of(inquiry, rule), inquiry.rules:at(region).terms, {}, {}
  for _, store in ipairs(inquiry.stores) do
    if store.state == 'up' and not store.flags.maintenance and not terms.voter[store.id] then
      local zone = store.labels[inquiry.zone] or ''
      open[#open + 1], zone_sizes[zone] = store, (zone_sizes[zone] or 0) + 1
    end
  end
  for _, what in ipairs { 'regions', 'leaders' } do
    local fewest, most = {}, {} -- the kind of a store -> the id of such a one
    for _, store in ipairs(open) do
      local id, zone_size = store.id, what == 'regions' and zone_sizes[store.labels[inquiry.zone] or ''] or 0
      local may_lead = store.flags.leaders ~= false and not terms.leader[id]
      local kind = table.concat({ zone_size, tostring(may_lead), steps(inquiry, region, 'prefer_replica', id),
        steps(inquiry, region, 'prefer_leader', id) }, ' ')
      if not fewest[kind] or counts[id][what] < counts[fewest[kind]][what] then fewest[kind] = id end
      if not most[kind] or counts[id][what] > counts[most[kind]][what] then most[kind] = id end
      local high, low = counts[most[kind]][what], counts[fewest[kind]][what]
      if high - low >= UNEVEN then
        return ('store %s %s %d of its regions, store %s only %d'):format(tostring(most[kind]), what == 'regions' and 'holds' or 'leads',
          high, tostring(fewest[kind]), low)
      end
    end
  end
end

--- Returns the check of a preference: an open store scores clearly higher than the leader, or than each replica. Scores
--- add up, so only the narrowest rule with this hook answers for a region.
---@param hook 'prefer_replica'|'prefer_leader'
---@return kv.SoftCheck
local function preference(hook)
  local leads = hook == 'prefer_leader'
  return function(inquiry, rule)
    for _, region in ipairs(first_regions(inquiry, rule, REGIONS_SCORED)) do
      local at, has = inquiry.rules:at(region), -math.huge
      for _, peer in ipairs(region.peers) do
        if not leads or peer.store == region.leader then has = math.max(has, steps(inquiry, region, hook, peer.store)) end
      end
      for _, store in ipairs(at.prefs[hook][#at.prefs[hook]] == rule and not region.to and inquiry.stores or {}) do
        local is_better = steps(inquiry, region, hook, store.id) - has >= ranks.CLEAR_STEPS
        if is_better and is_open(inquiry.rules, region, store.id, leads) then
          return ('store %s scores higher than %s of region %s%s'):format(tostring(store.id), leads and 'the leader' or 'every replica',
            tostring(region.id), rule.checked.scope.family and region.namespace and ' in ' .. region.namespace or '')
        end
      end
    end
  end
end

-- Of a rule, the first field that is not met is shown.
---@type { field: string, check: kv.SoftCheck, lasting_ms: number? }[]
local CHECKS = {
  { field = 'apart_from', check = apart_from }, { field = 'max_replicas', check = max_replicas },
  { field = 'max_leaders', check = max_leaders }, { field = 'together', check = together }, { field = 'scatter', check = scatter },
  { field = 'prefer_leader', check = preference 'prefer_leader', lasting_ms = LASTING_MS },
  { field = 'prefer_replica', check = preference 'prefer_replica', lasting_ms = LASTING_MS },
}

---@class kv.Verdict a rule is not met
---@field field string
---@field text string
---@field shown_at number  time from which that is reported

---@param inquiry kv.Inquiry
---@param rule kv.PlacedRule
---@param earlier? kv.Verdict
---@return kv.Verdict?
local function examine(inquiry, rule, earlier)
  for _, each in ipairs(CHECKS) do
    local what = rule.given[each.field] and each.check(inquiry, rule)
    if what then
      local field = rule.given.lowest_latency and each.field:find '^prefer_' and 'lowest_latency' or each.field
      local whose = rule.member and ' for ' .. rule.member or ''
      return { field = field, text = ('%s: %s%s: %s'):format(rule.checked.where(field), field, whose, what),
        shown_at = math.min(inquiry.rules.view.now + (each.lasting_ms or 0), earlier and earlier.shown_at or math.huge) }
    end
  end
end

-- ---- All rules ----------------------------------------------------------------------------------------------------

---@class kv.Verdicts kept while the rules and the namespaces stay the same
---@field last? integer          the rule that was examined last
---@field [integer] kv.Verdict?  about the rule at this place in the list

--- Examines the next rules. Returns what is not met, by the names of all rules; nil if all are met.
---@param rules kv.Rules  with counts that no pass has changed
---@param verdicts kv.Verdicts
---@return table<string, string>?
function unmet.find(rules, verdicts)
  local list, params, texts, count = rules:list(), values_of(require('placement').params), {}, 0
  local inquiry = { rules = rules, stores = {}, score_step = params.score_step or 0.1, zone = (params.labels or ''):match '[^%s,]+' or '',
    by_name = {}, work = 0 }
  for _, rule in ipairs(list) do
    inquiry.by_name[rule.name] = inquiry.by_name[rule.name] or {}
    table.insert(inquiry.by_name[rule.name], rule)
  end
  for store in rules.view:stores() do
    if store.state ~= 'draining' and store.state ~= 'removed' then table.insert(inquiry.stores, store) end
  end
  for _ = 1, #list do
    if inquiry.work >= WORK_MAX then break end
    local i = (verdicts.last or 0) % #list + 1
    verdicts.last, verdicts[i] = i, examine(inquiry, list[i], verdicts[i])
  end
  for i, rule in ipairs(list) do
    local verdict, name = verdicts[i], rule.checked.name
    if verdict and verdict.shown_at <= rules.view.now and not texts[name] then
      count = count + 1
      texts[name] = count <= TEXTS_MAX and verdict.text or verdict.field
    end
  end
  return count > 0 and texts or nil
end

return unmet
