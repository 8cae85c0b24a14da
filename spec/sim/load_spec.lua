-- Growing data and busy data: regions are split, and led by several stores.
local small = require 'spec.sim.small'

-- Returns the number of stores that lead at least one of these regions.
local function count_leading_stores(regions)
  local seen, count = {}, 0
  for _, region in ipairs(regions) do
    if not seen[region.leader] then seen[region.leader], count = true, count + 1 end
  end
  return count
end

describe('a prefix', function()
  local c
  after_each(function() c:close() end)

  it('that grows is split by its bytes, and spread over stores', function()
    c = small { stores = 4 }
    local done = c:load { prefix = 'log', keys = 3000, seconds = 60 }
    assert.same({ done = 3000, failed = 0, doubtful = 0, late = 0, refused = 0, ended = true }, done)
    c:wait(function() return #c:regions 'log' >= 15 and c:is_healthy() end, 300, 'it was split')
    c:run(60)
    for _, region in ipairs(c:regions 'log') do assert.is_true(region.bytes <= 25000, c:describe()) end
    assert.equal(4, count_leading_stores(c:regions 'log'))
    assert.matches('over max_bytes', c:proposals({ kind = 'split' })[1].reason)
  end)

  it('with much load is split, and led by several stores', function()
    c = small { stores = 3, params = { split = { max_bytes = 1e6, max_ops = 50 } } }
    c:load { prefix = 'hot', keys = 200, seconds = 10 }
    c:load { prefix = 'cold', keys = 200, seconds = 10 }
    assert.equal(1, #c:regions())
    c:load { prefix = 'hot', keys = 200, rate = 200, reads = 0.9, seconds = 240, bytes = 10 }
    assert.is_true(#c:regions 'hot' >= 3, c:describe())
    assert.is_true(#c:regions 'cold' <= 2, c:describe())
    assert.is_true(count_leading_stores(c:regions 'hot') >= 2, c:describe())
    local why = c:proposals({ kind = 'split' })[1].reason
    assert.matches('operations per second, over max_ops', why)
  end)

  it('with many reads is not merged after a leader change', function()
    c = small { stores = 3, params = { split = { max_bytes = 1e6, max_ops = 200 }, merge = { rest_ms = 20000 } } }
    -- twelve small regions: only their reads keep them from being merged
    local names = { 'a', 'b', 'c', 'd', 'e', 'f', 'g', 'h', 'i', 'j', 'k', 'l' }
    for _, name in ipairs(names) do c:load { prefix = name, keys = 20, seconds = 1 } end
    for _, name in ipairs(names) do c:admin('region.split', { key = name }) end
    for _, name in ipairs(names) do
      c:load { prefix = name, keys = 20, rate = 20, reads = 1, seconds = 900, bytes = 10, background = true }
    end
    c:run(215)
    local before = #c:proposals { kind = 'merge' }
    c:stop(1)
    c:run(20)
    c:start(1) -- the policies then balance the leaders again
    c:run(120)
    assert.equal(before, #c:proposals { kind = 'merge' })
  end)
end)
