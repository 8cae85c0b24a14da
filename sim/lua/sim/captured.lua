-- A cluster that starts from a capture: the real placement driver and scripts, over stores without rows that carry out
-- every step at once (sim/replay). It has the methods of any cluster. This file replaces those that need nodes.

local core = require 'flotilla.simcore'
local cluster = require 'flotilla.sim.cluster'
local folder = require 'flotilla.sim.folder'
local tables = require 'flotilla.sim.tables'

local CAPACITY = 2 ^ 40 -- of a new store

-- ---- The machines: what module.c is to other clusters. The number of a node is the id of its store ---------------

---@class Sim.Machines
---@field replay any       a userdata with the methods of replay.c
---@field state table      the last result of replay.describe
---@field progress table   the last result of replay.run
---@field seconds number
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

--- Sends a request that changes the stores.
---@param name string
---@param arguments table
function machines:change(name, arguments)
  local answer = self:request(name, arguments)
  self.state = self:request 'replay.describe'
  return answer
end

---@param seconds number
function machines:run(seconds)
  self.progress = self:request('replay.run', { ms = seconds * 1000 })
  self.seconds = self.seconds + seconds
end

---@param id integer
---@return integer? id  nil: the store is down
function machines:store(id)
  for _, store in ipairs(self.state.stores) do
    if store.id == id and store.up then return id end
  end
end

function machines:now() return self.seconds end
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
  local id = self.core:change('replay.add_store', { labels = labels, capacity_bytes = capacity, available_bytes = capacity })
  self.nodes[id] = id
  return id
end

---@param name string
---@param text string?
function captured:script(name, text)
  self.core:request('replay.save_script', { name = name, text = text })
  self.scripts[name], self.edited_at, self.verbs = text, self:now(), nil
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
  for _, name in ipairs { 'stores', 'zones', 'distances', 'time_of_day', 'log' } do
    if options[name] then error(("sim.cluster: the option '%s' does not go with 'capture'"):format(name), 0) end
  end
  local files = {}
  for i, name in ipairs(tables.sorted_keys(self.scripts)) do files[i] = { name = name, text = self.scripts[name] } end
  local replay, _, why = core.replay {
    capture = folder.read(options.capture), files = (options.policies or options.policy or options.rules) and files,
    params = self.params, seed = self.seed, instructions = self.limits.instructions, memory_bytes = self.limits.memory_bytes,
  }
  if not replay then error(options.capture .. ': ' .. why, 0) end
  self.core = setmetatable({ replay = replay, state = replay:call 'replay.describe', seconds = 0 }, machines)
  self.core:run(0)
  self.began, self.settle_limit = math.floor(self.core.progress.now_ms) / 1000, cluster.settle_limit + 2 * self.core.state.regions
  for _, store in ipairs(self.core.state.stores) do self.nodes[store.id] = store.id end
  setmetatable(self, captured)
end
