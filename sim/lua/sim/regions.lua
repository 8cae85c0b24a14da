-- Namespaces and regions, as the PD leader knows them. Keys and prefixes are written as clients write them; a
-- namespace is given by its name, and is `default` if it is left out.

local tables = require 'flotilla.sim.tables'
---@class Sim.Cluster
local cluster = require 'flotilla.sim.cluster'

---@class Sim.Region
---@field id integer
---@field start_key string  encoded: four bytes with the id of the namespace, then the key
---@field end_key string?   nil: it has no end
---@field bytes number
---@field keys number
---@field reads_per_s number
---@field writes_per_s number
---@field leader integer    the store that leads it; 0: not known
---@field from integer?     while the placement driver moves a replica: its old store
---@field to integer?       and its new store
---@field learners integer? how many learners its rules ask for
---@field busy boolean      a split, a merge or another change is under way
---@field peers { store: integer, zone: string?, role: 'voter'|'learner', alive: boolean, behind: integer }[]

local HEARTBEATS = 2 -- seconds in which every store learns of a change

--- Creates a namespace, and waits until all stores know it.
---@param name string
---@param options? table  the other arguments of the verb namespace.create: { replicas = 5, mode = 'hash:16' }
---@return table namespace
function cluster:namespace(name, options)
  local arguments = { name = name }
  for option, value in pairs(options or {}) do arguments[option] = value end
  local namespace = self:admin('namespace.create', arguments)
  self:run(HEARTBEATS)
  return namespace
end

function cluster:_namespace_id(name)
  if name == nil or name == 'default' then return 1 end
  for _, namespace in ipairs(self:ask 'namespace.list') do
    if namespace.name == name then return namespace.id end
  end
  error(("there is no namespace '%s': create it with c:namespace()"):format(tostring(name)), 0)
end

-- Returns a key as regions have it.
local function encode(self, key, namespace)
  local id = self:_namespace_id(namespace)
  return string.char(bit.rshift(id, 24), bit.rshift(id, 16) % 256, bit.rshift(id, 8) % 256, id % 256) .. (key or '')
end

-- Returns true if the region may have keys that begin with `prefix`, which is encoded.
local function overlaps(region, prefix)
  return region.start_key:sub(1, #prefix) <= prefix and (not region.end_key or region.end_key > prefix)
end

--- Returns the regions in the order of their keys. With `prefix` or `namespace`, only those that may have such keys.
---@param prefix? string
---@param namespace? string
---@return Sim.Region[]
function cluster:regions(prefix, namespace)
  local wanted = (prefix or namespace) and encode(self, prefix, namespace) or ''
  local zones, some = {}, {}
  for _, store in ipairs(self:ask 'store.list') do zones[store.id] = store.labels.zone end
  local after
  repeat
    local page = self:ask('region.list', { limit = 10000, after = after })
    for _, region in ipairs(page) do
      if overlaps(region, wanted) then some[#some + 1] = region end
      for _, peer in ipairs(region.peers) do peer.zone = zones[peer.store] end
    end
    after = page[1] and page[#page].end_key and page[#page].start_key
  until not after
  return some
end

--- Returns the regions that have a replica on the store.
---@param store integer
---@return Sim.Region[]
function cluster:regions_on(store)
  local some = {}
  for _, region in ipairs(self:regions()) do
    for _, peer in ipairs(region.peers) do
      if peer.store == store then some[#some + 1] = region end
    end
  end
  return some
end

-- Returns the stores of the peers for which counts(region, peer) is true, or their values of `label`: sorted, each once.
local function places(self, prefix, label, namespace, counts)
  local place_of, found = {}, {}
  for _, store in ipairs(self:stores()) do place_of[store.id] = not label and store.id or store.labels[label] or '' end
  for _, region in ipairs(self:regions(prefix, namespace)) do
    for _, peer in ipairs(region.peers) do
      if counts(region, peer) then found[place_of[peer.store]] = true end
    end
  end
  return tables.sorted_keys(found)
end

--- Returns the stores that have a replica of keys with this prefix: { 1, 4, 5 }. With `label`, their values of that
--- label: { 'a', 'b' }; '' stands for stores without it. The list is sorted, and has each item once.
---@param prefix? string
---@param label? string
---@param namespace? string
---@return any[] places  ids of stores, or values of the label
function cluster:holders(prefix, label, namespace)
  return places(self, prefix, label, namespace, function() return true end)
end

--- Like c:holders(), for the stores that lead these keys.
---@param prefix? string
---@param label? string
---@param namespace? string
---@return any[] places  ids of stores, or values of the label
function cluster:leaders(prefix, label, namespace)
  return places(self, prefix, label, namespace, function(region, peer) return peer.store == region.leader end)
end

local LOSSES = { nothing = 1, store = 2, host = 3, zone = 4 }

--- Returns the worst loss that leaves a majority to all regions with such keys; to all regions without arguments.
---@param prefix? string
---@param namespace? string
---@return 'nothing'|'store'|'host'|'zone'
function cluster:survives(prefix, namespace)
  local wanted, least = (prefix or namespace) and encode(self, prefix, namespace) or '', 'zone'
  local by_key = self:ask('policy.rules', { by_key = true }).by_key
  for i, loss in ipairs(by_key.losses) do
    if overlaps({ start_key = by_key.keys[i], end_key = by_key.keys[i + 1] }, wanted) and LOSSES[loss] < LOSSES[least] then least = loss end
  end
  return least
end

--- Makes a region begin at `key`, and waits until it does. Does nothing if one begins there already.
---@param key string
---@param namespace? string
---@return Sim.Region
function cluster:split(key, namespace)
  local boundary = encode(self, key, namespace)
  for _ = 1, cluster.WAIT_SECONDS do
    local found, region = pcall(self.ask, self, 'region.at', { key = key, namespace = namespace })
    if found and region.start_key == boundary then return region end
    local ok, result = pcall(self.ask, self, 'region.split', { key = key, namespace = namespace })
    self:copy_decisions(--[[ limit ]] 8)
    if ok and result.new_region then return self:ask('region.show', { id = result.new_region }) end
    if not ok and (result:find 'INVALID_ARGUMENT' or result:find 'UNIMPLEMENTED') then error(result, 2) end
    self:run(1)
  end
  return self:_fail(("a region begins at '%s': not within %d attempts"):format(key, cluster.WAIT_SECONDS))
end

--- Says why a region is where it is: the result of the verb region.why. print() shows it as `flotilla region why` does.
---@param region integer|Sim.Region
---@return table
function cluster:why(region)
  local id = type(region) == 'table' and region.id or region
  local text = self:admin('region.why', { id = id, text = true })
  return setmetatable(self:admin('region.why', { id = id }), { __tostring = function() return text end })
end

function cluster:_paused() return self:ask('cluster.overview').paused end

-- Fails if the placement driver has paused a region because policies send it back and forth.
function cluster:_raise_pause()
  local paused = self:_paused()[1]
  if paused then self:_fail(('region %d goes back and forth: %s'):format(paused.id, paused.why)) end
end

--- Returns true if every region has the required replicas, all of them are alive, and no region is being changed.
---@return boolean
function cluster:is_healthy()
  for _, region in ipairs(self:regions()) do
    local learners = 0
    for _, peer in ipairs(region.peers) do learners = learners + (peer.role == 'voter' and 0 or 1) end
    if region.from or region.to or region.busy or learners > (region.learners or 0) then return false end
  end
  return self:ask('region.check', { wait_ms = 0 }).ok
end
