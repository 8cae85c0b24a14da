-- flotilla: lib/rules/repairs.lua
--
-- What rules say about repairs: `repair_first` and `max_down_ms`. They divide the keys into spans, so that
-- passes/repairs.lua can ask the view for the unhealthy regions of each.
--
--   scopes          [ orders: repair_first )      [ archive: max_down_ms )
--   spans    [      )[                     )[    )[                      )[     ...
local scopes = require 'lib.rules.scopes'

local repairs = {}

---@class kv.Span keys that are repaired alike
---@field from string  encoded
---@field to? string
---@field is_first boolean
---@field patient? kv.PlacedRule  the rule whose `max_down_ms` counts

---@type kv.Span[]
local ALL_ALIKE = { { from = '', is_first = false } }

---@param segment kv.Segment
---@return kv.Span
local function span_of(segment)
  local span = { from = segment.from, is_first = false }
  for _, rule in ipairs(segment.rules) do -- the narrowest scope is the last
    if rule.given.repair_first ~= nil then span.is_first = rule.given.repair_first end
    if rule.given.max_down_ms then span.patient = rule end
  end
  return span
end

---@param segments kv.Segment[]
---@return kv.Span[]
local function join(segments)
  local spans = { span_of(segments[1]) }
  for i = 2, #segments do
    local last, span = spans[#spans], span_of(segments[i])
    if span.is_first ~= last.is_first or span.patient ~= last.patient then last.to, spans[#spans + 1] = span.from, span end
  end
  return spans
end

--- Returns the spans in the order of their keys.
---@param stores kv.Stores
---@return kv.Span[]
function repairs.spans(stores)
  local soft = stores.rules.soft
  if not soft then return ALL_ALIKE end
  soft.spans = soft.spans or join(soft.segments)
  return soft.spans
end

--- Returns the rule whose `max_down_ms` counts for the region, if there is one.
---@param stores kv.Stores
---@param region kv.Region
---@return kv.PlacedRule?
function repairs.patient_rule(stores, region)
  local spans = repairs.spans(stores)
  return not region.straddles and spans[scopes.find(spans, region.start_key)].patient or nil
end

--- Returns true if a store is lost only because it is down, and the rule still waits for it.
---@param stores kv.Stores
---@param store kv.Standing
---@param rule? kv.PlacedRule
---@return boolean
local function is_awaited(stores, store, rule)
  if not rule or not store.lost or not store.lost:find '^down' then return false end
  return stores.rules.view:store(store.id).last_heartbeat_ms < rule.given.max_down_ms
end

--- Returns the stores whose replicas are replaced in a span.
---@param stores kv.Stores
---@param span kv.Span
---@return kv.U64[]
function repairs.lost_in(stores, span)
  local lost = {}
  for _, id in ipairs(stores.lost) do
    if not is_awaited(stores, stores.by_id[id], span.patient) then table.insert(lost, id) end
  end
  return lost
end

--- Returns why the region is not repaired yet; nil if it does not wait. A region with a dead replica can move no other,
--- so it waits only while nothing else is wrong with it.
---@param stores kv.Stores
---@param region kv.Region
---@param silent table<string, string>  as for repair.decide()
---@return string?
function repairs.why_waits(stores, region, silent)
  local rule, terms = repairs.patient_rule(stores, region), stores.rules:at(region).terms
  if not rule or #region.peers < region.replicas + region.learners then return nil end
  if region.misplaced and not terms.minimum then return nil end -- `min_per` does not count the voter that is awaited
  local awaited
  for _, peer in ipairs(region.peers) do
    local store = stores.by_id[peer.store]
    if not store or terms[peer.learner and 'learner' or 'voter'][store.id] then return nil end
    if is_awaited(stores, store, rule) then
      awaited = store
    elseif store.lost or store.nearly_full or silent[tostring(peer.id)] then
      return nil
    end
  end
  return awaited and ('store %s is %s, and rule %s waits for %.0f s (max_down_ms)'):format(tostring(awaited.id), awaited.lost,
    rule.name, rule.given.max_down_ms / 1000)
end

return repairs
