-- The users of an app in a simulated cluster. Each actor is a coroutine, so it reads like a program that blocks.
-- It works until the faults have ended, makes its final checks, and leaves no timer behind. An error fails the run.

local msgpack = require 'client.lua.flotilla.msgpack' ---@diagnostic disable-line: different-requires

local SUBJECTS = { 'pauses', 'tables', 'jobs', 'modules' } -- each has a module here, and a procedure of its name
local PROCEDURES = { 'job_key', unpack(SUBJECTS) }
-- The app is not pushed yet, a built-in procedure refuses, or the time is over between two attempts.
local WITHOUT_RESULT = { NOT_FOUND = true, CALL_REFUSED = true, CALL_ELSEWHERE = true, CALL_WAITS = true, RESULT_LOST = true }

---@class sim.AppsHost  sim/cluster/loads/side_apps.c, and side_lua.h
---@field call fun(slot: integer, procedure: string, arguments: string)
---@field command fun(slot: integer, name: string, arguments: table)
---@field now fun(): number            the true time in ms
---@field paused_nodes fun(): integer  that run, and know of a pause
---@field [string] any

---@class sim.Actor
---@field host sim.AppsHost
---@field subject string
---@field slot integer
---@field thread thread
---@field wakes_at number?  nil: it waits for an answer, or has ended
---@field goal string?      what it waits for
---@field last string?      its last request, with the answer
---@field is_calm boolean?  the faults have ended
local actor = { NAMESPACE = 'apps' }

---@param ms number
function actor:sleep(ms)
  self.wakes_at = self.host.now() + ms
  coroutine.yield()
end

--- Pauses for about so many units of time, which are shorter in a short run.
---@param units number
function actor:rest(units) self:sleep(2 * math.random() * units * ((self.host.is_short or self.is_calm) and 100 or 1500)) end

--- Repeats `try` until it has a result, and returns that.
---@generic T
---@param goal string
---@param try fun(): T?
---@return T
function actor:await(goal, try)
  self.goal = goal
  while true do
    local result = try()
    if result then return result end
    self:sleep(200)
  end
end

--- Runs an administrator's command on the namespace.
---@param name string
---@param arguments table
---@return table? result
function actor:command(name, arguments)
  arguments.namespace = self.NAMESPACE
  self.host.command(self.slot, name, arguments)
  local code, result = coroutine.yield()
  self.last = ('%s -> %s'):format(name, code)
  self.host.trace(self.last)
  return code == 'OK' and result or nil
end

--- Calls a procedure. Returns nil after an error that faults explain: the call may still take effect.
---@param procedure string
---@param action string
---@param ... any  no maps, because their order is not that of the seed
---@return any ...
function actor:call_other(procedure, action, ...)
  self.host.call(self.slot, procedure, msgpack.pack(action, ...))
  local code, result, is_passing = coroutine.yield()
  self.last = ('%s.%s -> %s'):format(procedure, action, code)
  self.host.trace(self.last)
  if is_passing or WITHOUT_RESULT[code] then return nil end
  if code ~= 'OK' then error(('%s: %s'):format(self.last, result), 0) end
  self.host.count(1)
  return msgpack.unpack(result)
end

--- The same for the procedure of the actor's subject.
---@param action string
---@param ... any
---@return any ...
function actor:call(action, ...) return self:call_other(self.subject, action, ...) end

--- The same for an action that needs a larger budget than some seeds have.
---@param action string
---@param ... any
function actor:try(action, ...)
  local is_done, problem = pcall(self.call, self, action, ...)
  if not is_done and not problem:find '%-> CALL_OVER_BUDGET' then error(problem, 0) end
end

--- Pushes the app. A push that arrives late does not replace a later one.
---@param tables string  the text of tables.lua
---@return boolean is_done
function actor:push(tables)
  local files, history = { { name = 'tables.lua', text = tables } }, self:command('app.history', {})
  for _, procedure in ipairs(PROCEDURES) do
    local name = ('procedures/%s.lua'):format(procedure)
    files[#files + 1] = { name = name, text = self.host.sources['sim/apps/' .. name] }
  end
  return (history and self:command('app.push', { files = files, base = (history.revisions[1] or {}).revision or 0 })) ~= nil
end

---@class sim.Actors
---@field [integer] sim.Actor  by slot
local actors = {}

---@param host sim.AppsHost
---@return sim.Actors
function actors.new(host)
  math.randomseed(host.seed)
  local self = setmetatable({}, { __index = actors })
  for _, subject in ipairs(SUBJECTS) do
    for _, run in ipairs(require('sim.apps.' .. subject)()) do
      local a = setmetatable({ host = host, subject = subject, slot = #self + 1, wakes_at = 0 }, { __index = actor })
      a.thread, self[a.slot] = coroutine.create(function() run(a) end), a
    end
  end
  assert(#self <= host.slots)
  return self
end

---@param slot integer
---@param ... any  the answer
function actors:resume(slot, ...)
  self[slot].wakes_at = nil
  local is_ok, problem = coroutine.resume(self[slot].thread, ...)
  if not is_ok then error(problem, 0) end
end

--- Wakes the actors that are due. Returns what the first one that has not ended waits for.
---@param is_calm boolean
---@return string?
function actors:step(is_calm)
  local missing
  for slot, a in ipairs(self) do
    a.is_calm = is_calm
    if a.wakes_at and a.wakes_at <= a.host.now() then self:resume(slot) end
    if is_calm and coroutine.status(a.thread) ~= 'dead' then missing = missing or ('it waits until %s (%s)'):format(a.goal, a.last) end
  end
  return missing
end

return actors
