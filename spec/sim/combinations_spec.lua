-- Random combinations of the examples in examples/placement, while stores and zones are killed and added. The cluster must
-- come to rest, and no replica may ever be added to a forbidden store. SEEDS=200 runs so many seeds, from SEED on.
-- VERBOSE=1 prints the losses.
local sim = require 'flotilla.sim'

local ZONES, LATER_ZONES = { 'fra', 'ams', 'par', 'nyc', 'syd' }, { 'mad', 'sfo' }
local AREAS = { fra = 'eu', ams = 'eu', par = 'eu', mad = 'eu', nyc = 'us', sfo = 'us', syd = 'au' }
local ORDERS_MIN = { fra = 2, ams = 2, par = 1 }
local RULES = { 'pin_prefix', 'preferred_leaders', 'whole_tenants', 'freeze', 'strict_zones', 'scatter', 'read_replicas',
  'follow_requests', 'office_hours', 'two_two_one', 'no_zone_majority', 'dedicated', 'everywhere', 'tenant_lists',
  'together', 'apart', 'few_leaders', 'quiet_hours', 'tenant_groups', 'host_leaders', 'small_store', 'split_before_peak' }
local PREFIXES = { 'eu/', 'shop/', 'tenant/a/', 'tenant/b/', 'invoice/2025/', 'catalog/', 'ticket/',
  'orders/', 'pay/', 'vip/', 'settings/', 'customer/anna/', 'customer/bob/', 'account/', 'checkout/', 'report/', 'queue/', 'trade/',
  'rows/ada', 'index/ben', 'feed/' }

local function store_in(zone, tenant) return { zone = zone, labels = { area = AREAS[zone], tenant = tenant } } end

local function store_of(c, id)
  for _, store in ipairs(c:stores()) do
    if store.id == id then return store end
  end
end

-- Counts the voters of a region in a zone, without that on a store.
local function voters_in(region, zone, without)
  local count = 0
  for _, peer in ipairs(region.peers) do
    if peer.role == 'voter' and peer.store ~= without and (not zone or peer.zone == zone) then count = count + 1 end
  end
  return count
end

-- Says without the product's rule engine why a store must not get a replica of a region; nil if it may. `source`: the
-- store that gives its replica away, if the region is still moving.
local function why_forbidden(chosen, region, peer, store, source)
  local key, zone = region.start_key:sub(5), peer.zone
  if chosen.pin_prefix and key:find '^eu/' and AREAS[zone] ~= 'eu' then return 'eu/ has left Europe' end
  if chosen.read_replicas and key:find '^catalog/' and zone == 'syd' and peer.role == 'voter' then return 'Sydney votes' end
  if chosen.dedicated and (key:find '^vip/' ~= nil) ~= (store.labels.tenant == 'vip') then return 'a tenant shares a store' end
  if chosen.tenant_lists and key:find '^customer/anna/' and AREAS[zone] ~= 'eu' then return 'Anna has left Europe' end
  if chosen.tenant_lists and key:find '^customer/anna0' and zone == 'fra' then return 'Bob is in Frankfurt' end
  local in_zone = peer.role == 'voter' and voters_in(region, zone, region.from) or 0
  if chosen.strict_zones and in_zone > 1 then return 'two voters share a zone' end
  if chosen.no_zone_majority and key:find '^pay/' and in_zone > 2 then return 'a zone has three voters' end
  if peer.role ~= 'voter' then return nil end
  if chosen.everywhere and key:find '^settings/' and AREAS[zone] ~= 'eu' then return 'the settings have a voter abroad' end
  local left = source and source.up and not source.labels.tenant and source.zone ~= zone and source.zone
  if chosen.two_two_one and key:find '^orders/' and left and voters_in(region, left, source.id) < (ORDERS_MIN[left] or 0) then
    return 'a zone has lost a voter of 2+2+1'
  end
end

-- Makes the cluster check after every second each replica that has appeared, or has got its vote. A new region has those
-- of the region from which it was split.
local function watch(c, chosen)
  local known, run = {}, c.run
  function c.run(_, seconds)
    for left = seconds, 1e-6, -1 do
      run(c, math.min(1, left))
      for _, region in ipairs(c.core:pd_leader() and c:regions() or {}) do
        local before, now = known[region.id], {}
        for _, peer in ipairs(region.peers) do
          now[peer.store] = peer.role
          local is_new = before and (not before[peer.store] or peer.role == 'voter' and before[peer.store] ~= 'voter')
          local why = is_new and why_forbidden(chosen, region, peer, store_of(c, peer.store), store_of(c, region.from))
          assert(not why, ('region %d, store %d: %s'):format(region.id, peer.store, tostring(why)))
        end
        known[region.id] = now
      end
    end
  end
