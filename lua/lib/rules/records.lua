-- flotilla: lib/rules/records.lua
-- An HTTP write with an Idempotency-Key needs its record (runtime/node/http/steps.h), which also has what the write has
-- read. So a record must obey the hard rules of the write's key. Its own key begins with that key, encoded:
--
--   shop                  http-idempotency-records
--   [ eu/ )               [ shop eu/ )                   the scope of a rule, and what it gets in addition
--
-- The journal of a standby has recent rows of all namespaces, under keys of the same form.
local families = require 'lib.families'
local ranges = require 'lib.rules.ranges'
local scopes = require 'lib.rules.scopes'

local records = {}

local HTTP, JOURNAL = 'http-idempotency-records', 'flotilla-standby'
local FOLLOWED_PIECES_MAX = 1000 -- in the scopes of all rules: each costs regions, and room in the table
local ALL = { '', ranges.END }

records.HTTP, records.NAMES = HTTP, { HTTP, JOURNAL }
records.OF_HTTP = { ['http-idempotency'] = true, [HTTP] = true } -- before cluster version 5 the first had the records

--- Returns the namespace of the HTTP records, or else those that are being restored as that, by ascending id. These must be
--- placed already, because they take records as soon as they get the name.
---@param namespaces table<string, kv.Namespace>
---@return kv.Namespace[]
local function http_homes(namespaces)
  local list = { namespaces[HTTP] }
  for name, it in pairs(list[1] and {} or namespaces) do list[#list + 1] = families.restored_as(name) == HTTP and it or nil end
  table.sort(list, function(a, b) return a.id < b.id end)
  return list
end

--- Returns the ids of the namespaces with records; nil if there are none.
---@param namespaces table<string, kv.Namespace>
---@return integer[]?
function records.homes(namespaces)
  local ids = {}
  for i, home in ipairs(http_homes(namespaces)) do ids[i] = home.id end
  ids[#ids + 1] = namespaces[JOURNAL] and namespaces[JOURNAL].id
  return ids[1] and ids
end

---@param a kv.Bounds
---@param b kv.Bounds
---@return kv.Bounds
local function both(a, b) return ranges.minus(ALL, ranges.minus(ranges.minus(ALL, a), b)) end

--- Returns the keys whose HTTP records follow no rule: one for fewer replicas may allow too few stores for the records.
---@param namespaces table<string, kv.Namespace>
---@param home kv.Namespace
---@return kv.Bounds
local function with_fewer_replicas(namespaces, home)
  local starts, ends = {}, {}
  for _, it in pairs(namespaces) do
    if it.replicas < home.replicas then starts[#starts + 1], ends[#ends + 1] = scopes.encode(it.id), scopes.encode(it.id + 1) end
  end
  return ranges.union(starts, ends)
end

--- Returns the keys of the records for some keys.
---@param home integer  the id of their namespace
---@param bounds kv.Bounds
---@return kv.Bounds
local function in_home(home, bounds)
  local theirs = {}
  for i, key in ipairs(bounds) do theirs[i] = key == ranges.END and scopes.encode(home + 1) or scopes.encode(home, key) end
  return theirs
end

--- Returns true if HTTP records can follow these rules.
---@param rules kv.CheckedRule[]
---@return boolean
function records.can_follow(rules)
  local pieces = 0
  for _, rule in ipairs(rules) do pieces = pieces + #rule.scope.bounds / 2 end
  return pieces <= FOLLOWED_PIECES_MAX
end

--- Returns a function that adds to a range of a rule the records of its keys.
---@param rules kv.CheckedRule[]
---@param namespaces table<string, kv.Namespace>
---@return fun(range: kv.Range, scope: kv.Scope): kv.Range
function records.adder(rules, namespaces)
  local homes = { namespaces[JOURNAL] and { id = namespaces[JOURNAL].id, left_out = {} } }
  for _, home in ipairs(records.can_follow(rules) and http_homes(namespaces) or {}) do
    homes[#homes + 1] = { id = home.id, left_out = with_fewer_replicas(namespaces, home) }
  end
  if not homes[1] then return function(range) return range end end

  local function records_of(bounds)
    local sum = {}
    for _, home in ipairs(homes) do sum = both(sum, in_home(home.id, ranges.minus(bounds, home.left_out))) end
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

--- Returns the namespaces with a key that a rule keeps from some stores, but not its HTTP record. Nodes store no values in their
--- records (runtime/pd/plan/unfollowed.h).
---@param rows kv.TableRule[]
---@param namespaces table<string, kv.Namespace>
---@param kept? table<string, number>  by id: the namespaces whose records are covered only until they expire (dropped.lua)
---@return integer[]?  ascending ids that alternately begin and end a range; nil if there are none
function records.unfollowed(rows, namespaces, kept)
  local newest = table.remove(http_homes(namespaces))
  if not newest then return nil end
  local home, own, starts, ends, ids = newest.id, {}, {}, {}, {}
  for _, id in ipairs(records.homes(namespaces) or {}) do own = both(own, { scopes.encode(id), scopes.encode(id + 1) }) end
  for _, row in ipairs(rows) do
    local bounds = row.voter and row.learner and ranges.bounds(row) or {}
    for i, key in ipairs(ranges.minus(in_home(home, ranges.minus(bounds, own)), bounds)) do
      local id, rest = scopes.decode(key:sub(5))
      if i % 2 == 1 then
        starts[#starts + 1] = scopes.encode(id)
      else
        ends[#ends + 1] = key == scopes.encode(home + 1) and ranges.END or scopes.encode(rest == '' and id or id + 1)
      end
    end
  end
  for _, it in pairs(kept and namespaces or {}) do
    if kept and kept[tostring(it.id)] then starts[#starts + 1], ends[#ends + 1] = scopes.encode(it.id), scopes.encode(it.id + 1) end
  end
  for i, key in ipairs(ranges.union(starts, ends)) do ids[i] = key ~= ranges.END and scopes.decode(key) or nil end
  return ids[1] and ids
end

--- Returns true if the range has only records.
---@param homes integer[]?  of records.homes()
---@param from string
---@param to? string
---@return boolean
function records.are_all_of(homes, from, to)
  for _, id in ipairs(to and homes or {}) do
    if from >= scopes.encode(id) and to <= scopes.encode(id + 1) then return true end
  end
  return false
end

return records
