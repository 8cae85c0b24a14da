-- flotilla: lib/rules/retained.lua
-- The PD leader may retain a table of hard rules whose files it no longer runs: after an automatic rollback, or while the
-- nodes have different folders. Its rows have their patterns and their answers, so new members of a family need no hook:
--
--   namespaces   [ tenant-a )[ shop )[ tenant-b )
--   retained     [ ........ )
--   extended     [ ........ )        [ ........ )
local copies = require 'lib.rules.copies'
local exclusive = require 'lib.rules.exclusive'
local members = require 'lib.rules.members'
local ranges = require 'lib.rules.ranges'
local records = require 'lib.rules.records'
local scopes = require 'lib.rules.scopes'

local retained = {}

local copy_of = members.copy_of

local ENOUGH = '\255' -- in `places`

--- Returns the family of a row. One that only has the `names` of its scope takes all keys of these.
---@param row kv.TableRule
---@return kv.Family?
local function family_of(row)
  local items = {}
  for i, name in ipairs(row.names or {}) do
    items[i] = { namespace = name, from = '\0', to = '\1', is_pattern = false, excludes = false }
  end
  return row.family or items[1] and { items = items, has_members = false, is_cluster = false }
end

--- Gives a row the keys of new members; one for the whole cluster loses those that it leaves out.
---@param row kv.TableRule
---@param newer table<string, kv.Namespace>
---@param add_records fun(range: kv.Range, scope: table): kv.Range
local function add_members(row, newer, add_records)
  local family = assert(family_of(row))
  local scope = { family = family, namespace = not family.is_cluster and '' or nil } ---@type table
  local range = copies.resolver(newer)(scope)[1]
  local bounds = range and ranges.bounds(range) or {}
  if family.is_cluster then bounds = ranges.minus({ '', ranges.END }, bounds) end
  if not bounds[1] then return end
  local keys = add_records(ranges.of_bounds(bounds) --[[@as kv.Range]], { namespace = true })
  local all = ranges.of_bounds(family.is_cluster and ranges.minus(ranges.bounds(row), ranges.bounds(keys)) or ranges.join { row, keys })
  row.from, row.to, row.gaps, row.members = all.from, all.to, all.gaps, row.members and row.members + #range.members
end

--- Returns `places` for new rows. A segment keeps its byte if it still has the same rules.
---@param hard kv.HardRules
---@param rows kv.TableRule[]
---@return string
local function places_of(hard, rows)
  local bytes = {}
  for i, segment in ipairs(ranges.index(rows)) do
    local at = scopes.find(hard.segments, segment.from)
    local before = hard.segments[at].rules
    local is_same = #before == #segment.rules
    for k, row in ipairs(before) do is_same = is_same and row.name == segment.rules[k].name end
    bytes[i] = is_same and hard.saved.places:sub(at, at) or ENOUGH
  end
  return table.concat(bytes)
end

--- Returns the table with the namespaces that were created after it; nil if there are none, or no row depends on names.
---@param hard kv.HardRules
---@param namespaces table<string, kv.Namespace>
---@return kv.RuleTable?
function retained.extend(hard, namespaces)
  local saved, newer, has_family = copy_of(hard.saved), {}, false
  for _, row in ipairs(saved.rules) do has_family = has_family or family_of(row) ~= nil end
  for name, namespace in pairs(has_family and namespaces or {}) do
    if namespace.id > hard.saved.namespaces then newer[name], saved.namespaces = namespace, math.max(saved.namespaces, namespace.id) end
  end
  if not next(newer) then return nil end

  local rows, of_rule, add_records = {}, {}, records.adder({}, namespaces) -- of_rule: the rows of the latest family
  for i, row in ipairs(saved.rules) do
    local first = of_rule[1]
    rows[i] = copy_of(row)
    if first and row.name == first.name .. ' (exclusive)' then
      rows[i] = exclusive.row(first, of_rule)
    elseif first and row.name == first.name then
      table.insert(of_rule, rows[i])
    elseif family_of(row) then
      of_rule = { rows[i] }
      add_members(rows[i], newer, add_records)
    end
  end
  saved.rules, saved.places, saved.unfollowed = rows, places_of(hard, rows), records.unfollowed(rows, namespaces, saved.dropped)
  return saved
end

return retained
