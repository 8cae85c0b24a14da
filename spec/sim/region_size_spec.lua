-- Regions of 200 MiB in clusters of several sizes (lua/lib/region_size.lua).
local made_up = require 'spec.sim.made_up_capture'
local sim = require 'flotilla.sim'

describe('regions of 200 MiB', function()
  local c
  after_each(function() c:close() end)

  --- Returns the number of splits for size until the cluster has settled. The last `large` regions have that size.
  ---@param regions integer  on three stores
  ---@param large integer
  ---@param options table    of sim.cluster()
  ---@return integer
  local function count_splits(regions, large, options)
    local seen = 0
    local capture = made_up { stores = 3, regions = regions }:gsub('"bytes":%d+', function()
      seen = seen + 1
      return seen > regions - large and ('"bytes":%d'):format(200 * 2 ^ 20) or nil
    end)
    options.capture = os.tmpname()
    local file = assert(io.open(options.capture, 'w'))
    file:write(capture)
    file:close()
    c = sim.cluster(options)
    os.remove(options.capture)
    c:settle()
    local count = 0
    for _, proposal in ipairs(c:proposals { kind = 'split', accepted = true }) do
      count = count + (proposal.reason:find 'over max_bytes' and 1 or 0)
    end
    return count
  end

  it('are split in a small cluster', function() assert.equal(6, count_splits(12, 2, {})) end)

  it('stay in a large one, and no guard misses their splits', function()
    assert.equal(0, count_splits(192, 2, {}))
    c:script('guards/unsplit.lua', "return { doc = 'x', harm = function(_, now) return now.unsplit and now.unsplit[1] and 'unsplit' end }")
    c:run(60)
    local statuses = {}
    for _, row in ipairs(c:admin 'policy.guards') do statuses[row.name] = row.status end
    assert.matches('^watches', statuses.unsplit)
  end)

  it('are split in a large one if the parameter is set', function()
    assert.equal(6, count_splits(192, 2, { params = { split = { max_bytes = 2 ^ 26 } } }))
  end)

  it('are split in the scope of a rule with a size', function()
    local rule = "return { scope = { namespace = 'default', from = 'user000191' }, split = { max_bytes = '64MiB' } }"
    assert.equal(6, count_splits(192, 2, { rules = { size = rule } }))
  end)
end)
