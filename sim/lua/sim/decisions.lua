-- What the policies have proposed, and their failures: refused scripts, and plans that have raised an error.

---@class Sim.Cluster
local cluster = require 'flotilla.sim.cluster'

---@class Sim.Proposal
---@field at number
---@field by string         'policies', 'built-in', 'spec' for c:admin(), and so on
---@field kind string
---@field region integer
---@field from integer?
---@field to integer?
---@field reason string
---@field accepted boolean
---@field verdict string    'accepted', or why it was refused
---@field outcome string

---@class Sim.Decision
---@field at number
---@field by string
---@field ok boolean        false: the plan has failed
---@field error string
---@field notes string
---@field proposals Sim.Proposal[]
---@field left_out integer? further proposals, which the PD leader has carried out but not recorded

local KEPT = 64 -- decisions that a PD leader keeps at least
local NOT_RECORDED = 0
local PATIENCE_SECONDS = 15 -- within which a spec that expects a failure is likely to look at it

-- ---- Failures -------------------------------------------------------------------------------------------------

function cluster:_record_failure(what, error_text)
  if not error_text or self.seen[error_text] ~= nil then return end
  self.seen[error_text] = false
  self.failures[#self.failures + 1] = { what = what, error = error_text, report_at = self:now() + PATIENCE_SECONDS }
end

function cluster:_mark_seen(error_text)
  if error_text then self.seen[error_text] = true end
end

-- Prints the first failure that the spec has not looked at, once. It is no error yet, because the spec may look later;
-- but until then it may run for minutes, or wait in vain.
function cluster:_report_unseen_failure()
  for _, failure in ipairs(self.has_reported and {} or self.failures) do
    if not self.seen[failure.error] and self:now() >= failure.report_at then
      self.has_reported = true
      return io.stderr:write(('flotilla.sim: the spec goes on, but %s: %s\n'):format(failure.what, failure.error:match '^[^\n]*'))
    end
  end
end

-- Raises the first failure that the spec has not looked at. Each is raised only once.
function cluster:_raise_unseen_failure()
  for _, failure in ipairs(self.failures) do
    if not self.seen[failure.error] then
      self:_mark_seen(failure.error)
      self:_fail(failure.what .. ': ' .. failure.error)
    end
  end
end

-- ---- Decisions ------------------------------------------------------------------------------------------------

--- Copies new decisions from the PD leader. c:run() does that at least every second, because the PD leader keeps only its newest
--- decisions, and folds repeats.
---@param limit? integer  requests only so many, unless older ones may be new too
function cluster:copy_decisions(limit)
  self:_copy_printed()
  -- the outcomes of older decisions change, so all are copied again before the PD leader forgets them
  if not limit or self.fresh >= KEPT / 4 then limit, self.fresh = KEPT, 0 end
  local node = self.core:pd_leader()
  local list = node and self.core:call(node, 'policy.decisions', { limit = limit }) or {}
  if limit < KEPT and #list == limit and not self.by_id[list[limit].id] then return self:copy_decisions() end
  for i = #list, 1, -1 do -- the list has the newest first
    local decision = list[i]
    decision.at = decision.at_ms / 1000 - self.began
    for _, proposal in ipairs(decision.proposals) do proposal.at, proposal.by = decision.at, decision.by end
    if not self.by_id[decision.id] then
      self.by_id[decision.id] = (#decision.proposals > 0 or not decision.ok) and #self.recorded + 1 or NOT_RECORDED
      self.fresh = self.fresh + 1
    end
    if self.by_id[decision.id] ~= NOT_RECORDED then self.recorded[self.by_id[decision.id]] = decision end
    if not decision.ok then self:_record_failure(('a plan has failed at %.0f s'):format(decision.at), decision.error) end
  end
end

--- Returns the decisions that have proposals or an error, oldest first. The spec has then looked at their errors.
---@return Sim.Decision[]
function cluster:decisions()
  self:copy_decisions()
  for _, decision in ipairs(self.recorded) do self:_mark_seen(decision.error) end
  return self.recorded
end

--- Returns the proposals of all decisions, oldest first.
---@param like? table  only those that have these values: { kind = 'move', to = 4 }
---@return Sim.Proposal[]
function cluster:proposals(like)
  self:copy_decisions()
  local some = {}
  for _, decision in ipairs(self.recorded) do
    for _, proposal in ipairs(decision.proposals) do
      local matches = true
      for name, value in pairs(like or {}) do matches = matches and proposal[name] == value end
      if matches then some[#some + 1] = proposal end
    end
  end
  return some
end

--- Returns how many replicas were moved, added or removed: the number of accepted proposals of the kind `move`.
---@param since? number  only those after this time, as c:now() gives it
---@return integer
function cluster:moves(since)
  local count, begun = 0, {}
  for _, move in ipairs(self:proposals { kind = 'move', accepted = true }) do
    -- a new PD leader records a move again if its decision was not saved
    local what = ('%d %s %s'):format(move.region, move.from, move.to)
    local is_continued = move.by == 'former PD leader' and begun[what] and math.abs(move.at - begun[what]) < 1
    if move.at >= (since or 0) and not is_continued then count = count + 1 end
    begun[what] = move.at
  end
  return count
end
