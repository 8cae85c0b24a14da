-- flotilla: lib/cause.lua

--- Returns what is behind a proposal, so that proposals can be counted by it: the rules that its reason names, such as
--- 'rule eu'. For any other reason it is the first clause without its numbers, which stands for one decision of a pass.
---@param reason string
---@return string cause
---@return boolean is_rule
return function(reason)
  local clause = reason:match '^[^;]*'
  local rules = clause:match '^(rules .-) prefer ' or clause:gsub('%f[%w]a rule ', ''):match '%f[%w]rule [^%s,:()]+'
  return rules or clause:gsub('%d[%d.]*', '#'), rules ~= nil
end
