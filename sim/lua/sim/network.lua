-- The network between zones: round trips, bandwidths and cuts, and what a request takes because of them.
--
-- A machine is a node, or the client of a zone. Machines come later than the distances and cuts that concern them, so both
-- are kept, and applied again to each new one.

local core = require 'flotilla.simcore'
local tables = require 'flotilla.sim.tables'
---@class Sim.Cluster
local cluster = require 'flotilla.sim.cluster'

local SECONDS = { ms = 1e-3, s = 1 }
local BYTES = { ['kB/s'] = 1e3, ['MB/s'] = 1e6, ['GB/s'] = 1e9, ['KiB/s'] = 2 ^ 10, ['MiB/s'] = 2 ^ 20, ['GiB/s'] = 2 ^ 30 }
local ROUND_TRIP_MAX = 10 -- seconds

---@alias Sim.Place integer|string  a store, a zone, or a label with its value: 3, 'fra', 'area=eu'
---@alias Sim.Machine { number: integer, labels: table<string, any> }

---@class Sim.Network
---@field machines Sim.Machine[]
---@field zones table<string, integer>  their numbers in the simulation, from 1
---@field zone_count integer
---@field distances { a: string, b: string, seconds: number, bytes_per_s: number }[]  a later one overrides
---@field cuts { from: Sim.Place[], to: Sim.Place[]?, is_one_way: boolean? }[]
---@field broken table<string, boolean>  the links that these cuts block in any direction, by link_name()

---@param self Sim.Cluster
---@return Sim.Network
local function network_of(self)
  self.network = self.network or { machines = {}, zones = {}, zone_count = 0, distances = {}, cuts = {}, broken = {} }
  return self.network
end

---@param a integer  the number of a machine
---@param b integer
---@return string
local function link_name(a, b) return math.min(a, b) .. '-' .. math.max(a, b) end

---@param self Sim.Cluster
---@param machine Sim.Machine
---@param places Sim.Place[]
---@return boolean
local function is_in(self, machine, places)
  for _, place in ipairs(places) do
    local label, value = tostring(place):match '^(.-)=(.*)'
    if type(place) == 'number' then
      if self.nodes[place] == machine.number then return true end
    elseif tostring(machine.labels[label or 'zone']) == (value or place) then
      return true
    end
  end
  return false
end

---@param self Sim.Cluster
---@param machines Sim.Machine[]
---@param place Sim.Place
---@return string? problem  no machine is there
local function why_unknown(self, machines, place)
  local zones = {}
  for _, machine in ipairs(machines) do
    if is_in(self, machine, { place }) then return nil end
    if machine.labels.zone then zones[tostring(machine.labels.zone)] = true end
  end
  if type(place) == 'number' then return ('there is no store %s'):format(place) end
  return ('no store is in "%s"; name a zone (%s), or a label such as area=eu'):format(place, table.concat(tables.sorted_keys(zones), ', '))
end

---@param self Sim.Cluster
---@param network Sim.Network
local function apply(self, network)
  local function zones_in(place)
    local numbers = {}
    for _, machine in ipairs(network.machines) do
      local number = network.zones[tostring(machine.labels.zone)]
      if number and is_in(self, machine, { place }) then numbers[number] = true end
    end
    return numbers
  end
  for _, line in ipairs(network.distances) do
    if network.zone_count >= core.zones_max then error(('with distances, a cluster has at most %d zones'):format(core.zones_max - 1), 0) end
    local others = zones_in(line.b)
    for a in pairs(zones_in(line.a)) do
      for b in pairs(others) do self.core:distance(a, b, line.seconds, line.bytes_per_s) end
    end
  end
  for _, cut in ipairs(network.cuts) do
    for _, from in ipairs(network.machines) do
      for _, to in ipairs(is_in(self, from, cut.from) and network.machines or {}) do
        if cut.to and is_in(self, to, cut.to) or not cut.to and not is_in(self, to, cut.from) then
          network.broken[link_name(from.number, to.number)] = true
          self.core:cut(from.number, to.number)
          if not cut.is_one_way then self.core:cut(to.number, from.number) end
        end
      end
    end
  end
