-- Virtual time, the random numbers of one seed, the tasks that take turns in that time, and the trace of what they do.

local values = require 'backup.values'

---@class backup.Task
---@field thread thread
---@field process backup.Process?
---@field at number  when it goes on; math.huge: it has ended

---@class backup.World
---@field now number                     milliseconds since 1970; all clocks are right
---@field state integer                  of the random numbers
---@field tasks backup.Task[]
---@field task backup.Task                  the one that is running
---@field trace string[]
---@field shows_steps boolean?           the trace also has each request and each write
---@field counts table<string, integer>  how often things have happened
---@field visits table<string, integer>  of is_rare()
---@field digests table<string, string>
---@field hostility number               how often a step meets a fault; 0: a calm
---@field processes backup.Process[]      by their ids
---@field require_of_probes function?    the processes of the checks share their modules
---@field all_awake_ms number            no process is suspended, or hangs, beyond this time
---@field stress string?                a kind of fault that each storm has, or another rare event that mistakes.lua names
---@field limits table<string, number>   they replace the program's constants of these names
---@field editions table<string, table>  of the users and the policy, by the values that were written under them (protection.lua)
---@field has_rolled_back boolean?
local world = {}

local RUN_MS_MAX = 3 * 3600000

---@param seed integer
---@return backup.World
function world.new(seed)
  local self = setmetatable({
    state = seed % 2147483646 + 1, tasks = {}, trace = {}, counts = {}, visits = {}, digests = {}, hostility = 0,
    processes = {}, limits = {}, editions = {}, all_awake_ms = 0,
  }, { __index = world })
  for _ = 1, 10 do self:draw(0, 1) end
  self.now = values.DAY_MS + self:draw(0, 1800000) -- the repository has a folder for each half hour
  return self
end

-- ---- Chance ----

---@param least integer
---@param most integer
---@return integer
function world:draw(least, most)
  self.state = self.state * 48271 % 2147483647
  return least + math.floor(self.state / 2147483647 * (most - least + 1))
end

---@param probability number
---@return boolean
function world:chance(probability) return self:draw(0, 999999) < probability * 1e6 end

---@generic T
---@param list T[]
---@return T
function world:pick(list) return list[self:draw(1, #list)] end

--- Returns a time of which short and long ones are equally likely.
---@param least_ms number
---@param most_ms number
---@return integer
function world:span(least_ms, most_ms) return math.floor(least_ms * (most_ms / least_ms) ^ (self:draw(0, 1000) / 1000)) end

--- Like chance(), but the more often a place is visited, the less likely. So the one step of a promotion meets about as many faults
--- as the thousand polls before it.
---@param place string
---@param weight number  the probability at the first visit
---@return boolean
function world:is_rare(place, weight)
  self.visits[place] = (self.visits[place] or 0) + 1
  return self:chance(weight / self.visits[place] ^ 0.75)
end

---@return string  32 bytes
function world:random_key() return (('.'):rep(32):gsub('.', function() return string.char(self:draw(0, 255)) end)) end

--- Returns 32 random bytes, and the same again for the same text.
---@param text string
---@return string
function world:digest(text)
  self.digests[text] = self.digests[text] or self:random_key()
  return self.digests[text]
end

-- ---- The trace ----

---@param who string
---@param format string
function world:log(who, format, ...)
  self.trace[#self.trace + 1] = ('%s  %-14s %s'):format(values.print_time(self.now):sub(12, 23), who, format:format(...))
end

---@param what string
function world:count(what) self.counts[what] = (self.counts[what] or 0) + 1 end

--- Ends the run unless a promise is kept. No pcall of the program can catch that.
---@param is_kept any
---@param format string
function world.check(_, is_kept, format, ...)
  if not is_kept then coroutine.yield(format:format(...)) end
end

-- ---- Tasks ----

---@param f function
---@return backup.Task
function world:spawn(f, ...)
  local arguments = { ... }
  local task = { at = self.now, thread = coroutine.create(function() f(unpack(arguments)) end) }
  table.insert(self.tasks, task)
  return task
end

--- Another task may end the sleep early, by setting the field `at`.
---@param ms number
function world:sleep(ms)
  self.task.at = self.now + math.ceil(ms)
  coroutine.yield()
end

--- Sleeps until a condition holds, and returns false if it has not held in time.
---@param limit_ms number
---@param condition fun(): any
---@return boolean
function world:wait(limit_ms, condition)
  local until_ms = self.now + limit_ms
  while not condition() do
    if self.now >= until_ms then return false end
    self:sleep(500)
  end
  return true
end

--- Runs all tasks until `main` returns.
---@param main function
---@return string? failure
function world:run(main)
  local first = self:spawn(main, self)
  while first.at < math.huge do
    local task = first
    for i = #self.tasks, 2, -1 do
      if self.tasks[i].at == math.huge then table.remove(self.tasks, i) elseif self.tasks[i].at <= task.at then task = self.tasks[i] end
    end
    if task.at > values.DAY_MS + RUN_MS_MAX then return 'the run does not end' end
    self.task, self.now, task.at = task, task.at, math.huge
    local ok, failure = coroutine.resume(task.thread)
    if failure then return ok and failure or debug.traceback(task.thread, tostring(failure)) end
  end
end

return world
