local cluster = require 'spec.cluster'
local merge = require 'merge'
local placement = require 'placement'
local split = require 'split'
local values_of = require 'lib.values'

local params, limits = values_of(merge.params), values_of(split.params)
local HOUR = 3600000

-- Returns two small, old neighbouring regions (ids 2 and 3), and all stores. All arguments are optional.
-- `change`: change(left, right, cluster) is called first, and may change the regions.
-- `on`: two lists, for the left and the right region: the indices of the stores with its replicas, the leader first.
local function pair(change, on, zones)
  local c = cluster.new(zones or { 'a', 'b', 'c', 'd' }, 3, on and on[1])
  for i, index in ipairs(on and on[2] or {}) do c.regions[3].peers[i].store = c.stores[index].id end
  c.regions[3].leader = c.regions[3].peers[1].store
  for _, region in ipairs(c.regions) do region.born, region.bytes, region.measured = 0, 1000, true end
  if change then change(c.regions[2], c.regions[3], c) end
  local view = c:view()
  return view:region(u64(2)), view:region(u64(3)), placement.stores(view, values_of(placement.params))
end

-- Returns the proposal for two neighbours as text, or why there is none. The arguments are those of pair().
local function decide(...)
  local left, right, stores = pair(...)
  local proposal, why = merge.decide(left, right, stores, params, limits)
  if not proposal then return why end
  return ('%s %s: %s -> %s'):format(proposal.kind, tostring(proposal.region.id), tostring(proposal.from), tostring(proposal.to))
end

describe('merge.decide', function()
  it('merges two neighbours that are small and have little load', function()
    assert.equal('merge 2: nil -> nil', decide())
  end)

  it('merges up to a quarter of max_bytes and a tenth of max_ops', function()
    assert.equal('merge 2: nil -> nil', decide(function(a, b) a.bytes, b.bytes = 8 * 2 ^ 20, 8 * 2 ^ 20 end))
    assert.is_nil(decide(function(a, b) a.bytes, b.bytes = 8 * 2 ^ 20, 8 * 2 ^ 20 + 1 end))
    assert.equal('merge 2: nil -> nil', decide(function(a, b) a.ops, b.ops = 1990, 10 end))
    assert.is_nil(decide(function(a, b) a.ops, b.ops = 1991, 10 end))
  end)

  it('does not merge regions that were not measured or were split lately', function()
    assert.truthy(decide(function(_, b) b.measured = false end):find('its size is not known yet', 1, true))
    assert.truthy(decide(function(a, _, c) a.born = c.now - HOUR + 1 end):find('it was split lately', 1, true))
    assert.equal('merge 2: nil -> nil', decide(function(a, _, c) a.born = c.now - HOUR end))
  end)

  it('does not merge regions that move, lack a replica, or have one on a draining store', function()
    assert.truthy(decide(function(a) a.to = u64(4) end):find('is moving', 1, true))
    assert.truthy(decide(function(_, b) b.peers[2].silent = true end):find('not whole', 1, true))
    assert.truthy(decide(function(_, _, c) c:drain(3) end):find('not whole', 1, true))
  end)

  it('never merges region 1, or regions of different namespaces', function()
    local left, right, stores = pair()
    left.id = u64(1)
    assert.truthy(select(2, merge.decide(left, right, stores, params, limits)):find('region 1 stays', 1, true))
    left, right, stores = pair()
    right.start_key = '\0\0\0\2' -- where namespace 2 begins
    assert.equal('a namespace ends with it', (select(2, merge.decide(left, right, stores, params, limits))))
  end)

  it('merges across the start of a namespace if all namespaces of both regions were dropped', function()
    local function merges(end_key, ...)
      local left, right, stores = pair()
      left.start_key, right.start_key, right.end_key = '\0\0\0\3k', '\0\0\0\4', end_key
      stores.rules.view, stores.rules.has_families = { namespaces = { default = { id = 1 }, ... } }, true
      return merge.decide(left, right, stores, params, limits) ~= nil
    end
    assert.is_true(merges('\0\0\0\6', { id = 2 }, { id = 6 }))
    assert.is_true(merges '\0\0\0\6')
    for id = 3, 6 do assert.is_false(merges('\0\0\0\6k', { id = id })) end
    assert.is_false(merges(keys.INF))
  end)

  it('does that without a family only if the parameter or a quota asks for it', function()
    local left, right, stores = pair()
    left.start_key, right.start_key, right.end_key = '\0\0\0\3', '\0\0\0\4', '\0\0\0\5'
    stores.rules.view = { namespaces = { default = { id = 1 } } }
    assert.is_nil(merge.decide(left, right, stores, params, limits))
    assert.is_table(merge.decide(left, right, stores, setmetatable({ dropped = true }, { __index = params }), limits))
    stores.rules.view.trace = { quota_boundaries = { ['\0\0\0\1'] = 'default' } }
    assert.is_table(merge.decide(left, right, stores, params, limits))
  end)

  it('first moves the smaller region to the stores and the leader of the other', function()
    local function smaller(_, b) b.bytes = 10 end
    assert.equal('move 3: 4 -> 1', decide(smaller, { { 1, 2, 3 }, { 4, 2, 3 } }))
    assert.equal('move 2: 1 -> 4', decide(function(a) a.bytes = 10 end, { { 1, 2, 3 }, { 4, 2, 3 } }))
    assert.equal('transfer_leader 3: nil -> 1', decide(smaller, { { 1, 2, 3 }, { 2, 3, 1 } }))
  end)

  it('moves the replicas so that none share a zone in between', function()
    local zones = { 'a', 'b', 'c', 'a', 'b' }
    assert.equal('move 3: 4 -> 1', decide(nil, { { 1, 2, 3 }, { 4, 5, 3 } }, zones))
  end)
end)

describe('a cluster', function()
  local COOLDOWN_MS = 60000 -- 12 plans, one every 5 s
  setup(function() merge.params.cooldown_ms.value = COOLDOWN_MS end) -- as a node's config would
  teardown(function() merge.params.cooldown_ms.value = nil end)

  -- Creates a cluster, empties its regions, and runs the policy until it proposes nothing more. Returns the cluster.
  local function emptied(zones, regions)
    local c = cluster.new(zones, regions)
    for _, region in ipairs(c.regions) do region.bytes = 1000 end
    c.distinct_zones = true
    c:run(COOLDOWN_MS / 5000)
    c:settle(500, --[[ quiet ]] 15)
    return c
  end

  it('merges emptied regions, and then does nothing more', function()
    local c = emptied({ 'a', 'b', 'c' }, 20)
    assert.equal(2, #c.regions) -- region 1 is never merged
    assert.equal(18, c.merges)
    assert.equal(0, c.splits)
  end)

  it('merges neighbours on different stores', function()
    local c = emptied({ 'a', 'b', 'c', 'a', 'b', 'c' }, 12)
    assert.equal(2, #c.regions)
  end)

  it('never splits and merges in turn', function()
    for seed = 1, 4 do
      math.randomseed(seed)
      local c = cluster.new({ 'a', 'b', 'c', 'd' }, 10)
      for _, region in ipairs(c.regions) do region.bytes, region.ops = math.random(0, 2e8), math.random(0, 40000) end
      c:run(COOLDOWN_MS / 5000)
      c:settle(500, --[[ quiet ]] 15)
      local splits, merges = c.splits, c.merges
      c:run(5 * COOLDOWN_MS / 5000)
      assert.same({ splits, merges }, { c.splits, c.merges })
    end
  end)
end)
