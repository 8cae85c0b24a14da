-- Runs the shipped Lua of continuous backup and of the standby in a simulation (README.md).

local USAGE = [[
usage: luajit sim/backup/run.lua [--seed N] [--seeds COUNT] [--stress KIND] [--trace | --steps] [--lines]
       luajit sim/backup/run.lua --mistakes

  --seed N        the first seed (default: 1)
  --seeds COUNT   how many to run (default: 1)
  --stress KIND   gives each storm this kind of fault (faults.lua), such as 'rollbacks'
  --trace         prints the faults, and all that the processes say. A single seed that fails prints the end of that anyway
  --steps         also prints each request, and each state of the first cluster
  --lines         prints the lines of the program that no seed has reached
  --mistakes      plants the mistakes of mistakes.lua in turn; the checks must find each

Exits with 1 if a seed has failed, and with 3 if all were void.
]]

local root = arg[0]:gsub('sim/backup/run%.lua$', '')
package.path = ('%ssim/?.lua;%scli/lua/?.lua;%slua/?.lua'):format(root, root, root)
jit.off() -- each process has new functions, so compiling them does not pay
collectgarbage('setpause', 400)
io.stdout:setvbuf 'line'

local lines = require 'backup.lines'
local process = require 'backup.process'
local story = require 'backup.story'
local values = require 'backup.values'
local world = require 'backup.world'

local TRACE_LINES, MISTAKE_SEEDS = 60, 300
local ENOUGH = { writes = 50, restores = 4, ['trial promotions'] = 10, faults = 3 } -- else a run is void

local given = { seed = 1, seeds = 1, stress = '', trace = false, steps = false, lines = false, mistakes = false }
while arg[1] do
  local name = table.remove(arg, 1):match '^%-%-(.*)'
  local value = given[name] == false or given[name] and table.remove(arg, 1)
  if type(given[name]) == 'number' then value = tonumber(value or '') end
  if not value then
    io.stderr:write(USAGE)
    os.exit(2)
  end
  given[name] = value
end

---@param seed integer
---@param stress string?
---@return backup.World
---@return string? failure
local function run(seed, stress)
  local w = world.new(seed)
  values.forget_json()
  w.shows_steps, w.stress = given.steps, stress
  return w, w:run(story.tell)
end

---@return integer exit_code
local function run_seeds()
  local totals, verdicts = {}, { passed = 0, failed = 0, void = 0 }
  for seed = given.seed, given.seed + given.seeds - 1 do
    local w, failure = run(seed, given.stress)
    local verdict = failure and 'failed' or 'passed'
    for what, least in pairs(ENOUGH) do verdict = not failure and (w.counts[what] or 0) < least and 'void' or verdict end
    for what, count in pairs(w.counts) do totals[what] = (totals[what] or 0) + count end
    verdicts[verdict] = verdicts[verdict] + 1
    local shown = (given.trace or given.steps) and #w.trace or failure and given.seeds == 1 and TRACE_LINES or 0
    for i = math.max(#w.trace - shown + 1, 1), #w.trace do print(w.trace[i]) end
    local options = ('--seed %.0f%s --trace'):format(seed, given.stress ~= '' and (" --stress '%s'"):format(given.stress) or '')
    if failure then print(('FAILED: seed %.0f: %s\nrepeat: luajit %s %s'):format(seed, failure, arg[0], options)) end
  end
  for what, count in values.pairs(totals) do io.write(what, ' ', count, '; ') end
  print(('\n%d passed, %d failed, %d void'):format(verdicts.passed, verdicts.failed, verdicts.void))
  return verdicts.failed > 0 and 1 or verdicts.passed == 0 and 3 or 0
end

---@return integer exit_code
local function plant_mistakes()
  local code = 0
  for _, mistake in ipairs(require 'backup.mistakes') do
    local seed, failure = mistake.seed - 1, ''
    process.plant(mistake.module, mistake.old, mistake.new)
    while not failure:find(mistake.shows_as) and seed < mistake.seed + MISTAKE_SEEDS do
      seed = seed + 1
      failure = select(2, run(seed, mistake.stress)) or ''
    end
    local is_found = failure:find(mistake.shows_as)
    print(('%s: %s'):format(mistake.name, is_found and ('seed %d: %s'):format(seed, failure:match '[^\n]*') or 'NOT FOUND'))
    code = is_found and code or 1
  end
  return code
end

if given.lines then
  process.load = lines.load
  lines.record()
end
local code = given.mistakes and plant_mistakes() or run_seeds()
if given.lines then lines.report() end
os.exit(code)
