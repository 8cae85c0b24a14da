-- flotilla: lib/cause.lua

--- Returns the first clause of a reason without its numbers, which stands for one decision of a pass.
---@param reason string
---@return string
local function decision_of(reason) return (reason:match '^[^;]*':gsub('%d[%d.]*', '#')) end

--- A policy that does not use today's lib/round.lua may give no file. Then only the reason can name a rule.
---@param reason string
---@return string cause
---@return boolean is_rule
local function guess(reason)
  local clause = reason:match '^[^;]*'
  local rules = clause:match '^(rules .-) prefer ' or clause:gsub('%f[%w]a rule ', ''):match '%f[%w]rule [^%s,:()]+'
  return rules or decision_of(reason), rules ~= nil
end

--- Returns what is behind a proposal, so that proposals can be counted by it: 'rule eu', 'rules a, b', or a decision of a pass.
---@param reason string
---@param file? string  of the proposal
---@return string cause
---@return boolean is_rule
return function(reason, file)
  if not file or file == '' then return guess(reason) end
  if not file:find '^rules/' then return decision_of(reason), false end
  local names, count = file:gsub('rules/(.-)%.lua', '%1')
  return (count > 1 and 'rules ' or 'rule ') .. names, true
end
