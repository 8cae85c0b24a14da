-- flotilla: lib/app_timers.lua
--
-- Lists and cancels the timers and jobs of an app. A namespace may have millions of timers, so each function does one page.

local db = require 'lib.db'
local error_codes = require 'lib.error_codes'

local app_timers = {}

local CANCEL_KEYS = 1000 -- of one call
local DOT = ('.'):byte()

---@class kv.Timer
---@field key string
---@field procedure string
---@field due_in_s number  below 0: it is late
---@field every_s? number
---@field failures integer
---@field arguments? any[]  only from the node, for a built-in procedure

---@class kv.TimerFilter
---@field namespace string
---@field from? string
---@field to? string
---@field procedure? string
---@field failing? boolean

--- Returns the next timers that pass the filter, perhaps none. Those of jobs are left out.
---@param filter kv.TimerFilter
---@param host kv.Host
---@return kv.Timer[]
---@return string? next  the `from` of the next page
local function read_page(filter, host)
  local page, timers = host.call('app.timers', { namespace = filter.namespace, from = filter.from, to = filter.to }), {}
  for _, timer in ipairs(page.timers) do
    local arguments = timer.arguments
    if timer.procedure == '.every' and type(arguments[1]) == 'string' and type(arguments[2]) == 'number' then
      timer.procedure, timer.every_s = arguments[1], arguments[2] / 1000
    end
    if arguments then timer.arguments = nil end
    local passes = timer.procedure == (filter.procedure or timer.procedure) and (timer.failures > 0 or not filter.failing)
    if passes and timer.procedure ~= '.job' then timers[#timers + 1] = timer end
  end
  return timers, page.next
end

---@param filter kv.TimerFilter
---@param host kv.Host
---@return { timers: kv.Timer[], next: string? }
function app_timers.list(filter, host)
  local timers, next_key = read_page(filter, host)
  return { timers = timers, next = next_key }
end

--- Returns a row for each procedure, which counts its timers.
---@param filter kv.TimerFilter
---@param host kv.Host
---@return { procedures: { procedure: string, timers: integer, failing: integer, first_due_in_s: number }[], next: string? }
function app_timers.count(filter, host)
  local timers, next_key = read_page(filter, host)
  local rows, by_name = {}, {}
  for _, timer in ipairs(timers) do
    local row = by_name[timer.procedure] or { procedure = timer.procedure, timers = 0, failing = 0, first_due_in_s = math.huge }
    if row.timers == 0 then by_name[row.procedure], rows[#rows + 1] = row, row end
    row.timers, row.failing = row.timers + 1, row.failing + math.min(timer.failures, 1)
    row.first_due_in_s = math.min(row.first_due_in_s, timer.due_in_s)
  end
  return { procedures = rows, next = next_key }
end

-- Calls a built-in procedure. One that has waited in line for too long has done nothing, and is called again.
---@param host kv.Host
---@param namespace string
---@param procedure string
---@return any ...
local function call(host, namespace, procedure, ...)
  local result, more = db(host, namespace):call(procedure, ...)
  if result == nil then error(('%s: the cluster is too busy for %s: try again'):format(more.code, procedure), 0) end
  return result, more
end

-- Cancels the timers of the keys `first` to `last`, and returns their number. The keys' values count for the budget of a call.
---@param call_cancel fun(keys: string[]): integer
---@param keys string[]
---@param first integer
---@param last integer
---@return integer
local function cancel_some(call_cancel, keys, first, last)
  if last - first < CANCEL_KEYS then
    local is_done, result, code = error_codes.try(call_cancel, { unpack(keys, first, last) })
    if is_done then return result end
    if first == last or code ~= 'CALL_OVER_BUDGET' and code ~= 'TOO_LARGE' then error(result, 0) end
  end
  local middle = math.floor((first + last) / 2)
  return cancel_some(call_cancel, keys, first, middle) + cancel_some(call_cancel, keys, middle + 1, last)
end

--- The timers of built-in procedures stay: they remove rows that nothing else would.
---@param filter kv.TimerFilter
---@param host kv.Host
---@return { cancelled: integer, next: string? }
function app_timers.cancel(filter, host)
  local timers, next_key = read_page(filter, host)
  local keys_of, count = {}, 0
  for _, timer in ipairs(timers) do
    local keys = keys_of[timer.procedure] or {}
    if timer.every_s or timer.procedure:byte() ~= DOT then keys_of[timer.procedure], keys[#keys + 1] = keys, timer.key end
  end
  for procedure, keys in pairs(keys_of) do
    count = count + cancel_some(function(some) return call(host, filter.namespace, '.cancel', procedure, some) end, keys, 1, #keys)
  end
  return { cancelled = count, next = next_key }
end

---@param arguments { namespace: string, from: string? }
---@param host kv.Host
---@return { jobs: flotilla.Job[], next: string? }
function app_timers.jobs(arguments, host)
  local jobs, next_key = call(host, arguments.namespace, '.jobs', arguments.from)
  return { jobs = jobs, next = next_key }
end

---@param arguments { namespace: string, name: string }
---@param host kv.Host
---@return { cancelled: integer }
function app_timers.cancel_job(arguments, host)
  return { cancelled = (call(host, arguments.namespace, '.cancel', '.job', { arguments.name })) }
end

return app_timers
