-- flotilla: lib/rules/counts.lua
-- How many voters the values of a label must and may have: `min_per`, `max_per`, and `isolate`, which is a maximum of 1.
--
--   min_per = { zone = { a = 2, b = 1 } }       stores   1  2  3  4
--                                               zone     a  a  b  c
--   in the table: minimums = 2 1                groups   1  1  2  0
--
-- A maximum forbids stores. A minimum keeps a working voter in its group, and ranks the stores for a new one. So no
-- repair waits for a minimum: if its group has no store left, the voter goes elsewhere, and returns when there is one.
local machines = require 'lib.machines'

local counts = {}

-- ---- Making the table ---------------------------------------------------------------------------------------------

--- Returns the most voters that a rule, or its row, allows for each value of some labels.
---@param rule kv.Rule|kv.TableRule
---@return table<string, integer>
function counts.limits(rule)
  local limits = {}
  for label, most in pairs(rule.max_per or {}) do limits[label] = most end
  if rule.isolate then limits[rule.isolate] = 1 end
  return limits
end

--- Returns the items of a `min_per` as texts like "zone=a", in ascending order, their minimums, and the sum of these.
---@param min_per table<string, table<string, integer>>
---@return string[] names
---@return integer[] minimums
---@return integer sum
function counts.minimums(min_per)
  local label = assert(next(min_per))
  local of_value = min_per[label]
  local names, minimums, sum = {}, {}, 0
  for value in pairs(of_value) do names[#names + 1] = label .. '=' .. value end
  table.sort(names)
  for i, name in ipairs(names) do
    minimums[i] = of_value[name:sub(#label + 2)]
    sum = sum + minimums[i]
  end
  return names, minimums, sum
end

--- Sets the fields of a row for a `min_per`.
---@param row kv.TableRule
---@param min_per table<string, table<string, integer>>
---@param stores kv.TableStore[]
function counts.add_minimums(row, min_per, stores)
  local label, names, minimums = next(min_per), counts.minimums(min_per)
  local group_of, groups = {}, {}
  for group, name in ipairs(names) do group_of[name:sub(#label + 2)] = group end
  for i, store in ipairs(stores) do groups[i] = string.char(group_of[store.shown.labels[label] or ''] or 0) end
  row.min_per, row.minimums, row.groups = names, string.char(unpack(minimums)), table.concat(groups)
end

---@param row kv.TableRule  with minimums
---@return integer
function counts.sum(row)
  local sum = 0
  for group = 1, #row.minimums do sum = sum + row.minimums:byte(group) end
  return sum
end

--- Returns how many voters fit on these stores, and the limit that allows the fewest; nil if none lowers their number.
---@param saved kv.RuleTable
---@param rules kv.TableRule[]
---@param columns integer[]
---@return integer places
---@return string? limit  in words
function counts.places(saved, rules, columns)
  local apart = machines.one_of_each(saved.machines, columns)
  local least, limit = #apart, #apart < #columns and 'on different machines' or nil
  for _, rule in ipairs(rules) do
    for label, most in pairs((rule.isolate or rule.max_per) and counts.limits(rule) or {}) do
      local seen, places = {}, 0
      for _, column in ipairs(apart) do
        local value = saved.values[label][column]
        seen[value] = (seen[value] or 0) + 1
        places = places + (seen[value] <= most and 1 or 0)
      end
      if places < least or places == least and not limit and label == rule.isolate then
        least, limit = places, most == 1 and ('with different values of "%s"'):format(label)
          or ('with at most %d for each value of "%s"'):format(most, label)
      end
    end
  end
  return least, limit
end

--- Returns why the minimums of a row cannot hold on these stores; nil if they can.
---@param saved kv.RuleTable
---@param rules kv.TableRule[]  of the segment
---@param row kv.TableRule
---@param columns integer[]     the usable stores that may have voters
---@return string?
function counts.why_short(saved, rules, row, columns)
  for group, name in ipairs(row.min_per) do
    local own, wanted = {}, row.minimums:byte(group)
    for _, column in ipairs(columns) do own[#own + 1] = row.groups:byte(column) == group and column or nil end
    local places, limit = counts.places(saved, rules, own)
    if places < wanted then
      return ('min_per asks for %d in %s, but only %d usable stores %sare allowed there'):format(wanted, name, places,
        limit and limit .. ' ' or '')
    end
  end
end

-- ---- For the passes -----------------------------------------------------------------------------------------------

--- Returns why a rule's `max_per` allows no voter on a store beside the voters `others`; nil if it allows one.
---@param hard kv.HardRules
---@param rule kv.TableRule
---@param id kv.U64
---@param others { id: kv.U64 }[]
---@return string?
function counts.why_too_many(hard, rule, id, others)
  for label, most in pairs(rule.max_per) do
    local value, same = hard:label(label, id), 0
    for _, other in ipairs(others) do
      if value and other.id ~= id and hard:label(label, other.id) == value then same = same + 1 end
    end
    if same >= most then return ('forbidden by rule %s (max_per allows %d in its %s)'):format(rule.name, most, label) end
  end
end

--- Returns a function that judges a store as the place for the voter on `leaving`, or for a further one. It says which
--- minimum needs a voter there, and why the store is forbidden, if it is. Returns nil for a region without minimums.
---@param stores kv.Stores
---@param region kv.Region
---@param leaving? kv.U64
---@return (fun(store: kv.Standing): string|false, string?)?
function counts.judge(stores, region, leaving)
  local terms = stores.rules:at(region).terms
  local row = terms.minimum
  if not row or region.straddles or counts.sum(row) > region.replicas then return nil end
  local columns, voters, held = stores.rules.hard.columns, {}, 0
  local function group_of(store)
    return store and not store.lost and columns[store.id] and not terms.voter[store.id] and row.groups:byte(columns[store.id]) or 0
  end
  local function is_short(group) return group > 0 and (voters[group] or 0) < row.minimums:byte(group) end
  for _, peer in ipairs(region.peers) do
    local store = stores.by_id[peer.store]
    local group = peer.learner and 0 or group_of(store)
    if peer.store ~= leaving then
      voters[group] = (voters[group] or 0) + 1
    elseif group > 0 and peer.alive and store.serves then
      held = group
    end
  end
  local why = is_short(held) and ('forbidden by rule %s (min_per keeps this voter in %s)'):format(row.name, row.min_per[held]) or nil
  return function(store)
    local group = group_of(store)
    return is_short(group) and row.min_per[group], group ~= held and why or nil
  end
end

return counts
