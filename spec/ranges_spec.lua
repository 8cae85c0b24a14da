-- Scopes with gaps, compared with sets of single keys.
local ranges = require 'lib.rules.ranges'

local KEYS = { '', 'a', 'aa', 'ab', 'b', ('b'):rep(300), ('b'):rep(600), 'c', 'd', ranges.END }

local function has(bounds, key)
  local before = 0
  for _, bound in ipairs(bounds) do before = before + (bound <= key and 1 or 0) end
  return before % 2 == 1
end

-- Returns random bounds, and the set of their keys.
local function draw()
  local starts, ends, set = {}, {}, {}
  for i = 1, math.random(3) do
    local first = math.random(#KEYS - 1)
    local after = math.random(first + 1, math.min(first + 4, #KEYS))
    starts[i], ends[i] = KEYS[first], KEYS[after]
    for k = first, after - 1 do set[KEYS[k]] = true end
  end
  return ranges.union(starts, ends), set
end

it('bounds are joined, subtracted, ordered, packed and indexed like sets', function()
  math.randomseed(1)
  for _ = 1, 200 do
    local a, in_a = draw()
    local b, in_b = draw()
    local rest, rules, overlap = ranges.minus(a, b), { ranges.of_bounds(a), ranges.of_bounds(b) }, false
    local segments = ranges.index(rules)
    for i = 1, #KEYS - 1 do
      local key = KEYS[i]
      local covering = segments[require('lib.rules.scopes').find(segments, key)].rules
      assert(has(a, key) == (in_a[key] == true) and has(rest, key) == (in_a[key] == true and not in_b[key]))
      assert(covering[1] == (in_a[key] and rules[1] or in_b[key] and rules[2]) and (covering[2] ~= nil) == (has(a, key) and has(b, key)))
      overlap = overlap or covering[2] ~= nil
    end
    for i = 2, #a do assert(a[i - 1] < a[i]) end
    assert.same(a, ranges.bounds(rules[1]))
    assert(ranges.overlap(a, b) == overlap and (rest[1] or ranges.is_before(b, a) ~= false))
  end
end)
