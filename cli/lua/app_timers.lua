-- The command `app timers`: goes through the pages of the verbs in lua/lib/verbs/app_timers.lua.

local cli = require 'cli'

local LIMIT, LIMIT_MAX, KEY_BYTES_MAX = 100, 10000, 4096
local TIMER_COLUMNS, JOB_COLUMNS = 'key procedure due_in_s every_s failures', 'name each state count key reason'

---@param prefix string
---@return string? key  the first one after all with this prefix; nil: there is none
local function end_of(prefix)
  local head, last = prefix:match '^(.*)([^\255])\255*$'
  return head and head .. string.char(last:byte() + 1)
end

---@param given table
---@return kv.TimerFilter
local function filter_of(given)
  local function key(what, text) return text and cli.decode(what, text) end
  local one, prefix, from = key('the key', given.key), key('--prefix', given.prefix), key('--from', given.from)
  if one == '' then cli.usage 'the key is empty' end
  if one and (prefix or from) then cli.usage 'give either a key, or --prefix and --from' end
  local to = one and (#one < KEY_BYTES_MAX and one .. '\0' or end_of(one)) or prefix and end_of(prefix)
  from = one or (from or '') > (prefix or '') and from or prefix
  if to and from > to then from = to end
  return { namespace = given.namespace, from = from, to = to, procedure = given.procedure, failing = given.failing }
end

--- Calls `take` with each page of a verb, until that returns true.
---@param verb string
---@param arguments table
---@param take fun(page: table): boolean?
local function each_page(verb, arguments, take)
  repeat
    local page = cli.call(verb, arguments)
    arguments.from = page.next
  until take(page) or not page.next
end

---@param given table
---@return flotilla.Job[]  the first LIMIT_MAX
local function read_jobs(given)
  local jobs = {}
  each_page('app.jobs', { namespace = given.namespace }, function(page)
    for _, job in ipairs(page.jobs) do
      local fails = job.state == 'failing' or job.state == 'stopped'
      if job.name == (given.job or job.name) and job.each == (given.procedure or job.each) and (fails or not given.failing) then
        jobs[#jobs + 1] = job
      end
    end
    return #jobs >= LIMIT_MAX
  end)
  if #jobs >= LIMIT_MAX then cli.warn('only the first %d jobs are listed: select some with --failing or --procedure', #jobs) end
  return jobs
end

---@param filter kv.TimerFilter
---@param limit integer
---@return kv.Timer[]
---@return string? next  the key of the first timer that is left out
local function read_timers(filter, limit)
  local timers = {}
  each_page('app.timers', filter, function(page)
    for i = 1, math.min(#page.timers, limit + 1 - #timers) do timers[#timers + 1] = page.timers[i] end
    return #timers > limit
  end)
  return timers, timers[limit + 1] and table.remove(timers).key
end

--- Prints a table. Each row gets all columns, so that they keep their places.
---@param columns string
---@param rows table[]
local function show(columns, rows)
  for i, row in ipairs(rows) do
    for name in columns:gmatch '%S+' do row[name] = row[name] == nil and '' or row[name] end
    rows[i] = cli.record(columns, row)
  end
  if rows[1] then cli.show(rows) end
end

---@param given table
---@param filter kv.TimerFilter
---@return integer? exit_code
local function list(given, filter)
  local has_next = cli.format == 'json' or cli.format == 'lua'
  local wants_all = not given.limit and not has_next and cli.default_limit() == '0'
  local limit = tonumber(given.limit or wants_all and LIMIT_MAX or LIMIT)
  if not limit or limit % 1 ~= 0 or limit < 1 or limit > LIMIT_MAX then
    cli.usage('--limit is a number from 1 to %d; go on with --from, or use --count', LIMIT_MAX)
  end
  local only_jobs = given.jobs or given.job
  local jobs = (only_jobs or not filter.from and cli.format ~= 'raw') and read_jobs(given) or {}
  local timers, next_key = {}, nil
  if not only_jobs then timers, next_key = read_timers(filter, limit or LIMIT) end
  if has_next then return cli.show { jobs = jobs, timers = timers, next = next_key } end
  show(JOB_COLUMNS, jobs)
  if jobs[1] and timers[1] then cli.print '\n' end
  show(TIMER_COLUMNS, timers)
  if not jobs[1] and not timers[1] and cli.format == 'table' then cli.print(only_jobs and 'no jobs\n' or 'no timers\n') end
  if next_key then cli.note(('more timers follow, from the key %s: use --from, or --count\n'):format(next_key)) end
  return wants_all and next_key and cli.NO or nil
end

---@param filter kv.TimerFilter
local function count(filter)
  local rows, by_name, total = {}, {}, 0
  each_page('app.count_timers', filter, function(page)
    for _, part in ipairs(page.procedures) do
      local row = by_name[part.procedure]
      total = total + part.timers
      if row then
        row.timers, row.failing = row.timers + part.timers, row.failing + part.failing
        row.first_due_in_s = math.min(row.first_due_in_s, part.first_due_in_s)
      else
        by_name[part.procedure], rows[#rows + 1] = cli.record('procedure timers failing first_due_in_s', part), part.procedure
      end
    end
    cli.progress(total, 0)
  end)
  cli.progress()
  table.sort(rows)
  for i, name in ipairs(rows) do rows[i] = by_name[name] end
  if rows[1] or cli.format ~= 'table' then cli.show(rows) else cli.print 'no timers\n' end
end

---@param given table
---@param filter kv.TimerFilter
---@return integer exit_code
local function cancel(given, filter)
  local total = 0
  local selects_timers = filter.from or filter.procedure or filter.failing
  if given.limit or given.count or given.jobs or not given.job == not selects_timers then
    cli.usage "--cancel needs either a --job, or timers: a key, --prefix, --procedure or --failing. --prefix '' is all timers"
  elseif given.job then
    total = cli.call('app.cancel_job', { namespace = given.namespace, name = given.job }).cancelled
  else
    each_page('app.cancel_timers', filter, function(page)
      total = total + page.cancelled
      cli.progress(total, 0)
    end)
    cli.progress()
  end
  if total == 0 and (given.job or given.key) then
    local what = given.job and 'job' or "timer of the app's procedures (for a job, write --job NAME)"
    cli.fail(cli.NO, 'there is no such %s: see flotilla app timers -n %s', what, given.namespace)
  end
  cli.show { cancelled = total }
  return cli.OK
end

---@param given table
---@param key string?
---@return integer? exit_code
return function(given, key)
  given.key = key
  if not given.namespace then cli.usage('name the namespace of the app: -n NAME') end
  local filter = filter_of(given)
  if (given.jobs or given.job) and (filter.from or given.count) then cli.usage 'keys and --count select timers, and no jobs' end
  if given.cancel then return cancel(given, filter) end
  for _, ns in ipairs(cli.ask 'namespace.list' or {}) do
    if ns.name == given.namespace and ns.paused then cli.warn('they are paused: `flotilla app resume -n %s` starts them', ns.name) end
  end
  if given.count then return count(filter) end
  return list(given, filter)
end
