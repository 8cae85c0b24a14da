-- flotilla: lib/rules/records.lua
-- An HTTP write with an Idempotency-Key needs its record (runtime/node/http/steps.h), which also has what the write has
-- read. So a record must obey the hard rules of the write's key. Its own key begins with that key, encoded:
--
--   shop                  http-idempotency-records
--   [ eu/ )               [ shop eu/ )                   the scope of a rule, and what it gets in addition
--
-- The journal of a standby has recent rows of all namespaces, under keys of the same form.
local ranges = require 'lib.rules.ranges'
local scopes = require 'lib.rules.scopes'

local records = {}

local HTTP, JOURNAL = 'http-idempotency-records', 'flotilla-standby'
local FOLLOWED_PIECES_MAX = 1000 -- in the scopes of all rules: each costs regions, and room in the table
local ALL = { '', ranges.END }

records.NAMES = { HTTP, JOURNAL }

--- Returns the ids of the namespaces with records; nil if there are none.
---@param namespaces table<string, kv.Namespace>
---@return integer[]?
function records.homes(namespaces)
  local ids = {}
  for _, name in ipairs(records.NAMES) do ids[#ids + 1] = namespaces[name] and namespaces[name].id end
  return ids[1] and ids
end

---@param a kv.Bounds
---@param b kv.Bounds
---@return kv.Bounds
local function both(a, b) return ranges.minus(ALL, ranges.minus(ranges.minus(ALL, a), b)) end

--- Returns the keys whose HTTP records follow no rule: one for fewer replicas may allow too few stores for the records.
---@param namespaces table<string, kv.Namespace>
---@return kv.Bounds
local function with_fewer_replicas(namespaces)
  local starts, ends, home = {}, {}, namespaces[HTTP]
  for _, it in pairs(namespaces) do
    if it.replicas < home.replicas then starts[#starts + 1], ends[#ends + 1] = scopes.encode(it.id), scopes.encode(it.id + 1) end
  end
  return ranges.union(starts, ends)
end

--- Returns a function that adds to a range of a rule the records of its keys.
---@param rules kv.CheckedRule[]
---@param namespaces table<string, kv.Namespace>
---@return fun(range: kv.Range, scope: kv.Scope): kv.Range
function records.adder(rules, namespaces)
  local homes, pieces = { namespaces[JOURNAL] and { id = namespaces[JOURNAL].id, left_out = {} } }, 0
  for _, rule in ipairs(rules) do pieces = pieces + #rule.scope.bounds / 2 end
  if namespaces[HTTP] and pieces <= FOLLOWED_PIECES_MAX then
    homes[#homes + 1] = { id = namespaces[HTTP].id, left_out = with_fewer_replicas(namespaces) }
  end
  if not homes[1] then return function(range) return range end end

  local function records_of(bounds)
    local sum = {}
    for _, home in ipairs(homes) do
      local theirs = ranges.minus(bounds, home.left_out)
      for i, key in ipairs(theirs) do theirs[i] = key == ranges.END and scopes.encode(home.id + 1) or scopes.encode(home.id, key) end
      sum = both(sum, theirs)
    end
    return sum
  end
  local all = records_of(ALL)

  return function(range, scope)
    local bounds = ranges.bounds(range)
    local longer = ranges.of_bounds(both(scope.namespace and bounds or ranges.minus(bounds, all), records_of(bounds))) --[[@as kv.Range]]
    longer.namespace = range.namespace
    return longer
  end
end

--- Returns true if the range has only records.
---@param namespaces table<string, kv.Namespace>
---@param from string
---@param to? string
---@return boolean
function records.are_all_of(namespaces, from, to)
  for _, id in ipairs(to and records.homes(namespaces) or {}) do
    if from >= scopes.encode(id) and to <= scopes.encode(id + 1) then return true end
  end
  return false
end

return records
