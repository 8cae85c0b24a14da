-- What reads and writes of each scope take from each zone, before and after a preview (lib/distances.lua).

local distances = require 'lib.distances'
local records = require 'lib.rules.records'
local find = require('lib.rules.scopes').find

local latencies = {}

local FAR_MS = 10     -- a cluster in which all zones are nearer to each other has no latencies worth a table
local IDLE_OPS = 1e-6 -- the weight of a region without requests
local PAGE = 2000     -- regions

---@class kv.LatencyLayout
---@field distances kv.Distances
---@field zones string[]  sorted
---@field regions { from: string, ops: number, site: kv.Site? }[]  in the order of their keys. Those with only records of
---  Idempotency-Keys have no site: a rule's scope includes them, but clients neither read nor write their keys

---@alias kv.Site { leader: table?, commit_ms: number? }  regions with the same leader and voters share one

---@alias kv.Times { read_ms: number?, write_ms: number? }  nil: a round trip is not measured, or there is no majority

---@alias kv.ScopeLatency { scope: string, zone: string, before: kv.Times, after: kv.Times }

---@param layout kv.LatencyLayout
---@param region table                as in region.list
---@param stores table<string, table> those that are up
---@param sites table<string, kv.Site>
---@return kv.Site
local function site_of(layout, region, stores, sites)
  local names, voters, leader = {}, {}, stores[tostring(region.leader)]
  for _, peer in ipairs(region.peers) do
    if peer.role == 'voter' then names[#names + 1], voters[#voters + 1] = tostring(peer.store), stores[tostring(peer.store)] end
  end
  local name = tostring(region.leader) .. ' ' .. table.concat(names, ' ')
  sites[name] = sites[name] or { leader = leader, commit_ms = leader and layout.distances:commit(leader, voters, #names) }
  return sites[name]
end

--- Returns where the regions are now; nil if all zones are near each other.
---@param call kv.ReplayCall
---@return kv.LatencyLayout?
function latencies.layout(call)
  local stores, up, sites, is_far = call('store.list', { round_trips = true }), {}, {}, false
  local layout = { distances = distances.of(stores), zones = {}, regions = {} }
  for zone, others in pairs(layout.distances.zones) do
    layout.zones[#layout.zones + 1] = zone ~= '' and zone or nil
    for other, ms in pairs(others) do is_far = is_far or other ~= zone and ms >= FAR_MS end
  end
  if not is_far then return nil end
  table.sort(layout.zones)
  for i, ideal in ipairs(call('replay.describe').stores) do up[tostring(stores[i].id)] = ideal.up and stores[i] or nil end
  local namespaces, after = {}, nil
  for _, it in ipairs(call 'namespace.list') do namespaces[it.name] = it end
  local homes = records.homes(namespaces)
  repeat
    local page = call('region.list', { limit = PAGE, after = after })
    for _, region in ipairs(page) do
      table.insert(layout.regions, { from = region.start_key, ops = region.reads_per_s + region.writes_per_s + IDLE_OPS,
        site = not records.are_all_of(homes, region.start_key, region.end_key) and site_of(layout, region, up, sites) or nil })
    end
    after = page[1] and page[#page].end_key and page[#page].start_key
  until not after
  return layout
end

--- Returns a function that gives the mean times of a scope for a zone. Its regions count by their requests.
---@param layout kv.LatencyLayout
---@param bounds string[]  the keys at which the scope begins and ends in turn
---@return fun(zone: string): kv.Times
local function times_of(layout, bounds)
  local regions, sites, ops, all = layout.regions, {}, {}, 0
  for b = 1, #bounds, 2 do
    for i = find(regions, bounds[b]), #regions do
      local region = regions[i]
      if bounds[b + 1] and region.from >= bounds[b + 1] then break end
      if region.site then
        sites[#sites + 1] = not ops[region.site] and region.site or nil
        ops[region.site], all = (ops[region.site] or 0) + region.ops, all + region.ops
      end
    end
  end
  return function(zone)
    if not sites[1] then return {} end
    local read, write = 0, 0 ---@type number?, number?
    for _, site in ipairs(sites) do
      if not site.leader then return {} end
      local read_ms, write_ms = layout.distances:latency(zone, site.leader, site.commit_ms)
      read, write = read and read_ms and read + read_ms * ops[site] / all, write and write_ms and write + write_ms * ops[site] / all
    end
    return { read_ms = read, write_ms = write }
  end
end

--- Returns a row for each zone, for all keys and then for the scope of each rule.
---@param call kv.ReplayCall  at the end of the preview
---@param before? kv.LatencyLayout
---@return kv.ScopeLatency[]
function latencies.compare(call, before)
  local after, rows, scopes = before and latencies.layout(call), {}, { { name = 'all keys', bounds = { '' } } }
  if not (before and after) then return rows end
  for _, rule in ipairs(call 'replay.scopes') do scopes[#scopes + 1] = { name = 'rule ' .. rule.name, bounds = rule.bounds } end
  for _, scope in ipairs(scopes) do
    local was, is = times_of(before, scope.bounds), times_of(after, scope.bounds)
    for _, zone in ipairs(after.zones) do rows[#rows + 1] = { scope = scope.name, zone = zone, before = was(zone), after = is(zone) } end
  end
  return rows
end

return latencies
