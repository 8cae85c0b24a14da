local trend = require 'lib.trend'

-- A region that was split a moment ago. Its samples are 32 keys from number `first` on.
local function region(rate, writes, first, fields)
  local made = { id = u64(5), version = u64(2), leader = u64(1), age_ms = 0, reads_per_s = 0, writes_per_s = rate, reads = 0,
    writes = writes, samples = {} }
  for i = 1, 32 do made.samples[i] = ('k%03d'):format(first + i) end
  for name, value in pairs(fields or {}) do made[name] = value end
  return made
end

-- Returns the trend and the factor of a region with 100 writes a second, which is `later` after ten seconds.
local function after(later)
  local looks = {}
  trend.of(looks, region(100, 0, 50), 0)
  local found, factor = trend.of(looks, later, 10000)
  return found, factor, looks
end

describe('the trend of a region', function()
  it('is not known after a split, until the region has been watched', function()
    assert.is_nil((trend.of({}, region(100, 0, 50), 0)))
    assert.is_nil((after(region(100, 1000, 50, { version = u64(3) }))))
    assert.equal('steady', (trend.of({}, region(100, 0, 50, { age_ms = 180000 }), 0)))
  end)

  it('is steady if requests return to the same keys, or if no report has come', function()
    assert.equal('steady', (after(region(99, 990, 51))))
    assert.equal('steady', (after(region(100, 0, 50))))
  end)

  it('is fading if the requests have ended, also under the next leader', function()
    local found, _, looks = after(region(85, 0, 50))
    assert.equal('fading', found)
    assert.equal('fading', (trend.of(looks, region(80, 7000, 50, { leader = u64(2) }), 20000)))
  end)

  it('is advancing for ascending and descending keys, whose load is at least what was counted', function()
    for _, first in ipairs { 53, 47 } do
      local found, factor = after(region(150, 4500, first))
      assert.equal('advancing', found)
      assert.is_true(factor >= 3)
    end
  end)
end)
