-- flotilla: lib/rules/dropped.lua
-- The Idempotency-Key records of a dropped namespace have its values until they expire, but no scope names it any more.
-- So each table of hard rules passes their keys on to the next one, for the rule that had them:
--
--                 shop        http-idempotency-records
--   before        [ eu/ )     [ shop eu/ )
--   dropped                   [ shop eu/ )
--   two days on
--
-- So it is with a namespace whose records stop following its rules (records.lua). Its new ones have no values.
local ranges = require 'lib.rules.ranges'
local records = require 'lib.rules.records'
local scopes = require 'lib.rules.scopes'

local dropped = {}

local KEPT_MS = 2 * 24 * 3600 * 1000 -- records last a day (runtime/node/http/steps.c), and then they have to be deleted
local KEPT_MAX = 1000                -- namespaces: each costs regions, and room in the table

---@class kv.DroppedRecords
---@field bounds table<string, kv.Bounds>  by the name of a rule
---@field ends? table<string, number>      by the id of a namespace: when its records are gone
---@field input string                     the same text for the same keys

--- Returns the keys of a rule's row that are in records which follow no rule any more, as pairs of an id and its bounds.
---@param row kv.TableRule
---@param home integer
---@param is_followed table<integer, boolean>  nil: the namespace was dropped
---@return { id: integer, bounds: kv.Bounds }[]
local function find_in_row(row, home, is_followed)
  local all, found = ranges.minus(ranges.bounds(row), { '', scopes.encode(home), scopes.encode(home + 1), ranges.END }), {}
  for i = 1, #all, 2 do
    local from, to = all[i], all[i + 1]
    for id = math.max(1, (scopes.decode(from:sub(5)))), (scopes.decode(to:sub(5))) do
      local first, after = scopes.encode(home, scopes.encode(id)), scopes.encode(home, scopes.encode(id + 1))
      if not is_followed[id] and first < to then
        found[#found + 1] = { id = id, bounds = { from > first and from or first, to < after and to or after } }
      end
    end
  end
  return found
end

--- Returns true if a rule has allowed too few stores for its records. Fewer replicas may be what lets it hold.
---@param row kv.TableRule
---@param home kv.Namespace
---@return boolean
local function was_short(row, home) return row.problem ~= nil and select(2, row.voter:gsub('%z', '')) < home.replicas end

--- Returns the records that a table keeps from some stores, and that these rules would not cover, unless they have expired.
---@param saved? kv.RuleTable
---@param rules kv.CheckedRule[]
---@param namespaces table<string, kv.Namespace>
---@param now number
---@return kv.DroppedRecords
function dropped.find(saved, rules, namespaces, now)
  local home, can_follow, is_followed, pieces = namespaces[records.HTTP], records.can_follow(rules), {}, {}
  local found = { bounds = {}, input = '' }
  if not (saved and home) then return found end
  for _, namespace in pairs(namespaces) do is_followed[namespace.id] = can_follow and namespace.replicas >= home.replicas end
  for _, row in ipairs(saved.rules) do
    -- A rule for the whole cluster still covers them.
    for _, piece in ipairs(row.voter and row.learner and row.from ~= '' and find_in_row(row, home.id, is_followed) or {}) do
      local ends = saved.dropped and saved.dropped[tostring(piece.id)]
        or is_followed[piece.id] == false and was_short(row, home) and now or now + KEPT_MS
      pieces[#pieces + 1] = ends > now and { name = row.name, id = piece.id, bounds = piece.bounds, ends = ends } or nil
    end
  end
  table.sort(pieces, function(a, b)
    if a.ends ~= b.ends then return a.ends > b.ends end
    return a.id > b.id
  end)
  local lists, ends, count, parts = {}, {}, 0, {}
  for _, piece in ipairs(pieces) do
    local id = tostring(piece.id)
    count = count + (ends[id] and 0 or 1)
    if count > KEPT_MAX then break end
    ends[id], lists[piece.name] = piece.ends, lists[piece.name] or {}
    table.insert(lists[piece.name], ranges.of_bounds(piece.bounds))
  end
  for name, list in pairs(lists) do
    found.bounds[name] = ranges.join(list)
    parts[#parts + 1] = ('%q %q'):format(name, table.concat(found.bounds[name]))
  end
  table.sort(parts)
  found.ends, found.input = count > 0 and ends or nil, table.concat(parts)
  return found
end

return dropped
