local region_check = require 'lib.region_check'

---@param regions table[]
---@return string[]
local function problems_of(regions)
  local report = region_check(#regions, function(i)
    local r = regions[i]
    return i, r.gap or 0, r.last, r.starting, r.no_leader, r.degraded, 3, 2, 5, r.differing or 0
  end, function(_, map) return map end)
  local texts = {}
  for i, row in ipairs(report.problems) do texts[i] = ('%s: %s'):format(row.region, row.problem) end
  assert.same({ #texts == 0, #texts }, { report.ok, report.problem_count })
  return texts
end

describe('lib.region_check', function()
  it('accepts a gap before the right half of a split, but no overlap', function()
    assert.same({}, problems_of { {}, { gap = 1, starting = true, last = true } })
    assert.same({ '2: it begins within the region before it' }, problems_of { {}, { gap = -1, starting = true, last = true } })
  end)

  it('accepts a gap after a left half that is starting, but no later one', function()
    assert.same({}, problems_of { { starting = true } })
    assert.same({ '3: the keys before it belong to no region', 'nil: the last keys belong to no region' },
      problems_of { { starting = true }, { gap = 1 }, { gap = 1 } })
  end)

  it('finds keys without a region', function()
    assert.same({ '1: the keys before it belong to no region', 'nil: the last keys belong to no region' }, problems_of { { gap = 1 } })
    assert.equal(1, #problems_of {})
  end)

  it('names what is wrong with replicas', function()
    local texts = problems_of { { no_leader = true }, { degraded = true, differing = 1, last = true } }
    assert.equal('1: no leader is known', texts[1])
    assert.equal('2: 3 replicas are voters, 2 of them are alive and caught up; 5 are configured', texts[2])
    assert.matches('^2: 1 of its replicas have other data', texts[3])
  end)
end)
