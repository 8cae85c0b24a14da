-- The administrator pauses the app once, and resumes it.
--
-- 1. A pause lasts until it is resumed, through every change of the PD leader.
-- 2. A second after all nodes know of it, no timer runs. In a still namespace no value expires, and tx.now does not advance.
-- 3. After the pause the timer runs, and the value expires.

local random = math.random

---@param a sim.Actor
---@param is_still boolean
local function check_listing(a, is_still)
  for _, ns in ipairs(a:command('namespace.list', {}) or {}) do
    assert(ns.name ~= a.NAMESPACE or ns.paused == (is_still and 'timers, expiry' or 'timers'), 'a pause has ended by itself')
  end
end

---@param a sim.Actor
local function pause_once(a)
  a:rest(5)
  local now_ms = a:await('the app answers', function() return a:call 'look' end).now
  local is_still = random(2) == 1
  if random(2) == 1 then a.host.split 'pause/c' end
  a:await('the app is paused', function() return a:command('app.pause', { still_ms = is_still and now_ms or 0 }) end)
  local function all_know() return a.host.paused_nodes() == a.host.nodes end
  a:await('all nodes know of the pause', all_know)
  a:sleep(1500) -- a sweeper looks once a second
  a:await('all nodes still know of the pause', all_know)
  a:await('the timer is set', function() return a:call('arm', random(300)) end)
  if random(2) == 1 then a.host.split 'pause/d' end -- these regions begin in the pause
  for _ = 1, random(3, 10) do
    a:rest(3)
    check_listing(a, is_still)
    local seen = a:call(random(2) == 1 and 'look' or 'note')
    assert(not (seen and seen.has_rung), 'a timer has run during a pause')
    assert(not (seen and is_still) or seen.has_value and seen.now <= now_ms, 'time has passed in a still namespace')
  end
  if random(2) == 1 then -- no new leader then makes up for one that misses the end of the pause
    a:await('the faults have ended', function() return a.is_calm end)
    a:sleep(1500)
  end
  repeat -- an earlier copy of the pause may arrive late
    local is_last = a.is_calm
    a:await('the timer has run, and the value has expired', function()
      local seen = a:command('app.pause', { paused = false }) and a:call 'look'
      return seen and seen.has_rung and not seen.has_value
    end)
    a:await('the faults have ended', function() return a.is_calm end)
  until is_last
end

---@return fun(a: sim.Actor)[]
return function() return { random(3) == 1 and pause_once or nil } end
