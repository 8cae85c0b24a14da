-- flotilla: lib/rules/records.lua
-- An HTTP write with an Idempotency-Key needs its record (runtime/node/http/steps.h), which also has what the write has
-- read. So a record must obey the hard rules of the write's key. Its own key begins with that key, encoded:
--
--   shop                  http-idempotency-records
--   [ eu/ )               [ shop eu/ )                   the scope of a rule, and what it gets in addition
local ranges = require 'lib.rules.ranges'
local scopes = require 'lib.rules.scopes'

local records = {}

local NAMESPACE = 'http-idempotency-records'
local FOLLOWED_PIECES_MAX = 1000 -- in the scopes of all rules: each costs regions, and room in the table

--- Returns a function that adds to a range of a rule the records of its keys.
---@param rules kv.CheckedRule[]
---@param namespaces table<string, kv.Namespace>
---@return fun(range: kv.Range, scope: kv.Scope): kv.Range
function records.adder(rules, namespaces)
  local home, pieces = namespaces[NAMESPACE], 0
  for _, rule in ipairs(rules) do pieces = pieces + #rule.scope.bounds / 2 end
  if not home or pieces > FOLLOWED_PIECES_MAX then return function(range) return range end end

  -- The rules of a namespace with fewer replicas may allow too few stores for the records.
  local starts, ends = {}, {}
  for _, it in pairs(namespaces) do
    if it.replicas < home.replicas then starts[#starts + 1], ends[#ends + 1] = scopes.encode(it.id), scopes.encode(it.id + 1) end
  end
  local left_out = ranges.union(starts, ends)

  local function records_of(bounds)
    local theirs = ranges.minus(bounds, left_out)
    for i, key in ipairs(theirs) do theirs[i] = key == ranges.END and scopes.encode(home.id + 1) or scopes.encode(home.id, key) end
    return theirs
  end
  local all = records_of { '', ranges.END }

  return function(range, scope)
    local bounds = ranges.bounds(range)
    local others = ranges.minus({ '', ranges.END }, scope.namespace and bounds or ranges.minus(bounds, all))
    local both = ranges.of_bounds(ranges.minus({ '', ranges.END }, ranges.minus(others, records_of(bounds)))) --[[@as kv.Range]]
    both.namespace = range.namespace
    return both
  end
end

--- Returns true if a region has no other keys than records.
---@param region { start_key: string, end_key: string? }
---@param namespaces { id: integer, name: string }[]
---@return boolean
function records.fill(region, namespaces)
  for _, it in ipairs(namespaces) do
    if it.name == NAMESPACE then
      return region.start_key >= scopes.encode(it.id) and (region.end_key or ranges.END) <= scopes.encode(it.id + 1)
    end
  end
  return false
end

return records
