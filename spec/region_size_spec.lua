local cluster = require 'spec.cluster'
local region_size = require 'lib.region_size'
local split = require 'split'

local MIB, GIB = 2 ^ 20, 2 ^ 30

---@param regions integer
local function three_stores(regions) return cluster.new({ 'a', 'b', 'c' }, regions) end

describe('the size of regions', function()
  local param = split.params.max_bytes
  local default = param.default
  after_each(function() param.value, param.default = nil, default end)

  it('grows with the regions for each store', function()
    for regions, factor in pairs { [1] = 1, [95] = 1, [96] = 2, [144] = 3, [191] = 3, [192] = 4, [600] = 4 } do
      assert.equal(factor, region_size.factor(three_stores(regions):view()), regions)
    end
  end)

  it('fits the smallest disk that is known and in use', function()
    local c = three_stores(300)
    local store = c:add 'a'
    for capacity, factor in pairs { [0] = 4, [GIB] = 1, [8 * GIB - 1] = 1, [8 * GIB] = 2, [16 * GIB] = 4 } do
      store.capacity = capacity
      assert.equal(factor, region_size.factor(c:view()), capacity)
    end
    store.capacity, store.state = GIB, 'removed'
    assert.equal(4, region_size.factor(c:view()))
  end)

  it('stays what a parameter or a changed split.lua says', function()
    local view = three_stores(192):view()
    param.value = default
    assert.equal(1, region_size.factor(view))
    param.value, param.default = nil, 32 * MIB
    assert.equal(1, region_size.factor(view))
  end)

  it('decides which regions a large cluster splits, but not which it merges', function()
    local c = three_stores(192)
    c.regions[1].bytes, c.regions[2].bytes = 256 * MIB, 256 * MIB + 1
    c.now = c.now + 2 * 3600000 -- no cooldown holds a merge back
    c:run(20)
    assert.same({ 1, 0 }, { c.splits, c.merges })
    assert.equal(256 * MIB, c.regions[1].bytes)
  end)
end)
