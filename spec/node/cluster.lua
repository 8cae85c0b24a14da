-- A cluster of three or four real processes, and the faults that can be applied to them.
--
-- Files of node i:
--   dir/i.lua         config
--   dir/i.out, i.log  output
--   dir/i.machine     how its clock and disk misbehave (machine.c)
--   dir/disk/i        data
--
-- Every wait raises an error after a generous limit. These functions end only processes that they have started, by
-- their ids.
local ffi = require 'ffi'
local flotilla = require 'flotilla'
local network, shell = require 'network', require 'shell'

local cluster = {}
cluster.__index = cluster
local KILL, TERM, CONT, STOP = 9, 15, 18, 19
local MEMBERS = 3 -- nodes of the new cluster, and replicas of a region; the fourth node joins later
local WAIT_S, WRITES_WAIT_S = 30, 10

local program, power_store = os.getenv 'FLOTILLA', os.getenv 'POWER_STORE' -- paths of flotilla and power_store

-- ---- Start and end --------------------------------------------------------------------------------------------

local function endpoint(i) return network.address(i) .. ':7700' end

-- Returns the endpoints of all nodes, separated by commas, beginning with node `first`.
local function endpoints(count, first)
  local all = {}
  for i = 0, count - 1 do all[i + 1] = endpoint((first + i - 1) % count + 1) end
  return table.concat(all, ',')
end

-- Writes the config of node i. The first MEMBERS nodes form a new cluster; a later node joins it.
local function write_config(dir, i)
  local stores = ''
  for k = 1, MEMBERS do stores = stores .. ("{ id = %d, address = '%s' }, "):format(k, endpoint(k)) end
  shell.write(('%s/%d.lua'):format(dir, i), ([[
return {
  data_dir = '%s/disk/%d', address = '%s', allow_remote = true, http = { address = '' },
  memory_bytes = '256MiB', storage = { segment_bytes = '8MiB', ballast_bytes = 0 },
  policy = { interval_ms = 500, params = { placement = { max_down_ms = 2000 } } },
  %s
}
]]):format(dir, i, endpoint(i), i > MEMBERS and ("cluster = { join = '%s' },"):format(endpoints(MEMBERS, 1)) or
    ("init = { store_id = %d, cluster_id = '%032x' }, cluster = { stores = { %s} },"):format(i, 0xfa017, stores)))
end

function cluster.new(dir, count)
  return setmetatable({ dir = dir, count = count, pids = {}, last_metrics = {}, idle_clients = {}, starts = 0 }, cluster)
end

--- Creates and starts the cluster. If this program may mount file systems, the nodes' data is on a separate one: only
--- then can cut_power() and fill_disk() be used.
function cluster:begin()
  local dir = self.dir
  shell.run('mkdir -p %s/disk', dir)
  self.can_lose_power, self.mount_error = pcall(function()
    shell.run('truncate -s 1G %s/image && mkfs.ext4 -q -F %s/image', dir, dir)
    self:power_on()
  end)
  for i = 1, self.count do
    write_config(dir, i)
    self:set_clock_and_disk(i, --[[ ahead_s ]] 0, --[[ sync_ms ]] 0)
    if i > MEMBERS then self:find_leader() end -- a node can join only if there is a leader
    shell.run('%s init --config %s/%d.lua', program, dir, i)
    if i == MEMBERS then self:start(1, 2, 3) end
    if i > MEMBERS then self:start(i) end
  end
  shell.run('%s assert keygen %s/author.key', program, dir)
  shell.await(WAIT_S, 'there is a namespace for assertions', function()
    return pcall(shell.run, '%s namespace create facts --mode assertion --buckets 8 -e %s', program, self:endpoints(1))
  end)
  self.begun = true
end

--- Kills a node and deletes its data.
function cluster:lose_data(i)
  self:kill(i)
  shell.run('rm -rf %s/disk/%d', self.dir, i)
end

--- Kills all nodes, and unmounts the file system with their data if begin() has mounted one.
function cluster:finish()
  for i in pairs(self.pids) do self:kill(i) end
  if self.can_lose_power then shell.run('umount %s/disk', self.dir) end
end

-- ---- Processes ------------------------------------------------------------------------------------------------

--- Starts nodes and waits until they are ready. Adds their process ids to dir/pids: tests/faults/node-faults.sh kills those
--- that still run at its end.
function cluster:start(...)
  for _, i in ipairs { ... } do
    self.starts = self.starts + 1
    self.pids[i] = tonumber(shell.run(
      '%senv MACHINE=%s/%d.machine LD_PRELOAD=%s %s start --config %s/%d.lua >%s/%d.out 2>>%s/%d.log </dev/null & echo $! | tee -a %s/pids',
      network.command_prefix(i), self.dir, i, os.getenv 'MACHINE_LIBRARY', program, self.dir, i, self.dir, i, self.dir, i, self.dir))
  end
  for _, i in ipairs { ... } do
    shell.await(WAIT_S, ('node %d gets ready'):format(i), function()
      self:check_running(i)
      return shell.read(('%s/%d.out'):format(self.dir, i)):find '^ready'
    end)
  end
