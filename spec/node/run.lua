-- Runs scenarios (scenarios.lua) under load, while regions change (churn.lua), and checks the result of each:
--
--   start --> load -----------------------------------------------> end of the load --> linearizable? replicas equal?
--                  begin fault -- a few seconds -- proof that it took effect -- heal -- writes work?
--
--   luajit run.lua DIR ROUNDS WORDS GROUP GROUPS       called by tests/faults/node-faults.sh
--
-- Runs the scenarios whose names contain WORDS and that belong to GROUP (1 to GROUPS). Writes its counts to DIR/counts,
-- from which totals.lua makes the verdict.
local here = arg[0]:match '^(.*)/' or '.'
package.path = here .. '/?.lua;' .. here .. '/../../client/lua/?.lua;' .. package.path
math.randomseed(tonumber(os.getenv 'FAULTS_SEED') or 1)
local cluster, network, shell = require 'cluster', require 'network', require 'shell'

-- FAULT_S: how long a fault lasts if its scenario has no `lasts`. LOADS: number of processes that run load.lua.
local FAULT_S, LOADS = 3, 3
local ANSWERS_MIN = 500 -- a run with fewer answered operations is void

-- ---- The load -------------------------------------------------------------------------------------------------

-- Starts the processes that run load.lua, and one that runs assertions.lua. Returns their standard inputs: each
-- process ends when its own is closed.
local function start_load(c, s, number)
  local pipes, dir = {}, c.dir
  shell.run('rm -f %s/history.? %s/assertions', dir, dir) -- of the previous scenario
  for i = 1, LOADS do
    pipes[i] = assert(io.popen(('LUA_PATH=%q luajit %s/load.lua %s %s/history.%d %d %d %s 2>%s/load.%d'):format(
      package.path, here, c:endpoints(i), dir, i, number, i, s.stale_ms or '', dir, i), 'w'))
  end
  pipes[LOADS + 1] = assert(io.popen(('LUA_PATH=%q luajit %s/assertions.lua %s %s/author.key %d >%s/assertions 2>%s/load.%d'):format(
    package.path, here, c:endpoints(1), dir, number, dir, dir, LOADS + 1), 'w'))
  return pipes
end

-- Waits until each process of the load has had an answer. After a slow start, a short scenario would be void.
local function wait_for_load(dir)
  shell.await(30, 'the load gets answers', function()
    for i = 1, LOADS do
      if not shell.read(('%s/history.%d'):format(dir, i)):find '"outcome":"ok"' then return false end
    end
    return shell.read(dir .. '/assertions') ~= ''
  end)
end

local function start_churn(c, number)
  return assert(io.popen(('LUA_PATH=%q luajit %s/churn.lua %s %d %d >%s/churn 2>&1'):format(
    package.path, here, c:endpoints(1), number, c.count > 3 and 1 or 0, c.dir), 'w'))
end

local changed = { splits = 0, merges = 0, transfers = 0, moves = 0 } -- successful changes of all scenarios
local churned = { all = 0, with_moves = 0 } -- number of scenarios whose changes were counted

--- Ends the churn, counts its changes, and returns its summary.
local function stop_churn(c)
  c.churn:close()
  c.churn = nil
  local output = shell.read(c.dir .. '/churn')
  if not output:find '^%d+ splits' then error('churn failed: ' .. output, 0) end
  local summary = output:match '[^\n]*'
  for number, kind in summary:gmatch '(%d+) (%a+)' do changed[kind] = changed[kind] + number end
  churned.all = churned.all + 1
  if c.count > 3 then churned.with_moves = churned.with_moves + 1 end
  return summary
end

--- Ends the load. Returns the checker's summary and the number of answered operations. Raises an error if the history
--- is not linearizable. With s.stale_ms, raises one if it is linearizable: the checker must find the stale reads.
local function stop_load_and_check(pipes, dir, s)
  for _, pipe in ipairs(pipes) do pipe:close() end -- waits for the process
  local output = shell.run('cat %s/load.?', dir)
  if output ~= '' then error('the load failed: ' .. output, 0) end
  local code, out = shell.run('%s --merge --quiet --min-ops %d %s/history.? >%s/verdict; echo $?; cat %s/verdict',
    os.getenv 'HISTORY_CHECK', ANSWERS_MIN, dir, dir, dir):match '^(%d+)\n(.*)'
  -- the checker exits with 0 if the history is linearizable, and with 1 if it is not
  if tonumber(code) ~= (s.stale_ms and 1 or 0) then error(out, 0) end
  local verdict = out:match 'all files: ([^\n]*)$'
  return verdict, tonumber(verdict:match '(%d+) answered')
end

--- Returns the summary of assertions.lua.
local function assertions_of(dir)
  return shell.read(dir .. '/assertions'):match '^begun\n([^\n]+)' or error('the assertions were not checked', 0)
end

