local values_of = require 'lib.values'
local split = require 'split'

-- Returns a region without load and data. The fields in `overrides` replace the defaults.
local function region(overrides)
  local r = { id = 1, start_key = 'a', end_key = 'z', bytes = 0, reads_per_s = 0, writes_per_s = 0, age_ms = 500,
    samples = { 'c', 'k', 'x' } }
  for name, value in pairs(overrides) do r[name] = value end
  return r
end

describe('split.decide', function()
  local params = { max_bytes = 1000, max_ops = 100, min_bytes = 10, settle_ms = 500 }

  it('does not split a region that is exactly at its limits', function()
    local cut, why = split.decide(region { bytes = 1000, reads_per_s = 60, writes_per_s = 40 }, params)
    assert.is_nil(cut)
    assert.equal('within max_bytes and max_ops', why)
  end)

  it('splits in the middle of the samples, one byte above the limit', function()
    local cut, why = split.decide(region { bytes = 1001 }, params)
    assert.equal('k', cut)
    assert.equal('1001 bytes, over max_bytes 1000', why)
  end)

  it('splits a busy region, but not a tiny one', function()
    assert.equal('k', split.decide(region { bytes = 10, reads_per_s = 101 }, params))
    local cut, why = split.decide(region { bytes = 9, reads_per_s = 101 }, params)
    assert.is_nil(cut)
    assert.equal('busy, but below min_bytes', why)
  end)

  it('splits a large region in the middle of its bytes, and a busy one in the middle of its accesses', function()
    assert.equal('m', split.decide(region { bytes = 1001, middle_key = 'm' }, params))
    assert.equal('k', split.decide(region { bytes = 1000, reads_per_s = 101, middle_key = 'm' }, params))
    assert.equal('m', split.decide(region { bytes = 1000, reads_per_s = 101, middle_key = 'm', samples = {} }, params))
    assert.equal('k', split.decide(region { bytes = 1001, middle_key = 'a' }, params)) -- 'a' is the start key
  end)

  it('waits while the rates or the size of a new region are estimates', function()
    local _, why = split.decide(region { bytes = 1000, reads_per_s = 101, age_ms = 499 }, params)
    assert.equal('busy, but younger than settle_ms', why)
    _, why = split.decide(region { bytes = 1001, age_ms = 499 }, params)
    assert.equal('its middle is not known yet', why)
    assert.equal('m', split.decide(region { bytes = 1001, age_ms = 0, middle_key = 'm' }, params))
  end)

  it('does not split a region while a step is under way', function()
    assert.is_nil((split.decide(region { bytes = 1001, busy = true }, params)))
  end)

  it('never splits at the start key, even if it is the only sample', function()
    local cut, why = split.decide(region { bytes = 2000, samples = { 'a' } }, params)
    assert.is_nil(cut)
    assert.equal('no key strictly inside', why)
  end)

  it('never splits at or after the end key', function()
    assert.is_nil((split.decide(region { bytes = 2000, samples = { 'z', 'zz' } }, params)))
  end)

  it('uses the nearest sample inside the region if the middle one is outside', function()
    assert.equal('b', split.decide(region { bytes = 2000, samples = { 'a', 'a', 'a', 'b', 'c' } }, params))
  end)

  it('splits a range without end', function()
    assert.equal('zz', split.decide(region { bytes = 2000, end_key = keys.INF, samples = { 'zz' } }, params))
  end)

  it('returns no key without samples', function()
    assert.is_nil((split.decide(region { bytes = 2000, samples = {} }, params)))
  end)

  it('returns a key strictly inside any region, or a reason', function()
    math.randomseed(7)
    for _ = 1, 2000 do
      local samples = {}
      for i = 1, math.random(0, 9) do samples[i] = string.char(math.random(97, 122)) end
      table.sort(samples)
      local r = region { bytes = math.random(0, 2000), samples = samples, start_key = 'f', end_key = 'p' }
      local cut, why = split.decide(r, params)
      assert.is_true(#why > 0 and #why < 240)
      if cut then assert.is_true(cut > 'f' and cut < 'p') end
    end
  end)

  it('has defaults for all its parameters', function()
    local values = values_of(split.params)
    assert.equal(64 * 1024 * 1024, values.max_bytes)
    assert.is_number(values.max_ops)
    assert.is_number(values.min_bytes)
  end)
end)