end

---@param store Sim.Store
---@return table<string, any>
local function labels_of(store)
  local labels = {}
  for _, given in ipairs { store.labels or {}, { zone = store.zone, host = store.host } } do
    for name, value in pairs(given) do labels[name] = value end
  end
  return labels
end

-- Connects a machine to the network, before it starts.
---@param number integer
---@param store Sim.Store
function cluster:_place(number, store)
  local network, labels = network_of(self), labels_of(store)
  local zone = labels.zone and tostring(labels.zone)
  if zone and not network.zones[zone] then
    network.zone_count = network.zone_count + 1
    network.zones[zone] = network.zone_count < core.zones_max and network.zone_count or nil
  end
  table.insert(network.machines, { number = number, labels = labels })
  self.core:place(number, network.zones[zone] or 0)
  apply(self, network)
end

-- Makes the client of a zone send its next requests to this node. Without one, or if it is cut from that one, it asks a node
-- in its zone, if zones are apart. The client has the labels that all stores of the zone share.
---@param zone string
---@param node? integer
function cluster:_client_in(zone, node)
  local network, number, shared, near = network_of(self), self.core:client(zone), nil, nil
  for _, machine in ipairs(network.machines) do
    if machine.number == number then number = nil end
    if machine.number <= self.count and tostring(machine.labels.zone) == zone then
      shared, near = shared or labels_of { labels = machine.labels }, near or self.core:store(machine.number) and machine.number
      for name, value in pairs(shared) do shared[name] = name ~= 'host' and machine.labels[name] == value and value or nil end
    end
  end
  if number then self:_place(number, { zone = zone, labels = shared }) end
  if node and network.broken[link_name(self.core:client(zone), node)] then node = nil end
  self.core:client(zone, node or (network.distances[1] or network.cuts[1]) and near or nil)
end

