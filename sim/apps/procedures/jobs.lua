-- Starts jobs over the counters, and compares what a job says with what it has written.
--
--   count/01 ... count/NN    `job/rounds`, and 1 more if the running job has passed them
--   job/skipped              the counters before this job's first, because it continues one that has stopped
local jobs = require 'flotilla.jobs'

local actions = {} ---@type table<string, fun(tx: flotilla.Tx, ...: any): any, string?>

---@param tx flotilla.Tx
---@param key string
---@return number
local function number(tx, key) return tonumber(tx:get(key) or 0) or 0 end

---@param tx flotilla.Tx
---@param skipped number
---@param step integer
---@return boolean has_started
local function start(tx, skipped, step)
  local has_started = jobs.start(tx, 'count', {
    from = ('count/%02d'):format(skipped + 1), to = 'count0', each = 'job_key', done = 'jobs', args = { 'done', { skipped } }, step = step,
    replace = false,
  })
  if has_started then tx:put('job/skipped', skipped) end
  return has_started
end

function actions.create(tx, counters, period_ms)
  if tx:get 'job/counters' then return true end
  tx:put('job/counters', counters)
  for i = 1, counters do tx:put(('count/%02d'):format(i), 0) end
  jobs.every(tx, 'job/tick', { period_ms .. 'ms', at = 0 }, 'jobs', 'tick', period_ms)
  start(tx, 0, 250)
  return true
end

function actions.done(tx, tally)
  assert(tally[1] == number(tx, 'job/counters'), 'the arguments have not seen each key once')
  tx:add('job/rounds', 1)
end

-- Checks the job, helps it over its obstacle, and starts the next one.
function actions.advance(tx, may_start, step, obstacle, at)
  local job, rounds = jobs.get(tx, 'count'), number(tx, 'job/rounds')
  if not job then return 'done' end
  local passed = job.state == 'done' and 0 or number(tx, 'job/skipped') + job.count
  for i, item in ipairs(tx:scan { prefix = 'count/' }) do
    assert(tonumber(item.value) == rounds + (i <= passed and 1 or 0), ('%s is %s, %d keys after round %d'):format(item.key, item.value,
      passed, rounds))
  end
  if job.reason then
    assert(job.reason:find 'an obstacle' and job.key == ('count/%02d'):format(passed + 1), job.reason)
    tx:delete 'job/obstacle'
  end
  if job.state == 'stopped' then
    assert(start(tx, passed, step), 'a job that has stopped is not started again')
  elseif job.state == 'done' and may_start then
    tx:put('job/obstacle', ('count/%02d %s'):format(at, obstacle))
    assert(start(tx, 0, step), 'a job that is done is not started again')
  elseif job.state ~= 'done' then
    assert(not start(tx, 0, step), 'an unfinished job was replaced')
  end
  return job.state
end

function actions.tick(tx, period_ms)
  local period = math.floor(tx.now / period_ms)
  if period == number(tx, 'job/tick') then tx:put('job/fault', 'a periodic timer has run twice in a period') end
  tx:put('job/tick', period)
  if period % 3 > 0 then return true end
  tx:put('job/fault', 'a refusal has written')
  return nil, 'not now'
end

function actions.ticks(tx) return assert(not tx:get 'job/fault', tx:get 'job/fault') and number(tx, 'job/tick') end

function actions.remove(tx)
  tx:cancel 'job/tick'
  if jobs.cancel(tx, 'count') then jobs.delete_range(tx, 'remove', { prefix = 'count/', step = 5 }) end
  if jobs.get(tx, 'remove').state ~= 'done' then return false end
  return assert(not tx:scan { prefix = 'count/' }[1], 'a job has left keys of its range')
end

return function(tx, action, ...) return actions[action](tx, ...) end
