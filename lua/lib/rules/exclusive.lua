-- flotilla: lib/rules/exclusive.lua
-- `exclusive = true` reserves the stores that a rule allows. In the table of hard rules that is one more row, which
-- forbids these stores to all other keys:
--
--                                        store 1  2  3  4
--   vip                    [ vip/ )      voter x  x  .  .
--   vip (exclusive)   .....)      [.....  voter .  .  x  x
local hooks = require 'lib.rules.hooks'
local ranges = require 'lib.rules.ranges'

local exclusive = {}

--- Returns the row for the keys outside of a rule's scope.
---@param row kv.TableRule  one of the rule's own
---@param covered kv.Range[]  its scope
---@return kv.TableRule
function exclusive.row(row, covered)
  local bounds, answers = ranges.minus({ '', ranges.END }, ranges.join(covered)), {}
  local voter, learner = assert(row.voter), assert(row.learner)
  local function reserves(answer) return answer == 0 or row.reasons[answer] == hooks.NOT_RATED end -- it may turn out to be allowed
  for i = 1, #voter do answers[i] = (reserves(voter:byte(i)) or reserves(learner:byte(i))) and '\1' or '\0' end
  local outside, reserved = bounds[1] and ranges.of_bounds(bounds) or {}, table.concat(answers)
  return { name = row.name .. ' (exclusive)', scope = 'all other keys', from = outside.from, to = outside.to, gaps = outside.gaps,
    voter = reserved, learner = reserved, reasons = { ' (it is reserved)' } }
end

--- Reports the rules that reserve a store which an earlier one has reserved.
---@param rows kv.TableRule[]  of exclusive.row()
---@param stores kv.TableStore[]
---@param checked table<kv.TableRule, kv.CheckedRule>
---@param report fun(row: kv.TableRule, field: string, why: string)
function exclusive.find_rivals(rows, stores, checked, report)
  local owners = {}
  for _, row in ipairs(rows) do
    for column in row.voter:gmatch '()%Z' do
      local owner = owners[column]
      owners[column] = owner or checked[row]
      if owner then
        report(row, 'exclusive', ('store %s is also reserved for rule %s (%s), so neither gets it: let may_hold of only one allow it')
          :format(tostring(stores[column].id), owner.name, owner.where 'exclusive'))
      end
    end
  end
end

return exclusive
