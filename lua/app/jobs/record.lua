-- flotilla: app/jobs/record.lua
-- What is stored of a job: one key, whose value is the record in MessagePack, and whose timer makes the next step.
local keys = require 'flotilla.keys'

local record = { PREFIX = keys.encode '.jobs' }

local DONE_MS = 24 * 3600 * 1000 -- for which the record of a job that is done stays
local ARGS_BYTES_MAX = 8 * 1024  -- each step reads and writes them, also one whose budget is used up
local STEP_KEYS, FIRST_STEP_KEYS = 250, 16

---@class flotilla.JobRecord: flotilla.Job
---@field done? string
---@field args any[]
---@field arg_count integer
---@field prefix? string
---@field from? string      where the next step begins; nil: only `done` is left
---@field to? string
---@field head? string      of the key that it has reached, if a bookmark has the rest (bookmark.lua)
---@field turns_at? integer after so many keys it goes down from `to`, and so follows no writer that appends keys
---@field step integer      keys of one step, at most
---@field size integer      keys that the next step reads
---@field revision? string  of the app, when the job last began to fail
---@field reasons? integer  how many were stored for that key and revision

---@param name string
---@return string
function record.key(name)
  if type(name) ~= 'string' or name == '' or #name > 1000 then
    error("the name of a job is a string of 1 to 1000 bytes, after tx: jobs.get(tx, 'name')", 0)
  end
  return record.PREFIX .. keys.encode(name)
end

---@param tx flotilla.Tx
---@param name string
---@return flotilla.JobRecord?
function record.load(tx, name)
  local value = tx:get(record.key(name))
  local job = value and msgpack.decode(value)
  if job then setmetatable(job.args, nil) end -- arg_count has their length, so nulls at their end may go
  return job
end

--- Returns true if a job has steps to come. A record that was copied without its timer has none.
---@param tx flotilla.Tx
---@param name string
---@return boolean
function record.is_unfinished(tx, name)
  local key = record.key(name)
  local has_step = native.timer(key) or native.has_written(key) -- a step that is running has removed the timer
  local job = has_step and record.load(tx, name) or {}
  return job.state == 'running' or job.state == 'failing'
end

---@param args any[]
function record.check_size(args)
  local size = #msgpack.encode(args)
  if size > ARGS_BYTES_MAX then
    error(("a job's args have %d bytes: at most %d; put the data into a key"):format(size, ARGS_BYTES_MAX), 0)
  end
end

---@param tx flotilla.Tx
---@param job flotilla.JobRecord
---@param delay_ms? integer
local function store(tx, job, delay_ms)
  local key = record.key(job.name)
  tx:put(key, msgpack.encode(job), job.state == 'done' and { ttl_ms = DONE_MS } or nil)
  if job.state == 'done' or job.state == 'stopped' then
    tx:cancel(key)
  else
    native.schedule(tx, key, delay_ms or 0, '.job', job.name)
  end
end

--- Stores the record, even on a full disk. A job that has work left gets its next step.
---@param tx flotilla.Tx
---@param job flotilla.JobRecord
---@param delay_ms? integer
function record.save(tx, job, delay_ms)
  local was_exempt = native.exempt(true)
  store(tx, job, delay_ms)
  native.exempt(was_exempt)
end

--- Stores a new job. Unlike jobs.start() it checks nothing, so the library can name its own procedures.
---@param tx flotilla.Tx
---@param name string
---@param options flotilla.JobOptions
---@param turns_at? integer
function record.start(tx, name, options, turns_at)
  local args, step = options.args or {}, options.step or STEP_KEYS
  local arg_count = 0 -- the list may have holes
  for i in pairs(args) do arg_count = math.max(arg_count, i) end
  local job = {
    name = name, each = options.each, done = options.done, args = args, arg_count = arg_count,
    prefix = options.prefix, from = options.from or '', to = options.to, turns_at = turns_at,
    state = 'running', count = 0, step = step, size = math.min(step, FIRST_STEP_KEYS),
  }
  local save = job.each:find '^%.' and record.save or store -- a full disk lets only the library's jobs begin
  native.must(function() save(tx, job) end) -- pcall() must not leave a record without its timer
end

--- Returns the fields that are not private.
---@param job flotilla.JobRecord
---@return flotilla.Job
function record.show(job)
  return { name = job.name, each = job.each, state = job.state, count = job.count, key = job.key, reason = job.reason }
end

return record
