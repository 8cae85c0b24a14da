-- flotilla: app/procedures/job.lua
-- The built-in procedure `.job`: one step of a job. It does some keys, and commits the job's new position with their
-- writes. So each key is done once, whatever fails.
--
--   running --the last key, and `done`--> done
--    |  ^ '--a refusal--> stopped
--    v  |
--   failing: an error. Its timer tries the key again
--
-- A step that meets an error or a refusal writes nothing. The next one does only the keys before that one. So the key comes
-- to have a step and a budget of its own, and only what happens there counts.
local bookmark = require 'flotilla.jobs.bookmark'
local keys = require 'flotilla.keys'
local procedure_of = require 'flotilla.jobs.procedure'
local record = require 'flotilla.jobs.record'

local STEP_BYTES = 256 * 1024 -- a step reads no further key beyond these
local SPENT_MAX = 0.5         -- of the budget. The rest is for the last key
local AGAIN_MS = 1000         -- after a key has failed in another way
local REASONS_MAX = 4         -- that are stored for one key and revision. An error may have another text each time
local REFUSAL_BYTES = 8 * 1024
local SHOWN_BYTES = 200       -- of a key or name in an error. Few instructions are left by then

---@class flotilla.JobStep  how far a step has come
---@field passed integer    keys before `key`
---@field key? string       the one that it is doing
---@field refusal? any

-- Calls `each` for the next keys, and stores the new position.
---@param tx flotilla.Tx
---@param job flotilla.JobRecord
---@param step flotilla.JobStep
local function do_keys(tx, job, step)
  local own_key = record.key(job.name)
  tx:cancel(own_key) -- from here on, a timer there is that of a new job
  local reverse = job.turns_at and job.count >= job.turns_at
  bookmark.take(tx, job, reverse)
  local rows, is_cut = tx:scan { prefix = job.prefix, from = job.from, to = job.to, reverse = reverse, limit = job.size,
    bytes = STEP_BYTES }
  step.key = rows[1] and rows[1].key
  local each, count = rows[1] and procedure_of(job.each), job.count
  for _, row in ipairs(rows) do
    local key, value = row.key, row.value ---@type string, string?
    step.key = key
    if native.has_written(key) then value = tx:get(key) end -- `each` has changed it, for an earlier key
    if value and key:sub(1, #record.PREFIX) ~= record.PREFIX then
      local result, reason = native.check_refusal(each(tx, key, value, unpack(job.args, 1, job.arg_count)))
      if not result and reason ~= nil then
        step.refusal = reason
        return
      end
      if not tx:get(own_key) or native.timer(own_key) then return end -- `each` has cancelled or replaced its job
      count = count + 1
    end
    step.passed = step.passed + 1
    if native.spent() > SPENT_MAX then break end
  end
  record.check_size(job.args) -- `each` may have changed a table in them
  local has_all = step.passed == #rows
  local is_last = has_all and #rows < job.size and not is_cut
  if reverse then job.to = step.key else job.from = native.key_after(step.key or '') end
  if is_last then job.from = nil end
  job.size = has_all and math.min(2 * job.size, job.step) or step.passed
  job.state, job.count, job.key, job.reason = 'running', count, step.key or not job.reason and job.key or nil, nil
  if bookmark.is_needed(job) then bookmark.leave(tx, job, reverse, rows[step.passed]) end
  record.save(tx, job)
end

-- Ends the job. It is stored first, so that `done` can start the next one with the same name.
---@param tx flotilla.Tx
---@param job flotilla.JobRecord
---@param step flotilla.JobStep
local function finish(tx, job, step)
  job.state, job.key, job.reason = 'done', nil, nil
  record.save(tx, job)
  if not job.done then return end
  local result, reason = native.check_refusal(procedure_of(job.done)(tx, unpack(job.args, 1, job.arg_count)))
  if not result then step.refusal = reason end
end

-- Leaves out the data that the library has quoted: a hard rule may keep them from the stores of the record.
---@param place string
---@param problem any  what was raised
---@return string
local function message_of(place, problem)
  local text = type(problem) == 'table' and problem.message or problem
  text = (type(text) == 'string' or type(text) == 'number') and tostring(text) or 'an error without a message'
  return native.hide((text:find '^[^:]*%.lua:%d+:' and text or place .. text):sub(1, 500))
end

-- Returns the reason of a refusal, or a text in its place. Whoever lists or cancels jobs must be able to decode it.
---@param refusal any
---@return any
local function storable(refusal)
  local is_data, packed = pcall(msgpack.encode, refusal)
  if is_data and #packed <= REFUSAL_BYTES then return refusal end
  return ('a reason that is no data, or has more than %d bytes'):format(REFUSAL_BYTES)
end

-- Stores an error. If it is stored already, the call fails with it: so the timer pauses, logs it, and raises an alert.
---@param tx flotilla.Tx
---@param job flotilla.JobRecord
---@param key string?
---@param message string
local function fail(tx, job, key, message)
  local was_failing, revision = job.state == 'failing', native.revision()
  local reasons = was_failing and job.key == key and job.revision == revision and job.reasons or 0
  if reasons > 0 and job.reason == message or reasons == REASONS_MAX then
    local where = key and 'at the key ' .. keys.text(key:sub(1, SHOWN_BYTES)):sub(1, 200)
      or job.from and 'before its next key' or 'in its `done`'
    error(('the job %s fails %s: %s'):format(keys.text(job.name:sub(1, SHOWN_BYTES)), where, message), 0)
  end
  job.state, job.key, job.reason, job.revision, job.reasons = 'failing', key, message, revision, reasons + 1
  record.save(tx, job, was_failing and AGAIN_MS or 0)
end

---@param tx flotilla.Tx
---@param name string
return function(tx, name)
  local job = record.load(tx, name)
  if not job or job.state == 'done' or job.state == 'stopped' then return end
  local step = { passed = 0 } ---@type flotilla.JobStep
  local place, problem = native.try(function() (job.from and do_keys or finish)(tx, job, step) end)
  if not place and step.refusal == nil then return end
  native.undo()
  job = assert(record.load(tx, name))
  if step.key and bookmark.is_needed(job) then step.key = job.head or job.prefix end
  if job.from and job.size > 1 then
    job.size = math.max(step.passed < job.size and step.passed or math.floor(job.size / 2), 1)
    record.save(tx, job)
  elseif place then
    fail(tx, job, step.key, message_of(place, problem))
  else
    job.state, job.key, job.reason = 'stopped', step.key, storable(step.refusal)
    record.save(tx, job)
  end
end
