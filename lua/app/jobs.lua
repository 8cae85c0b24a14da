-- flotilla: app/jobs.lua
-- Work that is too much for one call, or that comes back: jobs over a range of keys, and periodic timers.
-- This file starts them. The timers' calls are in procedures/job.lua and procedures/every.lua.
local keys = require 'flotilla.keys'
local procedure_of = require 'flotilla.jobs.procedure'
local record = require 'flotilla.jobs.record'

local jobs = {}

local OPTIONS = { prefix = 'string', from = 'string', to = 'string', each = 'any', done = 'any', args = 'table', step = 'number',
  replace = 'boolean' }

---@class flotilla.JobOptions
---@field prefix? string
---@field from? string
---@field to? string     exclusive
---@field each? string   the procedure that gets (tx, key, value, args...)
---@field done? string   the procedure that gets (tx, args...) after the last key
---@field args? any[]
---@field step? integer  the most keys in one call
---@field replace? boolean  false: an unfinished job with this name goes on. nil: it is an error

---@class flotilla.Period
---@field [1] number|string  as a delay
---@field at integer         one of the runs is or was at this time

---@class flotilla.Job
---@field name string
---@field each string
---@field state 'running'|'failing'|'stopped'|'done'
---@field count integer  keys that are done
---@field key? string    the last of them; or the one at which it is failing, or has stopped
---@field reason? any    the message of the error, or the reason of the refusal

-- As in tx:schedule(), the name must not be built in: the app may have it from a caller who lacks the right to those.
---@param name any
local function check_procedure(name)
  if type(name) == 'string' and name:find '^%.' then error(('the app has no procedures/%s.lua'):format(name), 0) end
  procedure_of(name)
end

---@param args table
local function check_args(args)
  for i in pairs(args) do
    if type(i) ~= 'number' or i % 1 ~= 0 or i < 1 or i > 100 then error("a job's args are a list of up to 100 values: { { a = 1 } }", 0) end
  end
  record.check_size(args)
end

---@param options any
local function check_options(options)
  if type(options) ~= 'table' then error("write jobs.start(tx, 'name', { prefix = 'user/', each = 'procedure' })", 0) end
  for name, value in pairs(options) do
    local wanted = OPTIONS[name]
      or error(('a job has no option %s, only prefix, from, to, each, done, args, step and replace'):format(name), 0)
    if wanted ~= 'any' and type(value) ~= wanted then error(("a job's %s must be a %s, not a %s"):format(name, wanted, type(value)), 0) end
    if wanted == 'string' and #value > 4096 then error(("a job's %s is longer than any key"):format(name), 0) end
  end
  if not (options.prefix or options.from or options.to) then error("a job needs a prefix, from or to; prefix = '' is all keys", 0) end
  if options.from and options.to and options.from > options.to then error("a job's range ends before it starts: swap the keys", 0) end
  if options.step and not (options.step >= 1 and options.step % 1 == 0) then error("a job's step is a whole number from 1", 0) end
  if options.done ~= nil then check_procedure(options.done) end
  check_args(options.args or {})
end

-- A job that is replaced never reaches its last keys. One that starts over after a stop does its first keys twice.
---@param tx flotilla.Tx
---@param name string
---@param options flotilla.JobOptions
---@return boolean has_started
local function start(tx, name, options)
  if not options.replace and record.is_unfinished(tx, name) then
    if options.replace == false then return false end
    error(('the job %s has not finished: wait for it, or write replace = false to skip this start, or replace = true to abandon '
      .. 'that job'):format(keys.text(name:sub(1, 200))), 0)
  end
  local last = options.replace == nil and record.load(tx, name)
  if last and last.state == 'stopped' and last.count > 0 and (options.from or '') < (last.key or '') then
    error(('the job %s has stopped half-way: write from = jobs.get(tx, name).key to resume it, or replace = true to do its first '
      .. 'keys again'):format(keys.text(name:sub(1, 200))), 0)
  end
  record.start(tx, name, options)
  return true
end

--- Starts a job, which calls `each` once for each key of a range.
---@param tx flotilla.Tx
---@param name string
---@param options flotilla.JobOptions
---@return boolean has_started
function jobs.start(tx, name, options)
  record.key(name)
  check_options(options)
  if options.each == nil then error('a job needs `each`: the name of the procedure for each key', 0) end
  check_procedure(options.each)
  return start(tx, name, options)
end

--- Starts a job that deletes the keys of a range.
---@param tx flotilla.Tx
---@param name string
---@param options flotilla.JobOptions  without `each`
---@return boolean has_started
function jobs.delete_range(tx, name, options)
  record.key(name)
  check_options(options)
  if options.each ~= nil then error('jobs.delete_range takes no `each`: use jobs.start', 0) end
  if not options.prefix and not (options.from and options.to) then
    native.report_mistake('jobs.delete_range has no prefix and only one bound, so it would delete up to an end of the namespace: '
      .. "if you mean that, add prefix = ''")
  end
  return start(tx, name, setmetatable({ each = '.delete' }, { __index = options }))
end

---@param tx flotilla.Tx
---@param name string
---@return flotilla.Job?
function jobs.get(tx, name)
  local job = record.load(tx, name)
  return job and record.show(job)
end

--- Ends a job, and forgets it. What it has written stays.
---@param tx flotilla.Tx
---@param name string
---@return boolean existed
function jobs.cancel(tx, name)
  if not record.load(tx, name) then return false end
  tx:delete(record.key(name))
  tx:cancel(record.key(name))
  return true
end

--- Replaces the timer of a key with one that calls a procedure again and again, until tx:cancel(key).
---@param tx flotilla.Tx
---@param key string
---@param period number|string|flotilla.Period  as a delay
---@param procedure string
---@param ... any
function jobs.every(tx, key, period, procedure, ...)
  if type(key) ~= 'string' then error("write jobs.every(tx, 'key', '1m', 'procedure')", 0) end
  local delay, at = period, tx.now
  if type(period) == 'table' then delay, at = period[1], period.at end
  if type(at) ~= 'number' or at % 1 ~= 0 then error("a period with a time is { '24h', at = TIME }, with a time like tx.now", 0) end
  local period_ms = native.milliseconds(delay --[[@as number|string]])
  if period_ms == 0 then error('a period must be above 0', 0) end
  check_procedure(procedure)
  native.exempt(true) -- a full disk accepts the timer, which may be the one that cleans up
  local ok, problem = pcall(native.schedule, tx, key, period_ms - (tx.now - at) % period_ms, '.every', procedure, period_ms, at, key, ...)
  native.exempt(false)
  if not ok then error(problem, 0) end
end

return jobs
