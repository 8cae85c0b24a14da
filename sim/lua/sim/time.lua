-- Virtual time: it advances only while a spec runs, waits or settles, or waits for the answer to a request.

---@class Sim.Cluster
local cluster = require 'flotilla.sim.cluster'

local replay = require 'flotilla.sim.shipped' 'lib.replay'

local STEP = 1             -- seconds after which c:wait() checks its condition again, and c:run() copies new decisions
cluster.settle_limit = 600 -- seconds

---@return number seconds  since the cluster started
function cluster:now() return (self.core:now()) end

--- Returns a hash over all events so far, as 16 hex digits. The same seed and the same calls give the same hash.
---@return string
function cluster:hash() return self.core:hash() end

--- Advances time.
---@param seconds number
function cluster:run(seconds)
  if not tonumber(seconds) then error(('c:run() takes a number of seconds, not "%s"'):format(tostring(seconds)), 0) end
  if self.scheduler and self.scheduler.current then return self.scheduler:wait(seconds) end -- a caller pauses
  local deadline = self:now() + seconds
  while deadline - self:now() > 1e-6 do
    local step = math.min(STEP, deadline - self:now())
    if self.scheduler then self.scheduler:wait(step) else self.core:run(step) end
    self:copy_decisions(--[[ limit ]] 8)
    self:_watch_reload()
    self:_report_unseen_failure()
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
    self:run(self.wait_step or STEP)
  end
end

--- Writes what `flotilla policy capture` would write for this cluster.
---@param path string
function cluster:capture(path)
  local text = replay.capture(function(...) return self:_request(...) end, function(ms) self:run(ms / 1000) end)
  local file = assert(io.open(path, 'wb'))
  assert(file:write(text))
  assert(file:close())
end

function cluster.replay(_) error('c:replay() needs sim.cluster { capture = FILE, replay = true }', 0) end

-- Returns what keeps the cluster from being settled, or nil.
local function unsettled(self, since, quiet)
  local last = self.recorded[#self.recorded]
  if self:now() - math.max(since, last and last.at or 0) <= quiet then return 'no policy proposes anything' end
  if not self:is_healthy() then return 'every region has its replicas' end
  if not self:_request('policy.rules').in_force then return 'the rules are in force' end
end

--- Advances time until the policies have nothing left to do: from now on `quiet` seconds pass without a proposal,
--- every region has its replicas, and the rules are in force. Raises an error as c:assert_policy_works() does,
--- and if a region is quiet only because the placement driver has paused it.
---@param quiet? number    default: a little more than the policies' own delays, and at least 30
---@param seconds? number  it raises an error unless the quiet begins within this time; default: 600
function cluster:settle(quiet, seconds)
  self:assert_policy_works()
  quiet = quiet or replay.delays(self:_request('policy.list').policies) / 1000
  seconds = (seconds or self.settle_limit) + quiet
  local began = self:now()
  local missing = unsettled(self, began, quiet)
  while missing do
    if self:now() >= began + seconds then self:_fail(('%s: not within %g s'):format(missing, seconds)) end
    self:run(STEP)
    self:_raise_unseen_failure()
    missing = unsettled(self, began, quiet)
  end
  self:_raise_pause()
end
