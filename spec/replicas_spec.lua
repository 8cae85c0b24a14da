-- Each namespace has its own number of replicas.
local cluster = require 'spec.cluster'

-- Returns how many voters each region has, in the order of the keys: "3 3 5".
local function voters(c)
  local regions, counts = {}, {}
  for i, region in ipairs(c.regions) do regions[i] = region end
  table.sort(regions, function(a, b) return a.first < b.first end)
  for i, region in ipairs(regions) do counts[i] = select(2, c:voters(region)) end
  return table.concat(counts, ' ')
end

describe('replicas', function()
  it('gives each namespace its own number, and takes the surplus away when that changes', function()
    local c = cluster.new({ 'a', 'b', 'c', 'd', 'e' }, 4)
    c:set_replicas(3000, 5) -- 5 replicas from the key 3000 on: in the last two regions
    c:settle(1000)
    assert.equal('3 3 5 5', voters(c))
    c.namespaces = {}
    c:set_replicas(3000, 1)
    c:settle(1000)
    assert.equal('3 3 1 1', voters(c))
  end)

  it('splits a region where the number changes, before it adds replicas', function()
    local c = cluster.new({ 'a', 'b', 'c', 'd', 'e' }, 1)
    -- the only region has the keys 1000 to 1999, so two namespaces begin inside it
    c:set_replicas(1300, 5)
    c:set_replicas(1600, 3)
    c:run(2)
    assert.equal('3 3 3', voters(c))
    c:settle(1000)
    assert.equal('3 5 3', voters(c))
  end)

  it('gives the whole region the greater number while it cannot be split', function()
    local c = cluster.new({ 'a', 'b', 'c', 'd', 'e' }, 1)
    c:set_replicas(1300, 1)
    c:set_replicas(1600, 5)
    c.apply = function(self, proposal) -- splits fail
      if proposal.kind ~= 'split' then cluster.apply(self, proposal) end
    end
    c:run(30)
    assert.equal('5', voters(c))
  end)

  it('has one on each store while there are too few', function()
    local c = cluster.new({ 'a', 'b', 'c', 'd' }, 2)
    c:set_replicas(2000, 5)
    c:settle(1000)
    assert.equal('3 4', voters(c))
    c:add('e')
    c:settle(1000)
    assert.equal('3 5', voters(c))
  end)
end)
