-- Concurrent callers in virtual time. Each is a coroutine, which goes on when what it waits for has happened. They run
-- in the order of their creation, so a seed decides everything.

---@class Sim.Caller
---@field thread thread
---@field condition? fun(): any  that it waits for
---@field deadline? number

---@class Sim.Scheduler
---@field now fun(): number
---@field advance fun(seconds: number)  returns early if a call has ended
---@field callers Sim.Caller[]
---@field current Sim.Caller?           nil: the spec itself runs
local scheduler = {}
scheduler.__index = scheduler

local INSTANT = 1e-6 -- seconds

---@param now fun(): number
---@param advance fun(seconds: number)
---@return Sim.Scheduler
function scheduler.new(now, advance) return setmetatable({ now = now, advance = advance, callers = {} }, scheduler) end

local function is_over(self, wait) return wait.condition and wait.condition() or wait.deadline - self.now() <= INSTANT end

-- Lets a caller run until it waits again. Its error is raised in the spec.
local function resume(self, caller)
  local outer = self.current
  self.current = caller
  local ok, why = coroutine.resume(caller.thread)
  self.current = outer
  if coroutine.status(caller.thread) == 'dead' then caller.condition, caller.deadline = nil, math.huge end
  if not ok then error(why, 0) end
end

-- Resumes callers until all of them wait. Returns the earliest of their deadlines.
local function resume_all(self)
  local earliest, has_resumed
  repeat
    earliest, has_resumed = math.huge, false
    for _, caller in ipairs(self.callers) do
      if is_over(self, caller) then
        has_resumed = true
        resume(self, caller)
      end
      earliest = math.min(earliest, caller.deadline)
    end
  until not has_resumed
  return earliest
end

--- Starts a caller, which runs at once.
---@param body fun()
function scheduler:spawn(body)
  local alive = {}
  for _, caller in ipairs(self.callers) do alive[#alive + 1] = coroutine.status(caller.thread) ~= 'dead' and caller or nil end
  alive[#alive + 1] = { thread = coroutine.create(body) }
  self.callers = alive
  resume(self, alive[#alive])
end

--- Waits until `condition` holds, or for `seconds`. If the spec itself waits, time advances.
---@param seconds number
---@param condition? fun(): any
function scheduler:wait(seconds, condition)
  local wait = self.current or {}
  wait.condition, wait.deadline = condition, self.now() + seconds
  if self.current then return coroutine.yield() end
  local earliest = resume_all(self)
  while not is_over(self, wait) do
    self.advance(math.min(earliest, wait.deadline) - self.now())
    earliest = resume_all(self)
  end
end

return scheduler
