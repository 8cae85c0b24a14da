-- The cluster of `flotilla demo`. Each node is a process of this program, so kill -9 ends it like a real one.
--
--   dir/1/     the data of the first node     dir/1.log   its log
--   dir/1.lua  its config                     dir/1.out   its standard output and errors

local cli = require 'cli'
local client = require 'client'
local posix = require 'posix'

local READY_MS, ELECTION_MS, STOP_MS, OUTPUT_BYTES_SHOWN = 20000, 20000, 10000, 1500

-- Regions split early, so that there are several after a few seconds of load.
local CONFIG = [[
return {
  data_dir = '$path',
  address = '$address',
  http = { address = '$http', data_api = true },
  log = { file = '$path.log' },
  memory_bytes = '256MiB',
  storage = { segment_bytes = '16MiB' },
  allow_faults = true,
  $membership, labels = 'zone=$zone' },
  policy = { interval_ms = '1s', params = {
    split = { max_bytes = 4 * 1024 * 1024, max_ops = 400, min_bytes = 65536, settle_ms = 5000 },
    placement = { max_down_ms = 10000, weigh_ops = 200 }, pd = { cooldown_ms = 5000 },
  } },
}
]]

---@class demo.Node
---@field number integer
---@field store number  its number, or for a node that has joined, the id that the cluster has chosen
---@field path string  of its data
---@field address string
---@field http string
---@field zone string
---@field membership string?  the part of its config that founds or joins the cluster
---@field pid integer?  nil: it does not run
---@field side integer  of a partition: nodes on different sides get no messages from each other

---@class demo.Cluster
---@field dir string?
---@field program string?
---@field zones integer
---@field nodes demo.Node[]
---@field sleep fun(ms: number)  the demo replaces it, so that its load runs during waits
local cluster = { NODES_MAX = 7 }

---@param zones integer
---@return demo.Cluster
function cluster.new(zones) return setmetatable({ zones = zones, nodes = {}, sleep = posix.sleep }, { __index = cluster }) end

-- ---- Processes ----

--- Returns the next `count` nodes, with free ports.
---@param count integer
---@return demo.Node[]
function cluster:plan_nodes(count)
  local nodes, ports, problem = {}, posix.free_ports(2 * count)
  if problem then cli.fail(cli.FAILED, 'no free ports on 127.0.0.1: %s', problem) end
  for i = 1, count do
    local number = #self.nodes + i
    nodes[i] = {
      number = number, store = number, side = 0, path = self.dir .. '/' .. number,
      address = '127.0.0.1:' .. ports[2 * i - 1], http = '127.0.0.1:' .. ports[2 * i],
      zone = string.char(('a'):byte() + (number - 1) % self.zones),
    }
  end
  return nodes
end

---@param node demo.Node
---@param command 'init'|'start'
---@return integer pid
function cluster:spawn(node, command)
  local config = node.path .. '.lua'
  local fields = setmetatable({ path = node.path:gsub("['\\\n]", '\\%0') }, { __index = node })
  local problem = command == 'init' and posix.write(config, (CONFIG:gsub('%$(%l+)', fields)))
  if problem then cli.fail(cli.FAILED, 'could not write %s: %s', config, problem) end
  return cli.primitive('start_node', { program = self.program, command = command, config = config, output = node.path .. '.out' })
end

--- Prints what a node has printed, and fails with a message.
---@param node demo.Node
local function fail_with_output(node, ...)
  cli.note(posix.read(node.path .. '.out', OUTPUT_BYTES_SHOWN))
  cli.fail(cli.FAILED, ...)
end

--- Makes the data directories of the first nodes.
---@param count integer
---@param dir string?  must not exist; nil: a temporary folder
function cluster:create(count, dir)
  posix.C.unsetenv 'FLOTILLA_CERTS' -- the demo does not encrypt
  local problem
  self.program, problem = posix.own_program()
  if problem then cli.fail(cli.FAILED, 'could not find this program: %s', problem) end
  self.dir, problem = posix.make_folder(dir or (posix.variable 'TMPDIR' or '/tmp') .. '/flotilla-demo-XXXXXX', not dir)
  if problem then cli.fail(cli.FAILED, 'could not make %s: %s', self.dir, problem) end
  self.nodes = self:plan_nodes(count)
  local stores = ''
  for i, node in ipairs(self.nodes) do stores = stores .. ("    { id = %d, address = '%s' },\n"):format(i, node.address) end
  for i, node in ipairs(self.nodes) do
    node.membership = ("init = { store_id = %d, cluster_id = '%032x' },\n  cluster = { stores = {\n%s  }")
      :format(i, posix.C.getpid(), stores)
    local _, code = posix.reap(self:spawn(node, 'init'))
    if code ~= 0 then fail_with_output(node, 'could not make the data directory of store %d', i) end
  end
  -- To reap a child with much memory can take seconds. The load would show a pause that the cluster has not caused.
  cli.primitive 'let_kernel_reap'