--- Returns the longest time in seconds without an acknowledged write. It is printed but has no limit.
local function longest_pause(dir)
  local times, longest = {}, 0
  for i = 1, LOADS do
    for line in io.lines(('%s/history.%d'):format(dir, i)) do
      if line:find '"value"' and line:find '"outcome":"ok"' then times[#times + 1] = tonumber(line:match '"return":(%d+)') end
    end
  end
  table.sort(times)
  for i = 2, #times do longest = math.max(longest, times[i] - times[i - 1]) end
  return longest / 1e9
end

-- ---- Scenarios ------------------------------------------------------------------------------------------------

local operations = 0 -- number of operations whose responses were checked

-- Runs scenario `s` on cluster `c`. `number` determines the keys. Returns a summary. Raises an error if a check fails.
local function run(s, c, number)
  c.leader = c:find_leader()
  for _, i in ipairs(c:nodes_with_replicas()) do
    if i ~= c.leader then c.other = i end
  end
  c.starts = 0
  c.load = start_load(c, s, number)
  c.churn = start_churn(c, number)
  wait_for_load(c.dir)
  shell.sleep(0.5)
  s.begin(c)
  shell.sleep(s.lasts or FAULT_S)
  local proof = s.proof(c)
  for _ = 1, 10 do -- on a busy machine the effect, or the node's answer about it, comes later
    if proof then break end
    shell.sleep(1)
    proof = s.proof(c)
  end
  if s.heal then s.heal(c) end
  local took = c:wait_for_write()
  shell.sleep(0.5)
  local changes = stop_churn(c)
  local verdict, answered = stop_load_and_check(c.load, c.dir, s)
  operations = operations + answered
  if not proof then error('void: nothing shows that the fault took effect', 0) end
  -- a node learns of a failed flush up to a second later, so it may have exited after `heal`
  if s.shortage then c:restart_ended() end
  for i in pairs(c.pids) do c:check_running(i) end
  return ('%s; %s; writes paused for %.1f s and worked %.1f s after the fault ended; %s; %s; %s'):format(
    proof, changes, longest_pause(c.dir), took, verdict, assertions_of(c.dir), c:wait_until_equal())
end

-- Returns why a scenario cannot run on this machine; nil if it can.
local function why_skipped(s, c)
  if s.needs == 'network' and not network.own then return 'no network namespaces here, or no ip (package iproute2)' end
  if s.needs == 'delay' and not network.can_delay then return 'no network namespaces or no /dev/net/tun here' end
  -- the second line of `mount_error` is the output of the command that has failed
  if s.needs == 'disk' and not c.can_lose_power then return 'no mount: ' .. tostring(c.mount_error):match '[^\n]*\n?([^\n]*)' end
end

local function shuffle(list)
  for i = #list, 2, -1 do
    local k = math.random(i)
    list[i], list[k] = list[k], list[i]
  end
end

local base, rounds, words = arg[1], tonumber(arg[2]), arg[3]
local group, groups = tonumber(arg[4]), tonumber(arg[5])
local count = { ok = 0, FAIL = 0, SKIP = 0 }
local c -- the cluster: scenarios share it, until one fails, has `ends`, or needs another number of nodes

-- Runs a scenario if this machine can. Returns 'ok' and the summary, or 'SKIP' and the reason.
local function try(s, number)
  if not c.begun then c:begin() end
  local why = why_skipped(s, c)
  if why then return 'SKIP', why end
  return 'ok', run(s, c, number)
end

-- Ends the load, the faults and the cluster.
local function finish()
  for _, pipe in ipairs(c.load or {}) do pcall(pipe.close, pipe) end
  if c.churn then pcall(c.churn.close, c.churn) end
  network.heal()
  pcall(c.finish, c) -- errors do not matter: processes and mounts end with the Linux namespaces of this run
  c = nil
end

-- Runs a scenario and prints its result. Reuses the current cluster if it has `nodes` nodes; otherwise makes a new one.
local function run_and_report(s, number, nodes)
  local began = shell.now()
  if c and c.count ~= nodes then finish() end
  c = c or cluster.new(('%s/%d'):format(base, number), nodes)
  local returned, result, output = pcall(try, s, number)
  if not returned then result, output = 'FAIL', result end
  count[result] = count[result] + 1
  if result == 'SKIP' then
    print(('SKIP: %s: %s'):format(s.name, output))
  else
    print(('%-4s %s (%.1f s)\n     %s'):format(result, s.name, shell.now() - began, output))
  end
  io.flush()
  if result == 'FAIL' or s.ends then finish() end
end

network.make()
local scenarios = require 'scenarios'
for round = 1, rounds do
  if round > 1 then shuffle(scenarios) end
  for i, s in ipairs(scenarios) do
    local nodes = s.nodes or (s.with_moves and round % 2 == 0 and 4 or 3)
    if (i - 1) % groups + 1 == group and s.name:find(words, 1, true) then run_and_report(s, round * 100 + i, nodes) end
  end
end
if c then finish() end
local lines = {}
for _, counts in ipairs { count, changed, churned, { operations = operations } } do
  for name, number in pairs(counts) do lines[#lines + 1] = ('%s %d\n'):format(name, number) end
end
shell.write(base .. '/counts', table.concat(lines))
os.exit(0)
