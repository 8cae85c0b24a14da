-- flotilla: lib/rules/areas.lua
--
-- `learners = { area = 2 }`: two learners for each value of a label. That is `learners = 'all'` with a limit, and the
-- table has it so:
--
--   { learners = 'all', learner_label = 'area', learners_each = 2 }
--
-- With `learners = { area = { us = 2, au = 1 } }`, `learners_each` is the inner table, and other areas get none.
--
-- The PD leader counts the learners that a region should have, and refuses one too many in an area. So the passes only
-- add learners until the count is right, and need to know nothing but which areas are full.
local machines = require 'lib.machines'

local areas = { version = 6 } -- as in lib/rules/hard.lua

--- Returns the label of a rule's `learners`, and the count for each of its values; nil if it names no label.
---@param given kv.Rule
---@return string? label
---@return integer|table<string, integer>|nil count
function areas.of(given)
  local learners = given.learners
  if type(learners) == 'table' then return next(learners) end
end

---@param row kv.TableRule  with `learner_label`
---@param area? string
---@return integer
local function wanted_in(row, area)
  local each = row.learners_each
  if type(each) == 'table' then return each[area] or 0 end
  return assert(each)
end

--- Returns how many learners fit into the areas, and why one of them cannot have its count, if there is such an area.
---@param saved kv.RuleTable
---@param row kv.TableRule  with `learner_label`
---@param stores kv.TableStore[]
---@param forbidden table<integer, true>  the columns of the stores that may have no learner
---@return integer learners
---@return string? why
function areas.count(saved, row, stores, forbidden)
  local names, usable, sum, why = {}, {}, 0, nil
  local each = row.learners_each
  for area in pairs(type(each) == 'table' and each or {}) do names[#names + 1], usable[area] = area, {} end -- it may have no store
  for column, area in ipairs(saved.values[row.learner_label]) do
    if not forbidden[column] then
      if not usable[area] then names[#names + 1], usable[area] = area, {} end
      if stores[column].usable then table.insert(usable[area], column) end
    end
  end
  for _, area in ipairs(names) do
    local places, wanted = #machines.one_of_each(saved.machines, usable[area]), wanted_in(row, area)
    sum = sum + math.min(places, wanted)
    if places < wanted and not why then
      why = ('learners asks for %d in %s=%s, but only %d usable stores %sare allowed there'):format(wanted,
        row.learner_label, area, places, saved.machines and 'on different machines ' or '')
    end
  end
  return sum, why
end

--- Returns why a store may have no learner beside those on the stores `others`; nil if it may.
---@param rules kv.Rules
---@param terms kv.Terms
---@param id kv.U64
---@param others { id: kv.U64 }[]
---@return string?
function areas.why_full(rules, terms, id, others)
  local row, hard = terms.areas, rules.hard
  if not row or not hard then return nil end
  local area, same = hard:label(row.learner_label, id), 0
  for _, other in ipairs(others) do
    if area and other.id ~= id and hard:label(row.learner_label, other.id) == area then same = same + 1 end
  end
  local wanted = wanted_in(row, area)
  if same < wanted then return nil end
  return ('forbidden by rule %s (its %s %s learners)'):format(row.name, row.learner_label, wanted > 0 and 'has its' or 'gets no')
end

return areas