--- Returns the nodes that are up.
---@param zone? string  only those in this zone
---@return integer[]
function cluster:_nodes_in(zone)
  local nodes = {}
  for _, machine in ipairs(network_of(self).machines) do
    local is_up = machine.number <= self.count and self.core:store(machine.number)
    nodes[#nodes + 1] = is_up and (not zone or tostring(machine.labels.zone) == zone) and machine.number or nil
  end
  return nodes
end

--- Parses a word such as '100ms'.
---@param word string
---@param units table<string, number>
---@return number?
local function quantity(word, units)
  local number, unit = word:match '^(%-?[%d.]+)(.*)'
  return tonumber(number or '') and units[unit] and tonumber(number) * units[unit]
end

---@param self Sim.Cluster
---@param line string
---@param machines Sim.Machine[]
---@return table? distance
---@return string? problem
local function parse_line(self, line, machines)
  local a, b, time, bandwidth = line:match '^(%S+)%s+(%S+)%s+(%S+)%s*(%S*)$'
  if not a then return nil, 'expected two zones, a round trip, and perhaps a bandwidth, as in "fra nyc 100ms 10MB/s"' end
  local seconds, bytes_per_s = quantity(time, SECONDS), bandwidth == '' and 0 or quantity(bandwidth, BYTES)
  if not seconds or seconds < 0 or seconds > ROUND_TRIP_MAX then
    return nil, ('a round trip is from 0ms to %ds, not "%s"'):format(ROUND_TRIP_MAX, time)
  elseif not bytes_per_s or bandwidth ~= '' and (bytes_per_s < 1e3 or bytes_per_s > 1e12) then
    return nil, ('a bandwidth is from 1kB/s to 1000GB/s, not "%s"'):format(bandwidth)
  end
  return { a = a, b = b, seconds = seconds, bytes_per_s = bytes_per_s }, why_unknown(self, machines, a) or why_unknown(self, machines, b)
end

-- Adds the lines of a text to the distances, or none of them. `stores`: those that are yet to start.
---@param text string
---@param stores? Sim.Store[]
function cluster:_add_distances(text, stores)
  local network, number, parsed = network_of(self), 0, {}
  local machines = { unpack(network.machines) }
  for _, store in ipairs(stores or {}) do machines[#machines + 1] = { number = 0, labels = labels_of(store) } end
  for line in (text .. '\n'):gmatch '([^\n]*)\n' do
    number, line = number + 1, line:gsub('%-%-.*', ''):match '^%s*(.-)%s*$'
    if line ~= '' then
      local distance, problem = parse_line(self, line, machines)
      if problem then error(('distances, line %d (%s): %s'):format(number, line, problem), 0) end
      parsed[#parsed + 1] = distance
    end
  end
  for _, distance in ipairs(parsed) do table.insert(network.distances, distance) end
end

--- Changes round trips and bandwidths, with lines as in the option `distances`.
---@param text string
function cluster:distances(text)
  if type(text) ~= 'string' then error('distances: expected lines such as "fra nyc 100ms 10MB/s"', 2) end
  self:_add_distances(text)
  apply(self, network_of(self))
end

--- Blocks the links between two sides, until c:heal(). A zone includes its clients.
---@param from Sim.Place|Sim.Place[]
---@param to? Sim.Place|Sim.Place[]    default: all other stores and zones
---@param options? { one_way: boolean }  true: only what `from` sends is lost
function cluster:cut(from, to, options)
  local network = network_of(self)
  local cut = { from = type(from) == 'table' and from or { from }, to = type(to) == 'table' and to or to and { to },
    is_one_way = tables.check_options('cut', options or {}, { one_way = 'boolean' }).one_way }
  if not cut.from[1] or cut.to and not cut.to[1] then error('cut: a side is a store, a zone, a label, or a list of these', 2) end
  for _, places in ipairs { cut.from, cut.to } do
    for _, place in ipairs(places) do
      local problem = why_unknown(self, network.machines, place --[[@as Sim.Place]])
      if problem then error('cut: ' .. problem, 2) end
    end
  end
  table.insert(network.cuts, cut)
  apply(self, network)
end

--- Restores all links that c:cut() and c:partition() have blocked.
function cluster:heal()
  local network = network_of(self)
  network.cuts, network.broken = {}, {}
  self.core:heal()
end

--- Measures what a read and a write of a key take for a client in a zone. Like libflotilla, the client has its connection,
--- and asks the leader, or another node if it is cut from the leader. The key keeps its value, or stays absent.
---@param zone string
---@param key string
---@param namespace? string
---@return { read_ms: number, write_ms: number }
function cluster:latency(zone, key, namespace)
  if type(key) ~= 'string' then error("latency: name a zone and a key, as in c:latency('fra', 'eu/anna')", 2) end
  local id, network = self:_namespace_id(namespace), network_of(self)
  local problem = why_unknown(self, network.machines, 'zone=' .. tostring(zone))
  if problem then error('latency: ' .. problem:gsub('zone=', '', 1):gsub(', or a label.*', ''), 2) end
  self:_client_in(zone, self.nodes[self:ask('region.at', { key = key, namespace = namespace }).leader])
  local value = self:get(key, namespace)
  local function ms(kind)
    local seconds, code, why = self.core:op(kind, key, value, id, zone)
    if code then error(('latency: %s %s from %s: %s: %s'):format(kind, key, zone, code, why == 'OK' and 'no answer' or why), 3) end
    return seconds * 1000
  end
  local write = value and 'put' or 'delete'
  ms(write) -- connects, and wakes the region
  local write_ms = ms(write)
  return { read_ms = ms 'get', write_ms = write_ms }
end
