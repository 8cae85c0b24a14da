-- After a change of the policy, new rows must reach no store that a hard rule forbids. Empty regions move within seconds,
-- so the command waits for them. Regions with rows may take hours, and stay writable meanwhile.

local cli = require 'cli'

local wait = {}

local POLL_MS, POLLS_MAX = 250, 480 -- without progress
local FIRST_POLLS = 20 -- for rules that are not in force; the command has warned of these
local FAILED = 'revision %d is saved, but new rows would still reach a forbidden store: %s. Correct that before you write them, '
  .. 'or undo the change with `flotilla policy rollback`'

--- Returns the names of the rules that have an empty region whose replica cannot leave a forbidden store.
---@return table<string, true>
function wait.find_stuck()
  local names = {}
  for _, rule in ipairs(cli.ask 'policy.rules' or {}) do names[rule.name] = rule.obstacle and true or names[rule.name] end
  return names
end

--- Returns the number of empty regions that have yet to move, and the name of one of their rules.
---@param rules table[]  the rows of the verb policy.rules
---@param number integer
---@param known table<string, true>
---@return integer
---@return string?
local function count_empty(rules, number, known)
  local count, name = 0, nil
  for _, rule in ipairs(rules) do
    local empty = rule.misplaced and not known[rule.name] and rule.misplaced - rule.misplaced_with_rows or 0
    if empty > 0 and rule.obstacle then cli.fail(cli.NO, FAILED, number, rule.obstacle) end
    if empty > 0 then count, name = count + empty, name or rule.name end
  end
  return count, name
end

--- Waits until the empty regions of all scopes have left forbidden stores, and names the scopes whose rows have not.
--- Ends the command if an empty one cannot move.
---@param number integer  of the revision
---@param known table<string, true>  find_stuck() before the change, which is not to blame for these
function wait.for_empty_scopes(number, known)
  local fewest, polls = math.huge, 0
  local rules ---@type table[]?
  while true do
    rules = cli.ask 'policy.rules' -- not in force while another store becomes the PD leader
    if not rules and cli.lacks 'policy.rules' then
      return cli.warn 'this policy has no working verb policy.rules, so it is unknown whether its hard rules hold yet'
    end
    local count, name = count_empty(rules or {}, number, known)
    local is_unknown = not rules or rules[1] and rules[#rules].name == '(other rules)'
    if count == 0 and (not is_unknown or rules and fewest == math.huge and polls >= FIRST_POLLS) then break end
    if count > 0 and count < fewest then fewest, polls = count, 0 end
    local what = name and ('the empty regions of rule %s to move (%d left)'):format(name, count) or 'the PD leader'
    local pause = name and cli.ask 'policy.paused' or {}
    if pause.repairs_paused then cli.fail(cli.NO, FAILED, number, 'nothing moves until you run `flotilla policy resume`') end
    if polls == POLLS_MAX then cli.fail(cli.NO, FAILED, number, 'waited in vain for ' .. what) end
    cli.sleep(POLL_MS, 'waiting for ' .. what)
    polls = polls + 1
  end
  for _, rule in ipairs(rules or {}) do
    if rule.obstacle then cli.warn('%s', rule.obstacle) end
    if (rule.misplaced_with_rows or 0) > 0 then
      cli.warn('rule %s (%s): rows have yet to leave forbidden stores (regions: %d%s). They stay writable, and new rows reach '
        .. 'these stores too until `flotilla policy rules` says "holds"', rule.name, rule.scope, rule.misplaced_with_rows,
        rule.members and rule.rows_in and ', the first in ' .. rule.rows_in or '')
    end
  end
end

return wait