end

local function running_in(c, zone)
  local stores = {}
  for _, store in ipairs(c:stores()) do stores[#stores + 1] = store.up and store.zone == zone and store or nil end
  return stores
end

-- Returns the running stores of the victim's zone if every region can spare them; else only the victim.
local function with_its_zone(c, victim)
  for _, region in ipairs(c:regions()) do
    if region.to or 2 * voters_in(region, victim.zone) >= voters_in(region) then return { victim } end
  end
  return running_in(c, victim.zone)
end

local function combination(seed)
  math.randomseed(seed)
  local function any(list) return list[math.random(#list)] end
  local chosen, files, stores = {}, {}, {}
  for _, name in ipairs(RULES) do
    chosen[name] = math.random() < 0.5 or not files[1] and name == RULES[#RULES]
    if name == 'two_two_one' and chosen.strict_zones then chosen[name] = false end -- they contradict each other
    files[#files + 1] = chosen[name] and ('examples/placement/rules/%s.lua'):format(name) or nil
  end
  for _, zone in ipairs { 'fra', 'ams', 'par', 'nyc', 'syd', any(ZONES) } do
    table.insert(stores, math.random(#stores + 1), store_in(zone))
  end
  for _, zone in ipairs(chosen.two_two_one and { 'fra', 'ams' } or {}) do stores[#stores + 1] = store_in(zone) end
  for _, zone in ipairs(chosen.dedicated and { 'fra', 'ams', 'par' } or {}) do stores[#stores + 1] = store_in(zone, 'vip') end
  local c = sim.cluster { seed = seed, stores = stores, rules = files, time_of_day = any { '03:00', '10:00', '17:01' },
    params = { split = { max_bytes = 12000 }, merge = { cooldown_ms = any { 3600000, 30000 } } } }
  c:wait(function() return c:ask('policy.rules').in_force end, 30, 'the rules are in force')
  watch(c, chosen)
  c:namespace 'events'
  for _, prefix in ipairs(PREFIXES) do c:load { prefix = prefix, keys = math.random(150), seconds = 2 } end
  c:load { prefix = 'e', namespace = 'events', keys = 300, seconds = 3 }
  c:load { prefix = 'session/', keys = 5, rate = 1, reads = 0.8, zone = any(ZONES), seconds = math.huge, background = true }
  if math.random(2) == 1 then c:admin('store.set', { id = any(c:stores()).id, flags = { weight = 2 } }) end
  if chosen.small_store then c:admin('store.set', { id = any(c:stores()).id, flags = { max_replicas = math.random(0, 20) } }) end
  local evicted = math.random(2) == 1 and any(c:stores()).id
  if evicted then c:admin('store.set', { id = evicted, flags = { leaders = false } }) end
  for turn = 1, 2 do
    c:run(math.random(20))
    local victim = any(c:stores())
    if victim.up then
      local victims = turn == 2 and with_its_zone(c, victim) or { victim }
      for _, store in ipairs(victims) do c:kill(store.id) end
      if os.getenv 'VERBOSE' then
        print(('seed %d: %s loses %d stores, and keeps %d'):format(seed, victim.zone, #victims, #running_in(c, victim.zone)))
      end
      c:run(math.random(90))
      for _, store in ipairs(victims) do -- no rule needs New York, so that zone may be lost for good
        c:add(store_in(store.zone == 'nyc' and 'sfo' or store.zone, store.labels.tenant))
      end
      for _, store in ipairs(victims) do
        c:wait(function() return #c:regions_on(store.id) == 0 end, 600, 'the replicas of the killed store are replaced')
      end
    end
  end
  local zone, count = any(any { ZONES, LATER_ZONES }), math.random(2)
  if chosen.everywhere and chosen.two_two_one then count = 1 end -- a region has at most nine replicas
  for _ = 1, count do c:add(store_in(zone)) end
  c:settle(nil, 1800)
  c:assert_rules_hold()
  c:assert_at_rest(300)
  for _, region in ipairs(chosen.two_two_one and c:regions 'orders/' or {}) do
    assert.same({ 2, 2, 1 }, { voters_in(region, 'fra'), voters_in(region, 'ams'), voters_in(region, 'par') })
  end
  if evicted then assert.is_falsy(table.concat(c:leaders '', ' '):find('%f[%d]' .. evicted .. '%f[%D]')) end
  assert.is_not_nil(c:get 'eu/000001')
  c:close()
end

local first = tonumber(os.getenv 'SEED') or 1
for seed = first, first + (tonumber(os.getenv 'SEEDS') or 1) - 1 do
  it(('a combination of rules comes to rest, and obeys them (seed %d)'):format(seed), function() combination(seed) end)
end
