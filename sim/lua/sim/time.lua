-- Virtual time: it advances only while a spec runs, waits or settles, or waits for the answer to a request.

---@class Sim.Cluster
local cluster = require 'flotilla.sim.cluster'

local STEP = 1           -- seconds after which c:wait() checks its condition again, and c:run() copies new decisions
local QUIET_MIN = 30     -- seconds without a proposal that c:settle() needs at least
local QUIET_MARGIN = 10  -- two plans
local SETTLE_LIMIT = 600 -- seconds

-- The parameters that make a policy hold back a proposal which it will make later: file -> names.
local DELAYS = { ['pd.lua'] = { 'cooldown_ms', 'rest_ms' } }

---@return number seconds  since the cluster started
function cluster:now() return (self.core:now()) end

--- Returns a hash over all events so far, as 16 hex digits. The same seed and the same calls give the same hash.
---@return string
function cluster:hash() return self.core:hash() end

--- Advances time.
---@param seconds number
function cluster:run(seconds)
  local deadline = self:now() + seconds
  while deadline - self:now() > 1e-6 do
    self.core:run(math.min(STEP, deadline - self:now()))
    self:copy_decisions(--[[ limit ]] 8)
    self:_watch_reload()
  end
end

--- Advances time until `condition(c)` returns a true value, and returns that value.
---@param condition fun(c: Sim.Cluster): any
---@param seconds? number  after this time it raises an error that describes the cluster; default: 60
---@param what? string     the condition in words, for this error
function cluster:wait(condition, seconds, what)
  seconds = seconds or cluster.WAIT_SECONDS
  local deadline = self:now() + seconds
  while true do
    local answer = condition(self)
    if answer then return answer end
    if self:now() >= deadline then self:_fail(('%s: not within %g s'):format(what or 'the condition is true', seconds)) end
    self:run(STEP)
  end
end

-- Returns after how many seconds without a proposal the running policies have nothing left to do.
function cluster:_quiet_seconds()
  local quiet = QUIET_MIN
  for _, policy in ipairs(self:_request('policy.list').policies) do
    for _, name in ipairs(DELAYS[policy.file] or {}) do
      quiet = math.max(quiet, (tonumber(policy.params[name]) or 0) / 1000 + QUIET_MARGIN)
    end
  end
  return quiet
end

-- Returns what keeps the cluster from being settled, or nil.
local function unsettled(self, since, quiet)
  local last = self.recorded[#self.recorded]
  if self:now() - math.max(since, last and last.at or 0) <= quiet then return 'no policy proposes anything' end
  if not self:is_healthy() then return 'every region has its replicas' end
  if not self:_rules().in_force then return 'the rules are in force' end
end

--- Advances time until the policies have nothing left to do: from now on `quiet` seconds pass without a proposal,
--- every region has its replicas, and the rules are in force. Raises an error as c:assert_policy_works() does.
---@param quiet? number    default: a little more than the policies' cooldown, and at least 30
---@param seconds? number  after this time it raises an error; default: 600 more than `quiet`
function cluster:settle(quiet, seconds)
  self:assert_policy_works()
  quiet = quiet or self:_quiet_seconds()
  seconds = seconds or SETTLE_LIMIT + quiet
  local began = self:now()
  local missing = unsettled(self, began, quiet)
  while missing do
    if self:now() >= began + seconds then self:_fail(('%s: not within %g s'):format(missing, seconds)) end
    self:run(STEP)
    self:_raise_unseen_failure()
    missing = unsettled(self, began, quiet)
  end
end
