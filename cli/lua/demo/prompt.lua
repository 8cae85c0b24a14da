-- The prompt of `flotilla demo --stay`: it stops, pauses and partitions the nodes, and runs every command of this program.

local cli = require 'cli'
local posix = require 'posix'
local traffic = require 'demo.traffic'

local HELP = [[
  kill N     kill -9 of store N          stop N     stop it cleanly
  start N    start it again              add        one more joins
  pause N    suspend its process         resume N   resume it
  partition 1,2 | 3,4,5                  these sides cannot reach each other, until you type: heal
  load zipf  continuous reads and writes with hot keys; load uniform: without hot keys
  load       show load statistics        load off   end it
  load S     write for S seconds, then look for every write; quit: end the cluster
and every command of flotilla: store list, region list, policy decisions, kv get KEY, help
]]
local SIGNALS = { kill = posix.SIGKILL, stop = posix.SIGTERM, pause = posix.SIGSTOP, resume = posix.SIGCONT }

local prompt = {}

---@alias demo.Session { cluster: demo.Cluster, load: demo.Load, traffic: demo.Traffic }

---@param format string
local function say(format, ...) cli.print(format:format(...) .. '\n') end

---@param text string
---@return number?
local function leading_number(text) return tonumber(text:match '^%+?%d+' or '') end

--- Parses '1,2 | 3'. Stores that it does not name are on side 0.
---@param cluster demo.Cluster
---@param text string
---@return integer[]? sides  by the numbers of the nodes; nil: the text is malformed, or has only one side
local function sides_of(cluster, text)
  if text:find '[^%d|, \t]' then return nil end
  local sides, side = {}, 0
  for part in text:gmatch '[^|]+' do
    side = side + 1
    for store in part:gmatch '%d+' do
      local node = cluster:find(tonumber(store))
      if not node or sides[node.number] then return nil end
      sides[node.number] = side
    end
  end
  for i = 2, #cluster.nodes do
    if sides[i] ~= sides[1] then return sides end
  end
end

---@param cluster demo.Cluster
---@param sides integer[]
local function set_sides(cluster, sides)
  for i, node in ipairs(cluster.nodes) do node.side = sides[i] or 0 end
  cluster:apply_sides()
end

---@type table<string, fun(s: demo.Session, rest: string): any>
local COMMANDS = {}

function COMMANDS.load(s, how)
  local seconds = leading_number(how)
  if how == 'zipf' or how == 'uniform' then
    s.traffic:start(s.cluster:endpoints(), how)
  elseif how == '' or how == 'off' then
    s.traffic:report()
    if how == 'off' then s.traffic:stop() end
  elseif seconds then
    s.load:start()
    s.load:run(seconds)
    s.load:finish()
    s.load:verify()
    say('%d keys looked for: %d are missing, %d wrong', s.load.verified, s.load.missing, s.load.wrong)
  else
    say 'load zipf, load uniform, load off, load, or load SECONDS'
  end
end

function COMMANDS.partition(s, text)
  local sides = sides_of(s.cluster, text)
  if not sides then
    return say('usage: partition 1,2 | 3 (at least two sides, each of the %d stores at most once; unlisted stores form another side)',
      #s.cluster.nodes)
  end
  set_sides(s.cluster, sides)
  say 'a region stays available on the side with its majority; clients still reach all stores'
end

function COMMANDS.heal(s) set_sides(s.cluster, {}) end

function COMMANDS.add(s)
  local node = s.cluster:add()
  if not node then return end
  say('store %d has joined: it gets its share now, see store list', node.store)
  if s.cluster:is_partitioned() then s.cluster:apply_sides() end
end

---@param cluster demo.Cluster
---@param node demo.Node
---@param word string  'start', or one of SIGNALS
local function run_on_node(cluster, node, word)
  if word == 'start' then
    if node.pid then return say('store %d runs', node.store) end
    cluster:start(node)
    if cluster:is_partitioned() then cluster:apply_sides() end -- the new process does not know of the partition
  elseif not node.pid then
    say('store %d does not run', node.store)
  elseif word == 'kill' or word == 'stop' then
    cluster:stop(node, SIGNALS[word])
  else
    posix.C.kill(node.pid, SIGNALS[word])
  end
end

---@param s demo.Session
---@param line string
local function run_line(s, line)
  local word, rest = line:match '(%S+)%s*(.*)'
  if not word then return end
  if COMMANDS[word] then return COMMANDS[word](s, rest) end
  local node = (word == 'start' or SIGNALS[word]) and s.cluster:find(leading_number(rest))
  if node then return run_on_node(s.cluster, node, word) end
  if word == '?' or word == ':help' then return cli.print(HELP) end
  s.cluster:run(line)
end

--- Runs until Ctrl-C, Ctrl-D or "quit".
---@param cluster demo.Cluster
---@param load demo.Load
function prompt.run(cluster, load)
  local s = { cluster = cluster, load = load, traffic = traffic.new() }
  cli.print(HELP)
  cli.finally(function() s.traffic:stop() end, function()
    while not cli.is_interrupted() do
      cli.write 'demo> '
      local line = cli.primitive 'read_line'
      if not line or line == 'quit' then break end
      cli.attempt(run_line, s, line)
    end
  end)
end

return prompt
