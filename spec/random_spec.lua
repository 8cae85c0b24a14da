-- Random clusters: stores, zones and sizes of regions differ, and stores fail, return, drain and join while regions
-- move. cluster.lua checks every step; this file checks the final state.
local cluster = require 'spec.cluster'
local placement = require 'placement'

-- How long balance leaves a region alone after a move. Also used as max_down_ms: the time after which the replicas of a
-- dead store are replaced.
local COOLDOWN_MS = 20000
-- A cluster has settled after this number of plans without a proposal. They take longer than COOLDOWN_MS.
local QUIET = 12

local function zone_name(number) return ('abcd'):sub(number, number) end -- a, b, c or d

local function random_cluster()
  local zones = {}
  for i = 1, math.random(3, 7) do zones[i] = zone_name(math.random(1, 4)) end
  local c = cluster.new(zones, math.random(1, 25))
  c.params.rest_ms = COOLDOWN_MS -- the former name of cooldown_ms
  for _, region in ipairs(c.regions) do
    region.bytes, region.ops = math.random(0, 6e7), math.random(0, 3000)
  end
  return c
end

-- Kills, restarts, adds or drains a store, ends a drain, or does nothing. At most one store is dead at a time, because
-- a region that has lost its majority cannot be repaired.
local function random_event(c)
  local what, index = math.random(1, 6), math.random(1, #c.stores)
  if c.dead and what <= 3 then
    c:start(c.dead)
    c.dead = nil
  elseif what <= 2 and not c.dead then
    c:kill(index)
    c.dead = index
  elseif what == 3 then
    c:add(zone_name(index % 4 + 1))
  elseif what == 4 then
    c:drain(index)
  elseif what == 5 then
    c.stores[index].state = 'up'
  end
end

-- Returns how many stores may hold replicas.
local function count_usable(c)
  local count = 0
  for _, store in ipairs(c.stores) do
    if store.alive and store.state == 'up' then count = count + 1 end
  end
  return count
end

describe('any cluster', function()
  setup(function() placement.params.max_down_ms.value = COOLDOWN_MS end) -- as a node's config would
  teardown(function() placement.params.max_down_ms.value = nil end)

  for seed = 1, 40 do
    it('settles with all replicas: seed ' .. seed, function()
      math.randomseed(seed)
      local c = random_cluster()
      for _ = 1, math.random(0, 12) do
        random_event(c)
        c:run(math.random(1, 20))
      end
      for _, region in ipairs(c.regions) do region.moves = 0 end
      c:settle(5000, QUIET)
      local wanted = math.min(3, count_usable(c))
      for _, region in ipairs(c.regions) do
        local on_usable = 0
        for _, peer in ipairs(region.peers) do
          local store = c.by_id[peer.store]
          assert.is_falsy(peer.learner)
          if store.alive and store.state == 'up' then on_usable = on_usable + 1 end
        end
        assert.is_nil(region.from or region.to)
        assert.is_true(on_usable >= wanted,
          ('region %s has %d of %d replicas'):format(tostring(region.id), on_usable, wanted))
        assert.is_true(#region.peers == 3 or on_usable < 3)
        assert.is_true(region.moves <= 3, 'no replica moves twice')
      end
    end)
  end
end)
