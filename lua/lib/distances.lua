-- flotilla: lib/distances.lua
--
-- How far apart stores and zones are, and what requests take because of that. Each store measures its round trips to
-- some others, and to at least one in every zone. A pair that has not measured each other is as far apart as its zones.
--
--   a write   caller <--> leader <--> the nearest voters that make a majority with it, and a sync
--   a read    the same without the sync. A leader with a lease (`region.lease_reads`) asks no voters

--- A store of store.list, of the view, or of a hook.
---@alias kv.Located { id: any, labels: table<string, string?>, round_trips_ms: table<any, number>? }|kv.Store|kv.RuleStore

---@class kv.Distances
---@field zones table<string, table<string, number>>  the shortest round trip between their stores, in ms
---@field stores table<string, table<string, number>>  by ids as texts
local distances = {}
distances.__index = distances

--- Stores without the label are one zone.
---@param place kv.Located|string
---@return string
function distances.zone_of(place) return type(place) == 'string' and place or place.labels.zone or '' end

---@param matrix table<string, table<string, number>>
---@param a string
---@param b string
---@param ms number
local function keep_shortest(matrix, a, b, ms)
  matrix[a], matrix[b] = matrix[a] or {}, matrix[b] or {}
  ms = math.min(ms, matrix[a][b] or ms)
  matrix[a][b], matrix[b][a] = ms, ms
end

---@param stores kv.Located[]
---@return kv.Distances
function distances.of(stores)
  local self, zone_of = setmetatable({ zones = {}, stores = {} }, distances), {}
  for _, store in ipairs(stores) do zone_of[tostring(store.id)] = distances.zone_of(store) end
  for _, store in ipairs(stores) do
    local id = tostring(store.id)
    for other, ms in pairs(store.round_trips_ms or {}) do
      other = tostring(other)
      if zone_of[other] then
        keep_shortest(self.stores, id, other, ms)
        keep_shortest(self.zones, zone_of[id], zone_of[other], ms)
      end
    end
  end
  return self
end

--- Returns the round trip between two stores or zones in ms; nil if it is not measured. Within a zone it is 0 then.
---@param a kv.Located|string
---@param b kv.Located|string
---@return number?
function distances:between(a, b)
  if type(a) ~= 'string' and type(b) ~= 'string' then
    local measured = a.id == b.id and 0 or (self.stores[tostring(a.id)] or {})[tostring(b.id)]
    if measured then return measured end
  end
  local here, there = distances.zone_of(a), distances.zone_of(b)
  return (self.zones[here] or {})[there] or here == there and 0 or nil
end

--- Returns the ms that a leader waits for a majority; nil if the voters that it is known to reach are too few.
---@param leader kv.Located
---@param voters kv.Located[]  those that are up, with the leader
---@param count integer        of all voters
---@return number?
function distances:commit(leader, voters, count)
  local trips = {}
  for _, voter in ipairs(voters) do trips[#trips + 1] = self:between(leader, voter) end
  table.sort(trips)
  return trips[math.floor(count / 2) + 1]
end

--- Returns the ms that a read and a write of a region take for a caller in a zone; nil for what is not known.
---@param zone string
---@param leader kv.Located|{ sync_ms: number?, without_leases: boolean? }
---@param commit_ms? number
---@return number? read_ms
---@return number? write_ms
function distances:latency(zone, leader, commit_ms)
  local to_leader = self:between(zone, leader)
  local to_majority = to_leader and commit_ms and to_leader + commit_ms
  local write_ms = to_majority and to_majority + (leader.sync_ms or 0)
  if leader.without_leases then return to_majority, write_ms end
  return to_leader, write_ms
end

--- Writes a time with as many digits as matter: '0.3', '12', '?'.
---@param ms? number
---@return string
function distances.text(ms) return not ms and '?' or (ms < 9.95 and '%.1f' or '%.0f'):format(ms) end

return distances
