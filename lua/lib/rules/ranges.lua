-- flotilla: lib/rules/ranges.lua
-- Scopes that are more than one range: lists of prefixes, lists of scopes, and `except`.
--
--   keys      [ a )  [ c )[ d )      [ x )
--   bounds    a   b  c        e      x   y     keys in ascending order: each begins or ends a piece. Pieces that touch are one
--   range     from = a, to = y, gaps = b c e x   as the table of hard rules has it (runtime/pd/plan/rules.h)
local scopes = require 'lib.rules.scopes'

local ranges = {}

ranges.END = ('\255'):rep(5) -- in bounds: after all keys

local SHARED_BYTES_MAX = 255
local FEW_GAPS_BYTES = 256

---@alias kv.Bounds string[]

---@class kv.GappedRange
---@field from? string
---@field to? string
---@field gaps? string  packed

-- ---- Bounds -------------------------------------------------------------------------------------------------------

--- Returns the bounds of all keys in these pieces, which may overlap. Sorts both lists.
---@param starts string[]
---@param ends string[]
---@return kv.Bounds
function ranges.union(starts, ends)
  table.sort(starts)
  table.sort(ends)
  local bounds = { starts[1] }
  for i, key in ipairs(ends) do
    if not starts[i + 1] or key < starts[i + 1] then bounds[#bounds + 1], bounds[#bounds + 2] = key, starts[i + 1] end
  end
  return bounds
end

--- Returns the bounds of the keys that are in `a`, but not in `b`.
---@param a kv.Bounds
---@param b kv.Bounds
---@return kv.Bounds
function ranges.minus(a, b)
  local bounds, i, k = {}, 1, 1
  while a[i] do
    local key = b[k] and b[k] < a[i] and b[k] or a[i]
    i, k = i + (a[i] == key and 1 or 0), k + (b[k] == key and 1 or 0)
    if (i % 2 == 0 and k % 2 == 1) ~= (#bounds % 2 == 1) then bounds[#bounds + 1] = key end
  end
  return bounds
end

--- Orders bounds so that they come after all that contain them.
---@param a kv.Bounds
---@param b kv.Bounds
---@return boolean?  nil: they are equal
function ranges.is_before(a, b)
  for i = 1, math.max(#a, #b) do
    if a[i] ~= b[i] then return not b[i] or a[i] ~= nil and (a[i] < b[i]) == (i % 2 == 1) end
  end
end

---@param a kv.Bounds
---@param b kv.Bounds
---@return boolean
function ranges.overlap(a, b) return ranges.is_before(a, ranges.minus(a, b)) ~= nil end

-- ---- Ranges with gaps ---------------------------------------------------------------------------------------------

---@param bounds kv.Bounds  not empty
---@return kv.GappedRange
function ranges.of_bounds(bounds)
  local packed = {}
  for i = 2, #bounds - 1 do
    local key, before, shared = bounds[i], bounds[i - 1], 0
    local most = math.min(#before, SHARED_BYTES_MAX)
    while shared < most do
      local middle = math.ceil((shared + most) / 2)
      if key:sub(1, middle) == before:sub(1, middle) then shared = middle else most = middle - 1 end
    end
    packed[i - 1] = string.char(shared, math.floor((#key - shared) / 256), (#key - shared) % 256) .. key:sub(shared + 1)
  end
  return { from = bounds[1], to = bounds[#bounds] ~= ranges.END and bounds[#bounds] or nil, gaps = packed[1] and table.concat(packed) }
end

---@param range kv.GappedRange
---@return kv.Bounds  empty if it has no `from`
function ranges.bounds(range)
  local bounds, gaps, at = { range.from }, range.gaps or '', 1
  while at <= #gaps do
    local shared, high, low = gaps:byte(at, at + 2)
    local after = at + 3 + high * 256 + low
    bounds[#bounds + 1], at = bounds[#bounds]:sub(1, shared) .. gaps:sub(at + 3, after - 1), after
  end
  bounds[#bounds + 1] = range.from and (range.to or ranges.END)
  return bounds
end

--- Returns the bounds of all keys that are in one of the ranges.
---@param list kv.GappedRange[]
---@return kv.Bounds
function ranges.join(list)
  local starts, ends = {}, {}
  for _, range in ipairs(list) do
    for i, key in ipairs(ranges.bounds(range)) do table.insert(i % 2 == 1 and starts or ends, key) end
  end
  return ranges.union(starts, ends)
end

--- Returns the keys between which a plan takes its sample of a range's regions. If the range has a few pieces, that is a
--- random one, so that large gaps do not hide them. If it has many, they would each wait too long for their turn.
---@param range kv.GappedRange
---@return string? from
---@return string? to
function ranges.any_piece(range)
  if not range.gaps or #range.gaps > FEW_GAPS_BYTES then return range.from, range.to end
  local bounds = ranges.bounds(range)
  local last = 2 * math.random(#bounds / 2)
  return bounds[last - 1], bounds[last] ~= ranges.END and bounds[last] or nil
end

--- The same as view:counts(), for a range with gaps.
---@param view kv.View
---@param range kv.GappedRange
---@return table<kv.U64, kv.Counts>
function ranges.count(view, range)
  local bounds, sums = ranges.bounds(range), nil
  for i = 1, #bounds, 2 do
    local counts = view:counts { start_key = bounds[i], end_key = bounds[i + 1] ~= ranges.END and bounds[i + 1] or nil }
    for id, sum in pairs(sums or {}) do
      counts[id].regions, counts[id].leaders = counts[id].regions + sum.regions, counts[id].leaders + sum.leaders
    end
    sums = counts
  end
  return sums
end

--- The same as scopes.resolver(), but also for scopes with `parts`. Several namespaces give one range, and so does the
--- whole cluster with exceptions. If some namespaces are missing, there are both ranges and a reason.
---@param namespaces table<string, kv.Namespace>
---@return fun(scope: kv.Scope): kv.Range[], string?
function ranges.resolver(namespaces)
  local ranges_of = scopes.resolver(namespaces)
  return function(scope)
    if not scope.parts then return ranges_of(scope) end
    local list, first_why = {}, nil
    for _, part in ipairs(scope.parts) do
      -- with gaps it is not all of a namespace, even if it has both ends
      local found, why = ranges_of { namespace = part.namespace, from = part.from, to = part.to or part.gaps[1], text = '', bounds = {} }
      for _, each in ipairs(found) do
        local id = each.namespace.id
        local bounds = { each.from }
        for i, key in ipairs(part.gaps) do bounds[i + 1] = scopes.encode(id, key) end
        bounds[#bounds + 1] = part.to and scopes.encode(id, part.to) or scopes.encode(id + 1)
        local range = ranges.of_bounds(bounds) --[[@as kv.Range]]
        list[#list + 1], range.namespace = range, each.namespace
      end
      first_why = first_why or why
    end
    if scope.namespace and not (scope.parts[2] and list[1]) then return list, first_why end
    local bounds = ranges.join(list)
    local range = ranges.of_bounds(scope.namespace and bounds or ranges.minus({ '', ranges.END }, bounds)) --[[@as kv.Range]]
    range.namespace = namespaces.default
    return { range }, first_why
  end
end

--- The same as scopes.index(), but leaves out gaps. Segments with the same rules share their list.
---@param rules kv.GappedRange[]
---@return kv.Segment[]
function ranges.index(rules)
  local keys, at, bounds_of = { '' }, { [''] = 1, [ranges.END] = 0 }, {}
  for i, rule in ipairs(rules) do
    bounds_of[i] = ranges.bounds(rule)
    for _, key in ipairs(bounds_of[i]) do
      if not at[key] then keys[#keys + 1], at[key] = key, 0 end
    end
  end
  table.sort(keys)
  local segments, none, users = {}, {}, {} -- users: a list of rules -> the number of its segments
  for i, key in ipairs(keys) do segments[i], at[key] = { from = key, rules = none }, i end
  at[ranges.END], users[none] = #keys + 1, #keys
  for n, rule in ipairs(rules) do
    local bounds, covered, count, longer = bounds_of[n], {}, {}, {}
    for k = 1, #bounds, 2 do
      for i = at[bounds[k]], at[bounds[k + 1]] - 1 do
        local list = segments[i].rules
        covered[#covered + 1], count[list] = segments[i], (count[list] or 0) + 1
      end
    end
    for _, segment in ipairs(covered) do
      local list = segment.rules
      if not longer[list] then -- a list is copied only if some of its segments do not get the rule
        longer[list] = count[list] == users[list] and list or { unpack(list) }
        users[list] = users[list] - count[list]
        users[longer[list]] = count[list]
        table.insert(longer[list], rule)
      end
      segment.rules = longer[list]
    end
  end
  return segments
end

return ranges
