-- Does the slow part of some work ahead, in child processes, and hands the results over in order.

local cli = require 'cli'

local parallel = {}

local WAIT_MS = 200 -- between two looks for Ctrl-C

---@param job any
---@return string  empty: the job has failed
local function await(job)
  while true do
    local has_ended, text = require('posix').poll_job(job, WAIT_MS)
    if cli.is_interrupted() then cli.fail(cli.INTERRUPTED, 'interrupted') end
    if has_ended then return text or '' end
  end
end

--- Calls use(item, make(item)) for each item, until that returns true. `make` may run in a child process, and what it changes is lost
--- then. If that process fails, `use` gets an empty text.
---@param items { bytes: number }[]
---@param limits { jobs: integer, bytes: number }  of the items that are being made or wait; a larger item runs alone
---@param make fun(item: any): string
---@param use fun(item: any, text: string): any
---@return boolean has_stopped
function parallel.in_order(items, limits, make, use)
  if limits.jobs == 1 or not items[2] then
    for _, item in ipairs(items) do
      if use(item, make(item)) then return true end
    end
    return false
  end
  local posix, jobs, started, bytes = require 'posix', {}, 0, 0
  local function run()
    for i, item in ipairs(items) do
      while started < i or started < math.min(#items, i + limits.jobs - 1) and bytes + items[started + 1].bytes <= limits.bytes do
        local ahead = items[started + 1]
        started, bytes = started + 1, bytes + ahead.bytes
        jobs[started] = posix.start_job(function() return make(ahead) end)
      end
      local text = await(jobs[i])
      jobs[i], bytes = nil, bytes - item.bytes
      if use(item, text) then return true end
    end
    return false
  end
  local ok, result = pcall(run)
  for i = 1, started do
    if jobs[i] then posix.kill_job(jobs[i]) end
  end
  if not ok then error(result, 0) end
  return result
end

return parallel
