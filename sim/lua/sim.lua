-- Simulated clusters, for specs (tests) of policies. The nodes are real, with their Raft, storage and placement driver,
-- but run in one thread and in virtual time: simulating a minute takes some milliseconds. One seed decides all that is
-- random.
--
--   local sim = require 'flotilla.sim'
--   local c = sim.cluster { stores = 5, zones = 3, policy = 'my/pd.lua', params = { split = { max_bytes = 1e5 } } }
--   c:load { prefix = 'user', keys = 1000, seconds = 10 }
--   c:kill(3)                                                -- power off, until c:start(3)
--   c:wait(function() return #c:regions_on(3) == 0 end, 300) -- virtual seconds
--   for _, p in ipairs(c:proposals { kind = 'move' }) do print(p.at, p.region, p.from, p.to, p.reason) end
--   c:close()
--
-- Stores have the same ids as in policies and commands: 1, 2, 3 and so on. c:add() returns the id of a new store. All
-- ids are plain numbers here. Times are in seconds since the cluster started. A function that fails raises an error.

local core = require 'flotilla.simcore'

local LUA_DIR = '/lua'  -- folder on the nodes' disks
local WAIT_SECONDS = 60 -- default limit of a wait
local STEP = 1          -- seconds after which c:wait() checks its condition again, and c:run() copies new decisions

local sim = {}

---@class Sim.Cluster
local cluster = {}
cluster.__index = cluster

local function first_items(n, list)
  local some = {}
  for i = 1, math.min(n, #list) do some[i] = list[i] end
  return some
end

local function sorted_names(map)
  local names = {}
  for name in pairs(map) do names[#names + 1] = name end
  table.sort(names)
  return names
end

-- ---- Scripts --------------------------------------------------------------------------------------------------

local function read(path)
  local file = assert(io.open(path, 'rb'))
  local text = file:read '*a'
  file:close()
  return text
end

-- Adds the .lua files of a folder and its subfolders to `files` (`prefix` .. relative path -> text), and returns
-- `files`. Skips names that begin with a dot. A node finds the scripts of its lua_dir in the same way.
local function read_folder(dir, prefix, files)
  local lfs = require 'lfs' -- installed with busted, which depends on it
  for name in lfs.dir(dir) do
    local path = dir .. '/' .. name
    if name:sub(1, 1) ~= '.' and lfs.attributes(path, 'mode') == 'directory' then
      read_folder(path, prefix .. name .. '/', files)
    elseif name:match '^[^.].*%.lua$' then
      files[prefix .. name] = read(path)
    end
  end
  return files
end

-- Loads the built-in admin.lua, which implements the verbs (subcommands) of `flotilla admin`. That script uses the
-- globals `u64` and `keys`, which only nodes have, so it gets stubs. The stub for `u64` returns ids as plain numbers.
local function load_verbs()
  local files, loaded = core.scripts(), {}
  local function id(x)
    return assert(tonumber(x) and tonumber(x) % 1 == 0 and tonumber(x) >= 0 and tonumber(x),
      'an id must be a whole number')
  end
  local scope = setmetatable({ u64 = id, keys = { INF = {} } }, { __index = _G })
  function scope.require(name)
    local path = name:gsub('%.', '/') .. '.lua'
    if loaded[name] == nil then
      loaded[name] = setfenv(assert(loadstring(files[path], '@' .. path)), scope)()
    end
    return loaded[name]
  end
  return scope.require 'admin'
end

-- ---- Creating a cluster ---------------------------------------------------------------------------------------

-- Returns a list of { zone =, host =, capacity = }. `stores` is either this list already, or a number: that many stores
-- are distributed over `zones` zones.
local function list_stores(stores, zones)
  if type(stores) == 'table' then return stores end
  local list = {}
  for i = 1, stores do list[i] = { zone = string.char(97 + (i - 1) % zones) } end -- 'a', 'b', ...
  return list
end

-- Returns the addresses of up to three stores that are up, for a joining node.
local function join_addresses(self)
  local ids, list = {}, {}
  for id, node in pairs(self.nodes) do
    if self.core:store(node) then ids[#ids + 1] = id end
  end
  table.sort(ids)
  for i, id in ipairs(first_items(3, ids)) do list[i] = self.core:address(self.nodes[id]) end
  return table.concat(list, ',')
end

-- Configures a node as `store`: { zone =, host =, capacity = }. `join`: addresses of stores; nil for an initial store.
local function configure(self, node, store, join)
  local host = store.host or (store.zone or 'host') .. node
  self.core:configure(node, {
    labels = (store.zone and 'zone=' .. store.zone .. ',' or '') .. 'host=' .. host, capacity = store.capacity, join = join,
    lua_dir = LUA_DIR, params = self.params, instructions = self.limits.instructions, memory_bytes = self.limits.memory_bytes,
  })
end

local function start_node(self, node)
  for _, name in ipairs(sorted_names(self.scripts)) do
    assert(self.core:write(node, LUA_DIR .. '/' .. name, self.scripts[name]))
  end
  local ok, code, why = self.core:start(node)
  if not ok then error(('node %d failed to start: %s: %s'):format(node, code, why), 3) end
end

--- Creates a cluster, and waits until it is ready.
---@param options? table  fields, with their defaults:
---  seed      1; the same seed and the same calls give the same cluster, to the last event
---  stores    3; or a list: { { zone = 'a', host = 'a1', capacity = 1e9 }, ... }
---  zones     3; the stores are distributed over this many zones, unless `stores` is a list
---  policy    a file that replaces pd.lua
---  policies  a folder like a node's lua_dir: its scripts replace all built-in ones
---  params    as in a node's config: { split = { max_bytes = 1e6 } }
---  limits    for one run of a policy: { instructions = 5e6, memory_bytes = 1e7 }; default: those of a node
---  log       'info', 'warn', ...: writes the nodes' logs to standard error
---@return Sim.Cluster  ready: the PD leader has heartbeats of every store, and every region has its replicas
function sim.cluster(options)
  local o = options or {}
  local stores = list_stores(o.stores or 3, o.zones or 3)
  local initial = math.min(#stores, 3)
  assert(#stores >= 1 and #stores <= core.nodes_max, ('a cluster must have 1 to %d stores'):format(core.nodes_max))
  local self = setmetatable({
    -- all nodes exist from the start, and are down; those after the initial ones join when c:add() starts them
    core = core.new(o.seed or 1, core.nodes_max, core.nodes_max - initial, o.log),
    scripts = o.policies and read_folder(o.policies, '', {}) or core.scripts(),
    params = o.params, limits = o.limits or {},
    nodes = {}, count = 0,      -- store id -> number of its node; number of nodes
    recorded = {}, by_id = {},  -- decisions; decision id -> index in `recorded`
  }, cluster)
  local now, wall = self.core:now()
  self.began = wall - now -- when the cluster started, in seconds since 1970
  if o.policy then self.scripts['pd.lua'] = read(o.policy) end
  for i = 1, initial do
    configure(self, i, stores[i])
    start_node(self, i)
    self.nodes[i], self.count = i, i
  end
  self:wait(function() return self.core:pd_leader() end, WAIT_SECONDS, 'there is a PD leader')
  for id = 1, initial do
    self:wait(function() return self:has_heartbeat(id) end, WAIT_SECONDS, 'the PD leader has heartbeats of every store')
  end
  for i = initial + 1, #stores do self:add(stores[i]) end
  self:wait(self.is_healthy, WAIT_SECONDS, 'every region has its replicas')
  return self
end

function cluster:close() self.core:close() end

-- ---- Time -----------------------------------------------------------------------------------------------------

function cluster:now() return (self.core:now()) end

-- Returns a hash over all events so far, as 16 hex digits. The same seed and the same calls give the same hash.
function cluster:hash() return self.core:hash() end

-- Advances time by `seconds`.
function cluster:run(seconds)
  local deadline = self:now() + seconds
  while deadline - self:now() > 1e-6 do
    self.core:run(math.min(STEP, deadline - self:now()))
    self:copy_decisions(--[[ limit ]] 8)
  end
end

-- Advances time until `condition(c)` returns a true value, and returns that value. After `seconds` it raises an error
-- that describes the cluster. `what`: the condition in words, for this error.
function cluster:wait(condition, seconds, what)
  local deadline = self:now() + (seconds or WAIT_SECONDS)
  while true do
    local answer = condition(self)
    if answer then return answer end
    if self:now() >= deadline then
      error(('%s: not within %g s\n%s'):format(what or 'the condition is true', seconds or WAIT_SECONDS, self:describe()), 2)
    end
    self:run(STEP)
  end
end

-- Advances time until every region has its replicas, and for `quiet` seconds (default: 30) nothing was proposed and no
-- policy failed. After `seconds` (default: 600) it raises an error.
function cluster:settle(quiet, seconds)
  self:wait(function()
    local last = self.recorded[#self.recorded]
    return (not last or self:now() - last.at > (quiet or 30)) and self:is_healthy()
  end, seconds or 600, 'no policy proposes anything')
end

-- ---- Stores ---------------------------------------------------------------------------------------------------

local function node_of(self, store)
  return self.nodes[store] or error(('there is no store %s'):format(tostring(store)), 3)
end

-- Adds a store: { zone =, host =, capacity = }. Returns its id.
function cluster:add(store)
  local node = self.count + 1
  assert(node <= core.nodes_max, ('a cluster has at most %d stores'):format(core.nodes_max))
  self.count = node
  configure(self, node, store or {}, join_addresses(self))
  start_node(self, node)
  local id = self:wait(function() return self.core:store(node) end, WAIT_SECONDS, 'the new store is up')
  self.nodes[id] = node
  self:wait(function() return self:has_heartbeat(id) end, WAIT_SECONDS, 'the PD leader has a heartbeat of the new store')
  return id
end

-- Returns true if the PD leader has got a heartbeat of the store, and so knows its capacity. Before that it places no
-- replica there.
function cluster:has_heartbeat(id)
  for _, store in ipairs(self:ask 'store.list') do
    if store.id == id then return store.capacity_bytes > 0 end
  end
  return false
end

-- Cuts the power of a store. It stays down until c:start().
function cluster:kill(store) self.core:kill(node_of(self, store)) end

-- Stops a store as SIGTERM does: it transfers its leaderships and exits.
function cluster:stop(store) self.core:stop(node_of(self, store)) end

function cluster:start(store)
  start_node(self, node_of(self, store))
  self:wait(function() return self.core:store(self.nodes[store]) end, WAIT_SECONDS, 'the store is up again')
end

-- Blocks all links between these groups of stores: c:partition({ 1, 2 }, { 3, 4, 5 }). Clients still reach all
-- stores.
function cluster:partition(...)
  local groups = { ... }
  for a, from in ipairs(groups) do
    for b, to in ipairs(groups) do
      for _, one in ipairs(a ~= b and from or {}) do -- links within a group stay
        for _, other in ipairs(to) do self.core:cut(node_of(self, one), node_of(self, other)) end
      end
    end
  end
end

-- Restores all links that c:partition() has blocked.
function cluster:heal() self.core:heal() end

-- ---- Views and commands ---------------------------------------------------------------------------------------

-- Calls a function on the PD leader, as scripts do with host.call(). If there is no PD leader, first waits for one.
function cluster:ask(name, arguments)
  local deadline = self:now() + WAIT_SECONDS
  while not self.core:pd_leader() do
    if self:now() >= deadline then error(name .. ': there is no PD leader', 2) end
    self.core:run(STEP)
  end
  local answer, code, why = self.core:call(self.core:pd_leader(), name, arguments)
  if code then error(('%s: %s: %s'):format(name, code, why), 2) end
  return answer
end

local verbs
-- Runs a verb, for example c:admin('store.drain', { id = 2 }). `flotilla admin help` lists them.
function cluster:admin(verb, arguments)
  verbs = verbs or load_verbs()
  local answer = verbs.call(verb, arguments, { call = function(name, given) return self:ask(name, given) end })
  -- A removed store exits by itself. Without this, the simulation would start it again.
  if verb == 'store.remove' then self.core:keep_down(node_of(self, tonumber(arguments.id))) end
  return answer
end

-- Returns the stores with the fields of `store.list` (`id`, `state`, `regions`, `leaders`, `labels` and so on) and two
-- more: `zone`, and `up`, which is true if the node runs.
function cluster:stores()
  local stores = self:ask 'store.list'
  for _, store in ipairs(stores) do
    local node = self.nodes[store.id]
    store.zone, store.up = store.labels.zone, node ~= nil and self.core:store(node) ~= nil
  end
  return stores
end

-- The id of the namespace `default`. The start key and the end key of a region begin with a namespace id.
local NAMESPACE = '\0\0\0\1'

-- Returns the regions that the PD leader knows, in the order of their keys; with `prefix` only those that may have keys
-- with this prefix. Fields of a region:
--
--   id, bytes, keys, reads_per_s, writes_per_s
--   leader     the store that leads it
--   from, to   while the placement driver moves a replica: its old and its new store
--   peers      a list of { store, zone, role = 'voter' or 'learner', alive, behind }; `behind` counts the log entries
--              that the replica lacks
function cluster:regions(prefix)
  local zones, some = {}, {}
  for _, store in ipairs(self:ask 'store.list') do zones[store.id] = store.labels.zone end
  local first_key = NAMESPACE .. (prefix or '')
  for _, region in ipairs(self:ask('region.list', { limit = 10000 })) do
    -- the region begins after all keys with the prefix
    local starts_after = region.start_key > first_key and region.start_key:sub(1, #first_key) ~= first_key
    if not prefix or not starts_after and (not region.end_key or region.end_key > first_key) then
      some[#some + 1] = region
    end
    for _, peer in ipairs(region.peers) do peer.zone = zones[peer.store] end
  end
  return some
end

-- Returns the regions that have a replica on the store.
function cluster:regions_on(store)
  local some = {}
  for _, region in ipairs(self:regions()) do
    for _, peer in ipairs(region.peers) do
      if peer.store == store then some[#some + 1] = region end
    end
  end
  return some
end

-- Returns true if every region has the required number of replicas, all of them are alive and voters, and no region
-- is being changed.
function cluster:is_healthy()
  for _, region in ipairs(self:regions()) do
    if region.from or region.to or region.busy then return false end
    for _, peer in ipairs(region.peers) do
      if peer.role ~= 'voter' then return false end
    end
  end
  return self:ask('region.check').ok
end

-- ---- Decisions ------------------------------------------------------------------------------------------------

-- Copies new decisions from the PD leader to `self.recorded`. This must be done often: the PD leader keeps only its
-- newest decisions, and the next PD leader does not have them. Requests the newest `limit` decisions. If the oldest of
-- these is not recorded yet, older ones may be missing too, so it requests 64 instead.
function cluster:copy_decisions(limit)
  local node = self.core:pd_leader()
  local list = node and self.core:call(node, 'policy.decisions', { limit = limit }) or {}
  if limit < 64 and #list == limit and not self.by_id[list[limit].id] then return self:copy_decisions(64) end
  for i = #list, 1, -1 do -- the list has the newest first
    local decision = list[i]
    local index = self.by_id[decision.id] or #self.recorded + 1
    decision.at = decision.at_ms / 1000 - self.began
    if #decision.proposals > 0 or not decision.ok then
      self.recorded[index], self.by_id[decision.id] = decision, index
    end
  end
end

-- Returns the decisions that have proposals or an error, oldest first. Fields of a decision: `at`, `by` ('policies',
-- 'built-in', 'spec' for c:admin(), and so on), `ok`, `error`, `notes`, `proposals`.
function cluster:decisions()
  self:copy_decisions(64)
  return self.recorded
end

-- Returns the proposals of all decisions, oldest first. With `like`, for example { kind = 'move', to = 4 }, only those
-- that have these values. Fields of a proposal: `at`, `by`, `kind`, `region`, `from`, `to`, `reason`, `accepted`,
-- `verdict`, `outcome`.
function cluster:proposals(like)
  local some = {}
  for _, decision in ipairs(self:decisions()) do
    for _, p in ipairs(decision.proposals) do
      p.at, p.by = decision.at, decision.by
      local matches = true
      for name, value in pairs(like or {}) do matches = matches and p[name] == value end
      if matches then some[#some + 1] = p end
    end
  end
  return some
end

-- Saves a script on all nodes, as an administrator would. Nodes that are up reload their scripts, and c:policy() shows
-- the result. The others get the script when they start.
function cluster:script(name, text)
  self.scripts[name] = text
  for _, id in ipairs(sorted_names(self.nodes)) do
    local node = self.nodes[id]
    if self.core:store(node) then assert(self.core:write(node, LUA_DIR .. '/' .. name, text)) end
  end
end

-- Returns the result of `policy.list`: which scripts are in use (`digest`, `generation`, `policies`), and `last_error`.
function cluster:policy() return self:ask 'policy.list' end

-- ---- Data -----------------------------------------------------------------------------------------------------

-- Runs an operation of the client: its kind, the key, and for a put the value. Raises an error if it fails.
local function run_operation(self, ...)
  local answer, code, why = self.core:op(...)
  -- the message begins with the kind and the key; level 3 reports the error at the line of the spec
  if code then error(('%s %s: %s: %s'):format((...), (select(2, ...)), code, why), 3) end
  return answer
end

function cluster:put(key, value) run_operation(self, 'put', key, value) end
function cluster:delete(key) run_operation(self, 'delete', key) end

-- Returns the value, or nil if there is none.
function cluster:get(key) return run_operation(self, 'get', key) or nil end

-- Sends operations at even intervals: { keys = 1000, seconds = 10 } writes user000001 to user001000 within ten
-- seconds. More options:
--
--   prefix       of the keys; default: 'user'
--   first        number of the first key; default: 1
--   rate         operations per second; default: `keys` / `seconds`, so that each key is used once
--   bytes        size of a value; default: 100
--   reads        fraction of the operations that read, from 0 to 1; default: 0
--   background   true: c:load() returns at once, and the load runs while c:run() advances time
--
-- Returns { ended, done, failed, doubtful, late }. `doubtful` counts the operations whose outcome is unknown. `late`
-- counts the operations that were skipped because too many were in progress. With `background`, returns a function that
-- returns this table.
function cluster:load(load)
  local seconds, keys = load.seconds or 10, load.keys or 1000
  local number = self.core:load {
    prefix = load.prefix or 'user', first = load.first or 1, keys = keys, seconds = seconds, rate = load.rate or keys / seconds,
    bytes = load.bytes or 100, reads = load.reads or 0,
  }
  local function result()
    local ended, done, failed, doubtful, late = self.core:load_result(number)
    return { ended = ended, done = done, failed = failed, doubtful = doubtful, late = late }
  end
  if load.background then return result end
  self:run(seconds)
  self:wait(function() return result().ended end, WAIT_SECONDS, 'every operation is answered')
  return result()
end

-- ---- Description ----------------------------------------------------------------------------------------------

local function describe_region(region)
  local peers = {}
  for i, peer in ipairs(region.peers) do
    peers[i] = ('%d%s%s'):format(peer.store, peer.store == region.leader and '*' or '', peer.role == 'voter' and '' or '?')
  end
  return ('  region %d on %s: %.0f bytes, %.0f writes/s%s'):format(region.id, table.concat(peers, ' '), region.bytes,
    region.writes_per_s, (region.from or region.to) and (', %s -> %s'):format(region.from or '-', region.to or '-') or '')
end

-- Returns the state of the cluster as text: stores, regions (* marks the leader, ? a learner), latest proposals.
function cluster:describe()
  local lines = { ('at %.0f s'):format(self:now()) }
  if not self.core:pd_leader() then return lines[1] .. ', there is no PD leader' end
  for _, store in ipairs(self:stores()) do
    lines[#lines + 1] = ('  store %d in %s: %s, %d regions, leads %d'):format(store.id, store.zone or '-', store.state, store.regions,
      store.leaders)
  end
  for _, region in ipairs(first_items(20, self:regions())) do lines[#lines + 1] = describe_region(region) end
  local proposals = self:proposals()
  for i = math.max(1, #proposals - 9), #proposals do
    local p = proposals[i]
    lines[#lines + 1] = ('  %s of region %d, %s -> %s, by %s: %s; %s %s'):format(p.kind, p.region, p.from or '-', p.to or '-', p.by,
      p.reason, p.verdict, p.outcome)
  end
  local last = self.recorded[#self.recorded]
  if last and last.error ~= '' then lines[#lines + 1] = '  ' .. last.error end
  return table.concat(lines, '\n')
end

-- ---- Old names, which keep working ------------------------------------------------------------------------------

cluster.on, cluster.is_whole, cluster.tell = cluster.regions_on, cluster.is_healthy, cluster.describe
cluster.is_heard, cluster.listen = cluster.has_heartbeat, cluster.copy_decisions

return sim
