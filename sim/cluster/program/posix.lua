-- Takes the place of cli/lua/posix.lua in a simulated process. sim/cluster/program_calls.c has the primitives.

require 'client' -- as the shipped module does
local cli = require 'cli'

local posix = {}

local JOB_MS, SLOW_JOB_MS, SLOW_SHARE = 20, 3000, 0.03

---@class sim.Job
---@field f (fun(): string?)?  nil: it has ended
---@field due_at number
---@field text string?

---@return number ms
function posix.now() return cli.primitive 'now' end

function posix.avoid_huge_pages() end
function posix.host_name() return 'sim' end
function posix.own_program() return 'flotilla' end

---@return integer? pid, integer? exit_code
function posix.reap()
  local child = cli.primitive 'reap' or {}
  return child.pid, child.code
end

--- The function runs in this process, at the first poll after a random time.
---@param f fun(): string?
---@return sim.Job
function posix.start_job(f)
  local longest = cli.primitive 'draw' < SLOW_SHARE and SLOW_JOB_MS or JOB_MS
  return { f = f, due_at = posix.now() + math.floor(longest * cli.primitive 'draw') }
end

---@param job sim.Job
function posix.kill_job(job) job.f = nil end

---@param job sim.Job
---@param wait_ms number?
---@return boolean? has_ended
---@return string? text
function posix.poll_job(job, wait_ms)
  cli.attempt(cli.sleep, math.max(math.min(job.due_at - posix.now(), math.ceil(wait_ms or 0)), 0)) -- a signal only ends the wait
  if posix.now() < job.due_at then return nil end
  if job.f then
    local ok, text = pcall(job.f)
    if not ok and type(text) ~= 'table' then error(text, 0) end
    job.f, job.text = nil, ok and (text or '') or nil
  end
  return true, job.text
end

return posix
