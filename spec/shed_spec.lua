local shed = require 'lib.shed'

describe('the cut of a region whose requests go to its first keys', function()
  local function region(sample_count)
    local samples = {}
    for i = 1, sample_count do samples[i] = ('k%02d'):format(i) end
    return { start_key = 'k00', middle_key = 'k99', samples = samples }
  end

  it('gives the small part to the first piece', function()
    assert.same({ 'k09', 0.25 }, { shed.cut(region(32), 0.5, 0.25) })
  end)

  it('counts the missing samples for the first key', function()
    assert.same({ 'k01', 0.25 }, { shed.cut(region(24), 0.5, 0.25) })
  end)
end)