end

--- Sends a signal to nodes, and waits until they have ended.
function cluster:stop(signal, ...)
  for _, i in ipairs { ... } do shell.kill(self.pids[i], signal) end
  for _, i in ipairs { ... } do
    shell.await(WAIT_S, ('node %d ends'):format(i), function() return not self:process_state(i) end)
    self.pids[i] = nil
  end
end

--- Restarts the nodes that have exited for lack of disk space or descriptors. Returns their number. Raises an error if
--- a node has ended in another way than with the documented exit code 5, for example by a crash.
function cluster:restart_ended()
  local ended = {}
  for i in pairs(self.pids) do
    if not self:process_state(i) then ended[#ended + 1] = i end
  end
  for _, i in ipairs(ended) do
    local this_run = shell.read(('%s/%d.log'):format(self.dir, i)):match '.*msg=serving(.*)'
    if not this_run:find 'msg=stopped exit_code=5' then self:check_running(i) end -- raises the error
  end
  self:start(unpack(ended))
  return #ended
end

function cluster:kill(...) self:stop(KILL, ...) end
function cluster:terminate(...) self:stop(TERM, ...) end
function cluster:pause(i) shell.kill(self.pids[i], STOP) end
function cluster:resume(i) shell.kill(self.pids[i], CONT) end
function cluster:process_state(i) return self.pids[i] and shell.state(self.pids[i]) end

--- Returns the number of files and connections that node i has open.
function cluster:open_files(i)
  local count = shell.run('ls /proc/%d/fd | wc -l', self.pids[i])
  return tonumber(count) or error(count, 0)
end

--- Limits the number of files and connections that node i may have open.
function cluster:limit_files(i, count) shell.run('prlimit --pid %d --nofile=%d:', self.pids[i], count) end

--- Connects idle clients to node i, so that they take its free descriptors. Returns true as soon as one is refused,
--- false if `count` clients were accepted.
function cluster:connect_until_refused(i, count)
  for _ = 1, count do
    local db = flotilla.open { endpoint = endpoint(i), connect_ms = 500 }
    if not db then return true end
    table.insert(self.idle_clients, db)
  end
  return false
end

function cluster:close_idle_clients()
  for _, db in ipairs(self.idle_clients) do db:close() end
  self.idle_clients = {}
end

--- Creates a file that leaves only `free_mib` MiB free on the file system of all nodes. Without `free_mib`, deletes
--- this file.
function cluster:fill_disk(free_mib)
  if not free_mib then return shell.run('rm -f %s/disk/filler', self.dir) end
  local free = tonumber(shell.run('df --output=avail -m %s/disk | tail -1', self.dir))
  shell.run('fallocate -l %dM %s/disk/filler', math.max(1, free - free_mib), self.dir)
end

--- Raises an error if node i has exited.
function cluster:check_running(i)
  if self:process_state(i) then return end
  error(('node %d has exited by itself: %s'):format(i, shell.read(('%s/%d.log'):format(self.dir, i)):sub(-600)), 0)
end

-- ---- Clocks, disks, power -------------------------------------------------------------------------------------

--- Sets node i's wall clock ahead by `ahead_s` seconds, and makes each sync of its disk take `sync_ms` longer; -1:
--- syncs hang.
function cluster:set_clock_and_disk(i, ahead_s, sync_ms)
  local words = ffi.new('int64_t[2]', ahead_s * 1e9, sync_ms)
  shell.write(('%s/%d.machine'):format(self.dir, i), ffi.string(words, 16))
end

function cluster:power_on()
  -- commit=300: ext4 writes its journal only when somebody syncs, so that a power cut loses all other writes
  shell.run('mount -o loop,commit=300 %s/image %s/disk', self.dir, self.dir)
end

--- Cuts the power of nodes 1 to 3 at the same moment. Afterwards their disk works again, but the nodes are not started.
--- Returns true if the cut has lost a file that was written without a sync.
function cluster:cut_power()
  shell.run('echo here >%s/disk/canary && %s cut %s/disk', self.dir, power_store, self.dir)
  self:kill(1, 2, 3)
  shell.run('umount %s/disk', self.dir)
  -- `ip netns exec` has mounted the file system once more for each node. These mounts end soon after the processes.
  -- The file system may be mounted again only when they are gone: then no loop device uses the image.
  shell.await(WAIT_S, 'the file system ends', function() return shell.run('losetup -j %s/image', self.dir) == '' end)
  self:power_on()
  return shell.read(self.dir .. '/disk/canary') == ''
end

-- ---- State of the cluster -------------------------------------------------------------------------------------

--- Returns the endpoints of all nodes, beginning with node `first`.
function cluster:endpoints(first) return endpoints(self.count, first) end

--- Returns the result of f(db). `db` is a client handle that knows only node i. Returns nil if the node does not
--- respond.
local function with_node(i, f)
  local db = flotilla.open { endpoint = endpoint(i), timeout_ms = 1000, connect_ms = 500 }
  local answer = db and f(db)
  if db then db:close() end
  return answer
end

--- Returns true if node i reports that it leads regions (`what`: 'leads') or has replicas ('regions').
function cluster:has(i, what)
  local status = self:process_state(i) and with_node(i, function(db) return db:admin 'status' end)
  return status and status:match(('"%s": *"?[1-9]'):format(what)) ~= nil
end

--- Returns the nodes that have replicas.
function cluster:nodes_with_replicas()
  local list = {}
  for i = 1, self.count do
    if self:has(i, 'regions') then list[#list + 1] = i end
  end
  return list
end

--- Waits until other stores have the replicas of `store`. Returns the ids of these stores as text.
function cluster:wait_until_replaced(store)
  return shell.await(WAIT_S, ('store %d is replaced'):format(store), function()
    local list = self:nodes_with_replicas()
    return #list == MEMBERS and not self:has(store, 'regions') and table.concat(list, ', ')
  end)
end

--- Calls an admin verb with the id of a store. Repeats it until it succeeds.
function cluster:admin(verb, store)
  return shell.await(WAIT_S, verb, function()
    return with_node(self:find_leader(), function(db) return db:admin(verb, ('{"id":%d}'):format(store)) end)
  end)
end

--- Waits until a node reports that it leads regions, and returns its number. Does not ask node `except`.
function cluster:find_leader(except)
  return shell.await(WAIT_S, 'there is a leader', function()
    for i = 1, self.count do
      if i ~= except and self:has(i, 'leads') then return i end
    end
  end)
end

--- Returns a metric of node i. Returns nil if the node does not respond to two requests: on a busy machine the first
--- may time out.
function cluster:metric(i, name)
  local function ask() return with_node(i, function(db) return db:admin('metrics', ('{"prefix":"%s"}'):format(name)) end) end
  local text = self:process_state(i) and (ask() or ask())
  -- `text` is JSON; the pattern captures the value of the first metric with this name
  local pattern = ('"name":"%s","labels":"[^}]-","value":([%%d.e+-]+)'):format(name)
  return text and tonumber(text:match(pattern))
end

--- Returns the increase of a metric since the last call with this name; nil: node i does not respond.
function cluster:metric_growth(i, name)
  local before, now = self.last_metrics[name] or 0, self:metric(i, name)
  self.last_metrics[name] = now
  return now and now - before
end

--- Waits until the write of a new client is acknowledged. Returns the seconds it took.
function cluster:wait_for_write()
  local _, took = shell.await(WRITES_WAIT_S, 'writes work again', function()
    local db = flotilla.open { endpoint = self:endpoints(1), timeout_ms = 1000, connect_ms = 500 }
    local done = db and db:put('again', 'yes')
    if db then db:close() end
    return done
  end)
  return took
end

-- Returns the number of keys that node i has read from its own replicas. Scans that it forwards add nothing.
local function keys_read(c, i) return c:metric(i, 'flotilla_region_reads_total') end

--- Returns all rows of node i as one text, read from its own replicas. Returns nil if another node answered.
function cluster:rows(i)
  local before, rows = keys_read(self, i), {}
  local text = with_node(i, function(db)
    -- Allows stale reads, so that node i answers from its own replicas even as a follower. They may miss only the
    -- writes of the last 1 ms, and there are none: the clients have stopped.
    db:set_staleness(1)
    for _, scan in ipairs { 'scan', 'cas_scan' } do
      local found = db[scan](db)
      if not found then return nil end
      for _, row in ipairs(found) do
        rows[#rows + 1] = ('%s=%s@%s'):format(row.key, row.value, tostring(row.version))
      end
    end
    return table.concat(rows, '\n')
  end)
  local after = keys_read(self, i)
  return before and after and after >= before + #rows and text or nil
end

--- Waits until `region check` finds that every region has its replicas.
local function wait_until_whole(c)
  return shell.await(WAIT_S, 'every region has its replicas', function()
    local response = with_node(c:find_leader(), function(db) return db:admin 'region.check' end)
    return response and response:match '"ok": *true'
      and ('%s regions are whole'):format(response:match '"regions": *(%d+)')
  end)
end

--- Waits until all replicas have the same rows, and returns a summary. With four nodes, only waits until every region
--- has its replicas: each store may have other regions, so the rows of stores cannot be compared.
function cluster:wait_until_equal()
  if self.count > MEMBERS then return wait_until_whole(self) end
  return shell.await(WAIT_S, 'all replicas have the same rows', function()
    local holders = self:nodes_with_replicas()
    local first = #holders == MEMBERS and self:rows(holders[1])
    for i = 2, MEMBERS do
      if not first or self:rows(holders[i]) ~= first then return false end
    end
    return ('%d rows on each'):format(select(2, first:gsub('\n', '\n')) + 1)
  end)
end

return cluster
