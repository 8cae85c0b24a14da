-- Namespaces that keep delaying each other get regions of their own.
local splits = require 'passes.splits'

local function start_of(namespace) return string.char(0, 0, math.floor(namespace / 256), namespace % 256) end

-- Runs the pass on one region, in which namespace 5 delays `victim`. Returns the key of its split, and its note.
local function plan(victim, given)
  local region = setmetatable(given or {}, { __index = { start_key = '', end_key = keys.INF, contention = 0.06, contention_cause = 5,
    contention_victim = victim, batched_min = 0, batched_max = 0, prefs = {} } })
  local key, note
  local function none() return {} end
  local function regions(_, filter)
    local list = { filter.shared and region }
    return function() return table.remove(list) end
  end
  splits.run({
    view = { regions = regions },
    stores = { rules = { boundaries = none, list = none, at = function() return region end } },
    result = { max = 16, note = function(_, _, text) note = text end },
    split_once = function(_, _, at) key = at end,
  }, {})
  return key, note
end

describe('a region with contention', function()
  it('is split directly beside the cause, on the side of the victim', function()
    assert.equal(start_of(5), (plan(2)))
    assert.equal(start_of(6), (plan(6)))
    assert.equal(start_of(256), (plan(300, { contention_cause = 255 })))
  end)

  it('stays whole after rare delays, by a rule, or if the boundary exists', function()
    for _, given in ipairs { { contention = 0.05 }, { prefs = { split = false } }, { end_key = start_of(6) } } do
      assert.is_nil((plan(9, given)))
    end
  end)

  it('is split beside the namespaces that share batches with the cause', function()
    assert.equal(start_of(8), (plan(8, { batched_min = 3, batched_max = 7 })))
    assert.equal(start_of(3), (plan(2, { batched_min = 3, batched_max = 7 })))
  end)

  it('stays whole if batches write to both', function()
    for _, victim in ipairs { 3, 7 } do
      local key, note = plan(victim, { batched_min = 3, batched_max = 7 })
      assert.is_nil(key)
      assert.matches('a split might divide batches', note)
    end
  end)
end)
