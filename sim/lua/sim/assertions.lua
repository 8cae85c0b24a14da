-- Assertions on a cluster. One that fails raises an error which describes the cluster. Each begins with
-- c:assert_policy_works(), so none holds only because the policy does not run.

---@class Sim.Cluster
local cluster = require 'flotilla.sim.cluster'

--- Fails if a script was refused, or a plan or a quota has failed, unless the spec has looked at that error with c:policy(),
--- c:decisions() or c:quotas(). c:settle() and c:close() check this too.
function cluster:assert_policy_works()
  self:_finish_reload()
  self:copy_decisions()
  self:_watch_quotas()
  self:_raise_unseen_failure()
end

--- Fails unless there are rules, they are in force, and no region violates one. Does not wait: call c:settle() first.
function cluster:assert_rules_hold()
  self:assert_policy_works()
  local answer, broken = self:_request 'policy.rules', {}
  if not answer.in_force then self:_fail('the rules are not in force: ' .. (answer.held or 'call c:settle() first')) end
  if #answer.rules == 0 then self:_fail 'there are no rules: give sim.cluster() the option `rules` or `policies`' end
  for _, rule in ipairs(answer.rules) do
    if rule.problem or not rule.holds then
      local violations = rule.regions == 1 and '1 region violates it' or rule.regions .. ' regions violate it'
      broken[#broken + 1] = ("rule '%s' does not hold: %s"):format(rule.name,
        rule.problem or violations .. (rule.member and ', first in ' .. rule.member or ''))
    elseif rule.members and answer.namespaces < answer.namespaces_now then
      broken[#broken + 1] = ("rule '%s' does not cover the newest namespaces yet: call c:settle() first"):format(rule.name)
    end
  end
  if #broken > 0 then self:_fail(table.concat(broken, '\n')) end
end

--- Advances time, and fails if anything is proposed meanwhile, or if a region rests only because it was paused.
---@param seconds? number  default: 600
function cluster:assert_at_rest(seconds)
  self:assert_policy_works()
  self:_raise_pause()
  local began, known = self:now(), #self.recorded
  local deadline = began + (seconds or 600)
  repeat
    self:run(math.min(1, deadline - self:now()))
    self:_raise_unseen_failure()
    for i = known + 1, #self.recorded do
      local first = self.recorded[i].proposals[1]
      if first then
        self:_fail(('not at rest: after %.0f s, %s of region %d: %s'):format(first.at - began, first.kind, first.region, first.reason))
      end
    end
    known = #self.recorded
  until deadline - self:now() <= 1e-6
end

--- Fails if c:moves(since) is above `limit`. Proposals that the PD leader has not recorded count as moves.
---@param limit integer
---@param since? number
function cluster:assert_moves_at_most(limit, since)
  self:assert_policy_works()
  local moves, unrecorded = self:moves(since), 0
  for _, decision in ipairs(self.recorded) do
    if decision.at >= (since or 0) then unrecorded = unrecorded + (decision.left_out or 0) end
  end
  if moves > limit then self:_fail(('%d moves, but at most %d are expected'):format(moves, limit)) end
  if moves + unrecorded > limit then
    self:_fail(('%d moves, and %d proposals that were not recorded: lower pd.proposals_max'):format(moves, unrecorded))
  end
end
