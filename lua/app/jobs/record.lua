-- What is stored of a job: one key, whose value is the record in MessagePack, and whose timer makes the next step.
local keys = require 'flotilla.keys'

local record = { PREFIX = keys.encode '.jobs' }

local DONE_MS = 24 * 3600 * 1000 -- for which the record of a job that is done stays

---@class flotilla.JobRecord: flotilla.Job
---@field done? string
---@field args any[]
---@field arg_count integer
---@field prefix? string
---@field from? string      where the next step begins; nil: only `done` is left
---@field to? string
---@field step integer      keys of one step, at most
---@field size integer      keys that the next step reads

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
  return value and msgpack.decode(value)
end

--- Stores the record. A job that has work left gets its next step.
---@param tx flotilla.Tx
---@param job flotilla.JobRecord
---@param delay_ms? integer
function record.save(tx, job, delay_ms)
  local key = record.key(job.name)
  tx:put(key, msgpack.encode(job), job.state == 'done' and { ttl_ms = DONE_MS } or nil)
  if job.state == 'done' or job.state == 'stopped' then tx:cancel(key) else tx:schedule(key, delay_ms or 0, '.job', job.name) end
end

--- Returns the fields that are not private.
---@param job flotilla.JobRecord
---@return flotilla.Job
function record.show(job)
  return { name = job.name, each = job.each, state = job.state, count = job.count, key = job.key, reason = job.reason }
end

return record
