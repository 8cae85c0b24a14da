-- flotilla: lib/guards/report.lua
--
-- Puts the verdicts of the guards into words, for previews and `flotilla policy guards`.

local report = {}

---@param given kv.GuardReport
---@return string[] harms  also those that are over
---@return string[] failures
---@return table<string, true> mild  the names of the guards whose harms --strict accepts
function report.warnings(given)
  local mild = {}
  local harms, failures = {}, { given.error and 'the guards give no verdict: ' .. given.error:match '^[^\n]*' }
  for _, guard in ipairs(given.guards or {}) do
    if guard.found then harms[#harms + 1] = ('guard %s: %s'):format(guard.name, guard.harm or guard.found) end
    local other = guard.unmet or guard.only_warns and guard.suspects -- a preview comes to rest before that has lasted
    if other and not guard.found then harms[#harms + 1] = ('guard %s: %s'):format(guard.name, other) end
    mild[guard.name] = guard.only_warns
    if guard.error then failures[#failures + 1] = ('guard %s gives no verdict: %s'):format(guard.name, guard.error) end
  end
  return harms, failures, mild
end

--- Returns true if --strict refuses a policy with these harms. A rule may ask for all leaders in one place, as for a primary
--- site, and their requests go with them. So such a pile counts only if the proposals of a pass have made it.
---@param harms string[]  of a preview
---@param mild? table<string, true>  as report.warnings() returns it
---@return boolean
function report.refuses(harms, mild)
  for _, harm in ipairs(harms) do
    local guard = harm:gsub('^in the replay, ', ''):match '^guard (.-):'
    local is_asked_for = (guard == 'leaders' or guard == 'traffic') and not harm:find ', because of proposals '
    if not is_asked_for and not (mild or {})[guard] then return true end
  end
  return false
end

---@param guard kv.GuardRow
---@return string
local function status_of(guard)
  if guard.error then return 'no verdict: ' .. guard.error end
  if guard.harm or guard.unmet then return guard.harm or guard.unmet --[[@as string]] end
  if guard.suspects then return 'waits whether this lasts: ' .. guard.suspects end
  if guard.intended then return 'intended: ' .. guard.intended end
  return guard.found and 'no harm now; earlier: ' .. guard.found or 'watches for ' .. guard.doc
end

---@param given kv.GuardReport
---@return string?
local function trial_status(given)
  if given.trial_left_ms == 0 then return 'goes on while a guard suspects harm, or splits are held back, or a failure may hide harm' end
  local baseline = given.baseline and ('; if it fails, revision %d is restored'):format(given.baseline) or ''
  if given.trial_left_ms then return ('%d min left%s'):format(math.ceil(given.trial_left_ms / 60000), baseline) end
  if given.has_passed == false then return 'ended after its overtime, neither passed nor rolled back' end
  return given.has_passed and 'passed' or nil
end

---@param answer table  the result of the request policy.rules
---@return { name: string, ok: boolean, status: string, left_ms: number? }[]
function report.rows(answer)
  local given, rows = answer.guards or {}, {}
  if answer.rolled_back then
    rows[1] = { name = '(rollback)', ok = false, status = answer.rolled_back }
  elseif trial_status(given) then
    rows[1] = { name = '(trial)', ok = given.has_passed ~= false, status = trial_status(given), left_ms = given.trial_left_ms }
  end
  for _, guard in ipairs(given.guards or {}) do
    rows[#rows + 1] = { name = guard.name, ok = not (guard.harm or guard.unmet or guard.error), status = status_of(guard) }
  end
  if not (given.guards or {})[1] then
    local why = given.error or 'a new PD leader needs up to 30 s for it. If this stays, its scripts have no guards'
    rows[#rows + 1] = { name = '(all)', ok = false, status = 'no verdict: ' .. why }
  end
  return rows
end

return report
