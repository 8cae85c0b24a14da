-- A cluster that starts from a capture: the real placement driver and scripts, over stores without rows that carry out
-- every step at once (sim/replay). It has the methods of any cluster. This file replaces those that need nodes.

local core = require 'flotilla.simcore'
local cluster = require 'flotilla.sim.cluster'
local folder = require 'flotilla.sim.folder'
local shipped = require 'flotilla.sim.shipped'
local tables = require 'flotilla.sim.tables'

local CAPACITY = 2 ^ 40 -- of a new store
local REPLAY_STEP = 5   -- seconds, in which the PD leader makes fewer decisions than it keeps

-- ---- The machines: what module.c is to other clusters. The number of a node is the id of its store ---------------

---@class Sim.Machines
---@field replay any       a userdata with the methods of replay.c
---@field state table      the last result of replay.describe
---@field progress table   the last result of replay.run
---@field nodes table      those of the cluster
---@field seconds number
---@field player kv.Player|false
local machines = {}

-- Any other method of module.c is refused.
function machines.__index(_, name)
  return machines[name] or function() error('this needs real nodes, and the cluster is made from a capture', 0) end
end

---@param name string
---@param arguments? table
function machines:request(name, arguments)
  local answer, code, why = self.replay:call(name, arguments)
  if code then error(why, 0) end
  return answer
end

function machines:_describe()
  self.state = self:request 'replay.describe'
  for _, store in ipairs(self.state.stores) do self.nodes[store.id] = store.id end
end

--- Sends a request that changes the stores.
---@param name string
---@param arguments table
function machines:change(name, arguments)
  local answer = self:request(name, arguments)
  self:_describe()
  return answer
end

---@param seconds number
function machines:run(seconds)
  self.progress = self.player and self.player:run(seconds * 1000) or self:request('replay.run', { ms = seconds * 1000 })
  self.seconds = self.seconds + seconds
  if self.player then self:_describe() end
end

---@param id integer
---@return integer? id  nil: the store is down
function machines:store(id)
  for _, store in ipairs(self.state.stores) do
    if store.id == id and store.up then return id end
  end
end

function machines:now() return self.seconds end
function machines:printed() return self:request 'replay.printed' end
function machines:pd_leader() return self.state.has_pd_leader and 1 or nil end
function machines:call(_, name, arguments) return self.replay:call(name, arguments) end
function machines:kill(id) self:change('replay.change_store', { id = id, up = false }) end
function machines:slow(id, seconds) self:change('replay.change_store', { id = id, sync_ms = seconds * 1000 }) end
function machines:close() self.replay:close() end
machines.stop, machines.keep_down = machines.kill, machines.kill

-- ---- The cluster ----------------------------------------------------------------------------------------------

---@class Sim.Captured: Sim.Cluster
local captured = setmetatable({}, cluster)
captured.__index = captured

---@param store integer
function captured:start(store) self.core:change('replay.change_store', { id = store, up = true }) end

---@param store? Sim.Store
---@return integer id
function captured:add(store)
  store = tables.check_options('a store', store or {}, cluster.STORE_OPTIONS)
  self.count = self.count + 1
  local labels = { host = 'new' .. (store.machine or self.count), ['machine id'] = self:_machine_of(store) }
  local capacity = store.capacity or CAPACITY
  for _, given in ipairs { store.labels or {}, { zone = store.zone, host = store.host } } do
    for name, value in pairs(given) do labels[name] = tostring(value) end
  end
  return self.core:change('replay.add_store', { labels = labels, capacity_bytes = capacity, available_bytes = capacity })
end

---@param name string
---@param text string?
function captured:script(name, text)
  self.core:request('replay.save_script', { name = name, text = text })
  self.scripts[name], self.edited_at, self.verbs = text, self:now(), nil
end

--- Advances time to the end of the recorded load. Returns what the policy has done since the start.
---@return kv.Played
function captured:replay()
  local player = self.core.player or cluster.replay(self)
  while not player:is_over() do
    self.core:run(math.min(REPLAY_STEP, math.ceil(player.length_ms - player.ms) / 1000))
    self:copy_decisions(--[[ limit ]] 2)
  end
  self:assert_policy_works()
  return shipped('lib.replay.measure').total(player, player.length_ms)
end

function captured:_refuse() self.core:cut() end
captured.cut, captured.distances, captured.latency = captured._refuse, captured._refuse, captured._refuse

function captured:is_healthy() return self:ask('region.check').ok and cluster.is_healthy(self) end -- the cheap test first
function captured:_paused() return self.core.progress.paused end

--- Turns a new cluster without machines into the one of the option `capture`. The captured scripts stay out of
--- `self.scripts`, because verbs from there run outside of the sandbox.
---@param self any
---@param options Sim.Options
return function(self, options)
  for _, name in ipairs { 'stores', 'zones', 'distances', 'time_of_day', 'log', 'redis', 'separate_namespaces', 'lease_reads' } do
    if options[name] then error(("sim.cluster: the option '%s' does not go with 'capture'"):format(name), 0) end
  end
  local files = {}
  for i, name in ipairs(tables.sorted_keys(self.scripts)) do files[i] = { name = name, text = self.scripts[name] } end
  local day = shipped('lib.replay.day').read(folder.read(options.capture))
  local function open(start)
    start.files, start.params, start.seed = (options.policies or options.policy or options.rules) and files, self.params, self.seed
    start.instructions, start.memory_bytes = self.limits.instructions, self.limits.memory_bytes
    local replay, _, why = core.replay(start)
    if not replay then error(options.capture .. ': ' .. why, 0) end
    self.core = setmetatable({ replay = replay, nodes = self.nodes, seconds = 0, player = false }, machines)
  end
  open { capture = day.today }
  if options.replay then
    if day:keep_last((tonumber(options.replay) or math.huge) * 1000) == 0 then
      error(options.capture .. " has no recorded load: take a new capture, or leave out the option 'replay'", 0)
    end
    local start = day:rewind(function(...) return self.core:request(...) end)
    self.core:close()
    open(start)
    self.core.player = shipped('lib.replay.player').new(day)
  end
  self.core:_describe()
  self.core:run(0)
  self.began, self.settle_limit = math.floor(self.core.progress.now_ms) / 1000, cluster.settle_limit + 2 * self.core.state.regions
  setmetatable(self, captured)
end
