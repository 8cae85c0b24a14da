-- Tests how many replicas move when a cluster with a `hash` namespace gets one more store. Each region here stands for
-- one bucket.
local cluster = require 'spec.cluster'

-- Returns where the replicas are: result[region id][store id] is true if the store has a replica of the region.
local function owners(c)
  local list = {}
  for _, region in ipairs(c.regions) do
    local on = {}
    for _, peer in ipairs(region.peers) do on[tostring(peer.store)] = true end
    list[tostring(region.id)] = on
  end
  return list
end

describe('a namespace of 64 buckets, each in its own region', function()
  for _, n in ipairs { 3, 4, 5, 7, 9 } do
    it(('moves 1/%d of its replicas to store %d, and nothing else'):format(n + 1, n + 1), function()
      local zones = {}
      for i = 1, n do zones[i] = 'zone' .. i end
      local c = cluster.new(zones, 64)
      c:settle(5000)
      local before, splits, merges, moves = owners(c), c.splits, c.merges, c.moves
      local new_store = tostring(c:add('zone' .. n + 1).id)
      c:settle(5000)
      local moved = 0
      for region, on in pairs(owners(c)) do
        for store in pairs(on) do
          if not before[region][store] then
            assert.equal(new_store, store)
            moved = moved + 1
          end
        end
      end
      local share = moved / (64 * 3)
      assert.is_true(share <= 1 / (n + 1) + 0.03, ('%.1f%% have moved'):format(100 * share))
      assert.is_true(share >= 1 / (n + 1) - 0.05, ('only %.1f%% have moved'):format(100 * share))
      assert.equal(moved, c.moves - moves) -- none has moved twice
      assert.same({ splits, merges }, { c.splits, c.merges })
    end)
  end
end)