end

---@param node demo.Node
---@return any db  nil: it does not answer
local function connect(node) return node.pid and client.flotilla.open { endpoint = node.address, timeout_ms = 2000, connect_ms = 1000 } end

--- Runs an admin verb on one node.
---@param node demo.Node
---@param verb string
---@param arguments string?  JSON
---@return table? answer
local function ask(node, verb, arguments)
  local db = connect(node)
  if not db then return nil end
  local answer = db:admin(verb, arguments)
  db:close()
  return answer and (cli.json(answer) or {})
end

--- Starts a node, and waits until it answers.
---@param node demo.Node
function cluster:start(node)
  node.pid = self:spawn(node, 'start')
  for _ = 1, READY_MS, 20 do
    local db = connect(node)
    if db then return db:close() end
    if not posix.exists(node.pid) then
      node.pid = nil
      break
    end
    self.sleep(20)
  end
  fail_with_output(node, 'node %d did not start; its log is %s.log', node.number, node.path)
end

--- Sends a signal that ends a node, and waits until its process is gone.
---@param node demo.Node
---@param signal integer
function cluster:stop(node, signal)
  if not node.pid then return end
  posix.C.kill(node.pid, signal)
  local waited_ms = 0
  while posix.exists(node.pid) do
    if waited_ms == STOP_MS then posix.C.kill(node.pid, posix.SIGKILL) end
    self.sleep(10)
    waited_ms = waited_ms + 10
  end
  node.pid = nil
end

--- Starts one more node, which joins the cluster.
---@return demo.Node?  nil: it did not start
function cluster:add()
  if #self.nodes == cluster.NODES_MAX then cli.fail(cli.FAILED, 'the demo supports at most %d stores', cluster.NODES_MAX) end
  local node = self:plan_nodes(1)[1]
  node.membership = ("cluster = { join = '%s'"):format(self:endpoints())
  local init = self:spawn(node, 'init')
  while posix.exists(init) do self.sleep(20) end -- it gives up after 30 s, and then the start fails
  if cli.attempt(self.start, self, node) ~= cli.OK then return self:stop(node, posix.SIGKILL) end
  node.store = tonumber((ask(node, 'status') or {}).node_id or 0) or 0
  table.insert(self.nodes, node)
  return node
end

-- ---- The whole cluster ----

---@param store number?
---@return demo.Node?
function cluster:find(store)
  for _, node in ipairs(self.nodes) do
    if node.store == store then return node end
  end
end

--- Waits until a node leads regions.
---@return demo.Node?
function cluster:wait_for_leader()
  for _ = 0, ELECTION_MS, 50 do
    for _, node in ipairs(self.nodes) do
      if ((ask(node, 'status') or {}).leads or 0) > 0 then return node end
    end
    self.sleep(50)
  end
end

--- Returns the number of regions, if every key belongs to one, and all their replicas are alive and up to date.
---@return integer?
function cluster:regions_if_whole()
  for _, node in ipairs(self.nodes) do
    local check = ask(node, 'region.check')
    if check and check.ok then return check.regions end
  end
end

---@return boolean
function cluster:is_partitioned()
  for _, node in ipairs(self.nodes) do
    if node.side ~= self.nodes[1].side then return true end
  end
  return false
end

--- Makes every running node drop its messages to the nodes on other sides.
function cluster:apply_sides()
  for _, node in ipairs(self.nodes) do
    local others = {}
    for _, other in ipairs(self.nodes) do others[#others + 1] = other.side ~= node.side and other.store or nil end
    if node.pid and not ask(node, 'net.cut', ('{"stores":"%s"}'):format(table.concat(others, ','))) then
      cli.print(('store %d does not answer: its connections stay as they are\n'):format(node.store))
    end
  end
end

--- Clients try the first endpoint first. So in a partition it is a node that reaches the PD leader, as plan.last must.
---@return string
function cluster:endpoints()
  local addresses = {}
  for i, node in ipairs(self.nodes) do addresses[i] = node.address end
  for _, node in ipairs(self:is_partitioned() and self.nodes or {}) do
    if ask(node, 'plan.last') then break end
    table.insert(addresses, (table.remove(addresses, 1)))
  end
  return table.concat(addresses, ',')
end

--- Runs a command of this program, such as 'region list', on the cluster.
---@param line string
function cluster:run(line)
  local words = { 'flotilla' }
  for word in line:gmatch '[^ \t]+' do words[#words + 1] = word end
  posix.C.setenv('FLOTILLA_ENDPOINT', self:endpoints(), --[[ overwrite ]] 1)
  -- `lock` and `elect` switch the reaping off, to get the exit code of their command.
  cli.finally(function() cli.primitive 'let_kernel_reap' end, cli.primitive, 'run_words', { words = words })
end

return cluster
