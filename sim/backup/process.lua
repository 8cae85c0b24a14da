-- One `flotilla` process: the shipped modules of cli/lua, loaded for it alone, above the models in primitives.lua.
--
-- A request to a cluster or a repository is a *step*. Before and after each, the process may be killed, suspended or sent SIGTERM.
-- The request itself has a *fate*:
--
--   refused   an error, and no effect          late   an error, and the effect up to 20 s later
--   lost      an error after the effect        hung   an error at the time limit, with or without the effect

local primitives = require 'backup.primitives'
local values = require 'backup.values'

---@class backup.Server  a cluster or a repository
---@field outage 'refused'|'hung'|nil  the fate of all requests
---@field starts integer?              a restart ends the requests that are on their way
---@field on_step fun(step: string)?   called after each effect

---@class backup.Command
---@field name string              in the trace
---@field given table?             its options. `action` names a function of repository/actions.lua, or of `module`
---@field job function?            runs in place of that
---@field cluster backup.Cluster?
---@field storage backup.Storage
---@field variables table<string, string>?
---@field before_step fun(step: string)?  may hold it up
---@field is_probe boolean?        it belongs to a check: it takes no time, meets no fault, and cannot write to the repository

---@class backup.Process: backup.Command
---@field world backup.World
---@field cluster backup.Cluster
---@field variables table<string, string>
---@field pid integer
---@field task backup.Task
---@field code integer?            nil: it is running
---@field result any               what the action has returned or shown
---@field said string              its last message
---@field last_good string?        the name of the last good backup, as the cluster has first told it
---@field error string?            its last error
---@field slept_ms number          of a probe
---@field mechanisms table<string, function>
---@field models table<string, table>
---@field parent backup.Process?
---@field waits_for backup.Process?   the end of this child would wake it
---@field children backup.Process[]
---@field catches_signals boolean?
---@field is_interrupted boolean?
---@field is_waiting boolean?      a signal would wake it
local process = { KILLED = 137, TERMINATED = 143, load = loadfile }

local FATES = { 'refused', 'lost', 'lost', 'late', 'hung' }

-- ---- Modules ----

local compiled = {}

local function path_of(name) return assert(package.searchpath(name, package.path)) end

--- Makes all later processes run the program with a mistake in it; without arguments, as it is shipped.
---@param name string?  of a module
---@param old string?
---@param new string?
function process.plant(name, old, new)
  compiled = {}
  if not name then return end
  local path = path_of(name)
  local text = assert(io.open(path)):read '*a'
  local from, to = text:find(assert(old), 1, true)
  assert(from, ('%s no longer has "%s"'):format(path, old))
  compiled[name] = string.dump(assert(loadstring(text:sub(1, from - 1) .. new .. text:sub(to + 1), '@' .. path)))
end

--- Gives the constants that a function uses the values of this run, so that a few rows and minutes reach the limits.
---@param value any
---@param limits table<string, number>
---@param seen table
local function set_limits(value, limits, seen)
  if type(value) ~= 'function' or seen[value] then return end
  seen[value] = true
  for i = 1, debug.getinfo(value, 'u').nups do
    local name, inner = debug.getupvalue(value, i)
    if limits[name] then debug.setupvalue(value, i, limits[name]) end
    set_limits(inner, limits, seen)
  end
end

--- Returns a `require` with a module table of its own.
---@param world backup.World
---@return fun(name: string): any
local function new_require(world)
  local function model(name) return setmetatable({}, { __index = function(_, key) return world.task.process.models[name][key] end }) end
  local loaded, seen = { admin = {}, client = model 'client', posix = model 'posix', ['restore.placement'] = model 'placement' }, {}
  local globals = setmetatable({ u64 = values.u64, pairs = values.pairs, host = model 'host' }, { __index = _G })
  function globals.host.record(_, map) return map end
  function globals.require(name)
    if loaded[name] then return loaded[name] end
    compiled[name] = compiled[name] or string.dump(assert(process.load(path_of(name))))
    local module = setfenv(assert(loadstring(compiled[name])), globals)()
    for _, f in next, type(module) == 'table' and module or { module } do set_limits(f, world.limits, seen) end
    loaded[name] = module
    return module
  end
  return globals.require
end

-- ---- Life and death ----

---@param format string
function process:log(format, ...)
  if not self.is_probe then self.world:log(('%s.%d'):format(self.name, self.job and self.parent.pid or self.pid), format, ...) end
end

---@param text string
function process:say(text)
  if text ~= self.said then self:log('"%s"', (text:gsub('\n', ' '))) end
  self.said = text
end

--- Ends a primitive with an exit code, as cli_fail() does.
---@param code integer
---@param text string
function process.fail(_, code, text) error { code = code, text = text } end

--- Ends the process wherever it is, and its children with it.
---@param code integer
function process:exit(code)
  if self.code then return end
  self.code = code
  if not self.job then self:log('exits with %d', code) end
  if self.parent and self.parent.waits_for == self and not self.parent.code then self.parent.task.at = self.world.now end
  for _, child in ipairs(self.children) do child:exit(process.KILLED) end
  if self.is_probe then return end
  self.task.at = math.huge
  if self.task == self.world.task then coroutine.yield() end
end

function process:interrupt()
  self.is_interrupted = true
  if self.is_waiting and not self.code then self.task.at = self.world.now end
end

