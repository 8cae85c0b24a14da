-- An app without a cluster. Its calls run in app.c; this file does what a node does between them.
--
--   a call's writes --> values, expiries, leases, timers --> time advances: keys are deleted, timers run
--                   '--> waiters that have read these keys run again, the oldest first

local app = require 'flotilla.sim.app'
local core = require 'flotilla.simcore'
local msgpack = require 'flotilla.sim_msgpack'
local scheduler = require 'flotilla.sim.scheduler'

local BEGAN_MS = 1767225600000 -- 1 January 2026, as for a cluster
local LEASE_MS = 1000          -- keys outlive their lease by this time
local RETRY_MS = 1000          -- after a timer has failed
local CALL_SECONDS = 0.001     -- a caller's call takes this time, so that a loop of calls lets time advance

---@class Sim.Alone: Sim.App
---@field core any
---@field ms integer                           since 1970
---@field values table<string, string>
---@field expiries table<string, integer>
---@field leases table<string, string>         key -> key of its lease
---@field due table<string, integer>           key -> time of its timer
---@field procedures table<string, string>     key -> procedure of its timer
---@field waiters table[]                      calls in tx:wait(), with `reads`, `deadline` and `is_woken`
local alone = setmetatable({}, app)
alone.__index = alone

local function has_read(waiter, key)
  for _, read in ipairs(waiter.reads) do
    if read.key == key or read.from and key >= read.from and (not read.to or key < read.to) then return true end
  end
  return false
end

local function end_lease(self, lease)
  for key, its_lease in pairs(self.leases) do
    if its_lease == lease then self.expiries[key], self.leases[key] = self.ms + LEASE_MS, nil end
  end
end

local function apply(self, writes)
  for _, write in ipairs(writes) do
    local key = write.key
    if write.value or write.deleted then self.values[key], self.leases[key] = write.value, write.lease end
    if write.expires then self.expiries[key] = write.expires > 0 and write.expires or nil end
    if write.due then self.due[key], self.procedures[key] = write.due > 0 and write.due or nil, write.procedure end
    for _, waiter in ipairs(self.waiters) do waiter.is_woken = waiter.is_woken or has_read(waiter, key) end
  end
  for _, write in ipairs(writes) do
    if write.value or write.deleted then end_lease(self, write.key) end
  end
end

local function take_effect(self, outcome)
  for line in outcome.log:gmatch '(.-)\n' do self.log[#self.log + 1] = line end
  for line in outcome.warnings:gmatch '(.-)\n' do self:_warn(line) end
  apply(self, outcome.writes)
end

-- Runs the waiters that are woken. A new call is one of them.
local function run_waiters(self)
  local i = 1
  while self.waiters[i] do
    local call = self.waiters[i]
    if call.is_woken or call.deadline <= self.ms then
      local outcome = self.core:call(self.ms, call.procedure, call.arguments, call.user, call.is_traced, call.is_dry_run)
      call.is_woken, call.reads = false, outcome.reads
      if outcome.code ~= 'CALL_WAITS' or call.deadline <= self.ms then
        call.ended, call.code, call.result, call.trace = true, outcome.code, outcome.result, outcome.trace
        table.remove(self.waiters, i)
        take_effect(self, outcome)
        i = 0
      end
    end
    i = i + 1
  end
end

local function write(self, key, value)
  local writes, code, why = self.core:write(self.ms, key, value)
  if not writes then error(('%s: %s'):format(code, why), 3) end
  apply(self, writes)
  run_waiters(self)
end

-- A timer that fails is a fault of the app, which the spec must not miss.
local function fire(self, key)
  local procedure, outcome = self.procedures[key], self.core:fire(self.ms, key)
  take_effect(self, outcome)
  if outcome.code ~= 'OK' and outcome.code ~= 'CALL_REFUSED' then
    self.due[key] = self.ms + RETRY_MS
    local why = outcome.code == 'CALL_WAITS' and 'a timer cannot return tx:wait(): let it schedule itself again' or outcome.result
    error(('the timer of "%s" has failed: %s: %s: %s'):format(key, procedure, outcome.code, why), 0)
  end
end

-- Returns the earliest time of a map, and its lowest key.
local function earliest(times)
  local first, first_key = math.huge, nil
  for key, time in pairs(times) do
    if time < first or time == first and key < first_key then first, first_key = time, key end
  end
  return first, first_key
end

-- Advances to the next event, and carries out all that are due then. A timer runs a millisecond after it was set at the
-- earliest, so one that schedules itself without a delay lets time advance.
local function advance(self, seconds)
  local next_ms = math.min(self.ms + math.floor(seconds * 1000 + 0.5), (earliest(self.expiries)), (earliest(self.due)))
  for _, waiter in ipairs(self.waiters) do next_ms = math.min(next_ms, waiter.deadline) end
  self.ms = math.max(next_ms, self.ms + 1)
  while earliest(self.expiries) <= self.ms do apply(self, self.core:write(self.ms, select(2, earliest(self.expiries)))) end
  run_waiters(self)
  local due = {}
  for key, time in pairs(self.due) do due[#due + 1] = time <= self.ms and key or nil end
  table.sort(due)
  for _, key in ipairs(due) do
    if (self.due[key] or math.huge) <= self.ms then fire(self, key) end
    run_waiters(self)
  end
end

---@param call table
function alone:_send(call)
  call.user, call.deadline, call.is_woken, call.reads = self.user or '', self.ms + self.timeout * 1000, true, {}
  self.waiters[#self.waiters + 1] = call
  run_waiters(self)
  if self.scheduler.current then self:run(CALL_SECONDS) end
end

function alone:_load(files)
  local _, _, why = self.core:load(files)
  if not why then self.revision = (self.revision or 0) + 1 end
  for _, waiter in ipairs(self.waiters) do waiter.is_woken = true end
  run_waiters(self)
  return why
end

function alone:_settle() take_effect(self, self.core:call(self.ms, '.tables', msgpack.pack('settle', self.revision), '')) end

function alone:get(key) return self.values[key] end
function alone:_put(key, value) write(self, key, value) end
function alone:delete(key) write(self, key, nil) end

function alone:keys(prefix)
  local found = {}
  for key, value in pairs(self.values) do found[key] = key:sub(1, #(prefix or '')) == (prefix or '') and value or nil end
  return found
end

function alone:timers()
  local found = {}
  for key, due in pairs(self.due) do found[key] = { procedure = self.procedures[key], at = (due - BEGAN_MS) / 1000 } end
  return found
end

--- All but the first are for Flotilla's own specs.
---@class Sim.AppOptions
---@field mode? 'txn'|'redis'       with 'redis' the app needs no files
---@field block_rows? integer       of a sorted set
---@field is_disk_full? boolean
---@field has_small_calls? boolean  Redis commands have the limits of procedures, so they take steps sooner
---@field is_old? boolean           the app is stored as before release 0.5, without settings

---@param source string|table<string, string>
---@param seed integer
---@param is_redis boolean
---@param options Sim.AppOptions
---@return Sim.App
return function(source, seed, is_redis, options)
  local its_core = core.app(seed, is_redis, options.block_rows, options.is_disk_full, options.has_small_calls, options.is_old)
  local self = setmetatable({ core = its_core, ms = BEGAN_MS, log = {}, values = {}, expiries = {},
    leases = {}, due = {}, procedures = {}, is_redis = is_redis, waiters = {} }, alone)
  self.scheduler = scheduler.new(function() return (self.ms - BEGAN_MS) / 1000 end, function(seconds) advance(self, seconds) end)
  return self:_open(source)
end
