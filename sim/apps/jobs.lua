-- One job after the other adds 1 to some counters. A periodic timer runs beside them. procedures/jobs.lua checks:
--
-- 1. A job has done exactly the keys that it counts, each once, and nothing of a key that fails or is refused.
-- 2. `done` runs once, after the last key. After the faults every job ends.
-- 3. A periodic timer runs at most once in a period, and goes on after a refusal.
-- 4. A start with `replace = false` leaves exactly the unfinished jobs alone.

local random = math.random

local OBSTACLES = { 'none', 'none', 'error', 'refusal' }

---@param a sim.Actor
local function count(a)
  local counters, period_ms = random(12), random(200, 1000) * (a.host.is_short and 1 or 10)
  local function advance(may_start) return a:call('advance', may_start, random(6), OBSTACLES[random(#OBSTACLES)], random(counters)) end
  a:await('the counters exist', function() return a:call('create', counters, period_ms) end)
  if random(2) == 1 then a.host.split(('count/%02d'):format(random(counters))) end
  while not a.is_calm do
    advance(true)
    a:rest(3)
  end
  a:await('the job is done', function() return advance(false) == 'done' end)
  local ticks = a:await('the ticks are read', function() return a:call 'ticks' end)
  a:await('the periodic timer runs', function() return (a:call 'ticks' or 0) > ticks end)
  a:await('a job has deleted the counters', function() return a:call 'remove' end)
end

---@return fun(a: sim.Actor)[]
return function() return { random(3) > 1 and count or nil } end
