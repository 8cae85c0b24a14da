-- Limits that grow with the stores: lib/limits.lua, and the passes that use it.
local cluster = require 'spec.cluster'
local limits_of = require 'lib.limits'
local pd = require 'pd'
local repair = require 'repair'

-- Returns a cluster whose regions, by default 300, are all on the first three of its stores.
local function crowded(stores, regions)
  local zones = {}
  for i = 1, stores do zones[i] = ({ 'a', 'b', 'c' })[(i - 1) % 3 + 1] end
  return cluster.new(zones, regions or 300)
end

-- Returns how many proposals of a kind the next plan has.
local function count(c, kind)
  local n = 0
  for _, proposal in ipairs((c:round())) do n = n + (proposal.kind == kind and 1 or 0) end
  return n
end

describe('limits', function()
  after_each(function() repair.params.moves_max.value, pd.params.proposals_max.value = nil, nil end)

  it('count a default once for so many stores that are up', function()
    local params = { grows = { default = 4, max = 20, per_stores = 16 }, stays = { default = 4 },
      set = { default = 4, value = 4, per_stores = 16 } }
    for up, expected in pairs { [0] = 4, [31] = 4, [32] = 8, [50] = 12, [1000] = 20 } do
      local stores = { { serves = false } }
      for i = 1, up do stores[i + 1] = { serves = true } end
      assert.same({ grows = expected, stays = 4, set = 4 }, limits_of(params, stores))
    end
  end)

  it('let a large cluster repair more at a time, unless a number is set', function()
    for _, case in ipairs { { stores = 30, moves = 8 }, { stores = 200, moves = 48 }, { stores = 200, set = 8, moves = 8 } } do
      repair.params.moves_max.value = case.set
      local c = crowded(case.stores)
      for _, region in ipairs(c.regions) do region.peers[3] = nil end
      assert.equal(case.moves, count(c, 'move'))
    end
  end)

  it('leave moves that only balance to the next plan before the instructions run out', function()
    local c = crowded(1000, --[[ regions ]] 1500)
    for i, region in ipairs(c.regions) do -- 600 stores have them
      for k, peer in ipairs(region.peers) do peer.store = c.stores[i % 200 * 3 + k].id end
      region.leader = region.peers[1].store
    end
    local moves = count(c, 'move')
    assert.is_true(moves > 0 and moves <= 32, moves .. ' moves')
  end)

  it('let a plan for a large cluster have more proposals, unless a number is set', function()
    for _, case in ipairs { { stores = 64, splits = 16 }, { stores = 128, splits = 32 }, { stores = 128, set = 16, splits = 16 } } do
      pd.params.proposals_max.value = case.set
      local c = crowded(case.stores)
      for _, region in ipairs(c.regions) do region.bytes = 1e9 end
      assert.equal(case.splits, count(c, 'split'))
    end
  end)
end)