function process:terminate()
  if self.code then return end
  self:log 'gets SIGTERM'
  if self.catches_signals then self:interrupt() else self:exit(process.TERMINATED) end
end

---@param p backup.Process
---@return any
local function run_action(p)
  local require, given = p.is_probe and p.world.require_of_probes or new_require(p.world), values.copy(assert(p.given))
  given.repository, given.key, given.endpoint = p.storage.name, given.key or 'restore.key', p.cluster and p.cluster.name
  return require(given.module or 'repository.actions')[given.action](given)
end

--- Starts a process. A probe has ended when this returns.
---@param world backup.World
---@param command backup.Command
---@return backup.Process
function process.start(world, command)
  local p = setmetatable({ world = world, variables = {}, children = {}, said = '', slept_ms = 0, pid = 0 }, { __index = process })
  for field, value in pairs(command) do p[field] = value end
  p.models, world.require_of_probes = primitives.models(p), world.require_of_probes or new_require(world)
  local function main()
    world.task.process = p
    local ok, failure = xpcall(function() p.result = (p.job or run_action)(p) or p.result end, debug.traceback)
    world:check(ok or type(failure) == 'table', '%s has crashed: %s', p.name, failure)
    p:exit(ok and 0 or assert(failure).code)
  end
  if p.is_probe then
    local caller = world.task.process
    main()
    world.task.process = caller
  else
    p.task = world:spawn(main)
    if p.job then return p end
    table.insert(world.processes, p)
    p.pid = #world.processes
    p:log('starts on %s', p.cluster.name)
  end
  return p
end

---@param command backup.Command
---@return backup.Process
function process:start_child(command)
  command.variables = command.variables or values.copy(self.variables)
  local child = process.start(self.world, command)
  child.parent = self
  table.insert(self.children, child)
  return child
end

--- Waits for the end of the process, and returns its exit code.
---@return integer
function process:join()
  self.world:check(self.world:wait(1800000, function() return self.code end), '%s.%d does not end', self.name, self.pid)
  return self.code
end

-- ---- Steps ----

---@return number ms
function process:now() return self.world.now + self.slept_ms end

---@return number  for which a request to the repository may hang
function process:timeout_ms() return self.mechanisms.parse_amount(self.variables.FLOTILLA_REPOSITORY_TIMEOUT or '90s') / 1e6 end

---@param ms number
---@param is_interruptible boolean?
function process:sleep(ms, is_interruptible)
  if self.is_probe then
    self.slept_ms = self.slept_ms + ms
    return self.world:check(self.slept_ms < 60000, '%s does not end: %s', self.name, self.said)
  end
  self.is_waiting, self.world.all_awake_ms = is_interruptible, math.max(self.world.all_awake_ms, self.world.now + ms)
  self.world:sleep(ms)
  self.is_waiting = false
end

---@param place string
function process:meet_signal(place)
  local world = self.world
  if not world:is_rare(self.name .. place, world.hostility / 2) then return end
  local signal = world:pick { 'killed', 'terminated', 'suspended' }
  world:count(signal)
  world:count 'faults'
  self:log('is %s %s', signal, place)
  if signal == 'killed' then return self:exit(process.KILLED) end
  if signal == 'terminated' then return self:terminate() end
  self:sleep(world:span(1000, 150000))
  self:log 'resumes'
end

--- Makes a request, and returns its fate, or else nil and the results of `effect`.
---@param server backup.Server
---@param step string
---@param limit_ms number
---@param effect function
---@return string? fate
---@return any ...
function process:step(server, step, limit_ms, effect)
  local world, starts = self.world, server.starts
  if self.is_probe then
    self:sleep(1)
    return nil, effect()
  end
  if self.before_step then self.before_step(step) end
  self:meet_signal('before ' .. step)
  self:sleep(world:span(2, 60))
  if world.stress == 'slow listings' and self.name == 'run' and step == 'list changes' then self:sleep(15000) end
  local fate = server.outage or world:is_rare(self.name .. step, world.hostility) and world:pick(FATES) or nil
  local function take_effect()
    local results = { effect() }
    if server.on_step then server.on_step(step) end
    return results
  end
  if world.shows_steps or fate and not server.outage then self:log('%s%s', step, fate and ' is ' .. fate or '') end
  if fate and not server.outage then world:count 'faults' end
  if fate then world:count(fate) end
  if fate == 'late' or fate == 'hung' and world:chance(0.5) then
    world:spawn(function()
      world:sleep(world:span(10, 20000))
      if server.outage or server.starts ~= starts then return end
      self:log('%s arrives', step)
      take_effect()
    end)
  end
  local results = (not fate or fate == 'lost') and take_effect() or {}
  self:sleep(fate == 'hung' and limit_ms or world:span(1, 20), fate == 'hung')
  self:meet_signal('after ' .. step)
  if fate then return fate end
  return nil, unpack(results, 1, 3)
end

--- Returns the cluster's answer to a request, or fails with the exit code that the program has for its error.
---@param step string
---@param effect fun(): any, string?  returns the answer, or nil and why it is refused
---@param refused_code integer?
---@return any
function process:ask(step, effect, refused_code)
  local fate, answer, refusal = self:step(assert(self.cluster), step, 10000, effect)
  if fate then self:fail(fate == 'refused' and 4 or 5, ('%s is %s'):format(step, fate)) end
  if answer == nil and refusal then self:fail(refused_code or 1, refusal) end
  return answer
end

return process
