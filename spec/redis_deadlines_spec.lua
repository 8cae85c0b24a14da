-- What calls with different times learn of each other: lua/redis/deadlines.lua. The commands are in spec/sim.
local stored, scans ---@type table<string, string>, integer

package.loaded['redis.native'] = { end_value = function(row) stored[row] = nil end }
local deadlines = require 'redis.deadlines'

-- Stores a hash with a field for each time, and returns a function that tells what a reader at some time has seen expire.
local function hash_with(times)
  local head, places = { type = 'hash', row = 'k', generation = '1', prefix = 'k1:', extra = '' }, {}
  local tx = { get = function(_, row) return stored[row] end, put = function(_, row, value) stored[row] = value end }
  function tx.scan(_, range)
    local found
    for _, row in ipairs(places) do
      if row >= range.from and row < range.to and (range.reverse or not found) then found = { key = row } end
    end
    scans = scans + 1
    return { found }
  end
  stored = {}
  for i, time in ipairs(times) do deadlines.set({ tx = tx }, head, tostring(i), time) end
  for row in pairs(stored) do places[#places + 1] = row:match '^k1t:o.*' end
  table.sort(places)
  return function(now)
    tx.now, scans = now, 0
    return deadlines.advance({ tx = tx }, { type = 'hash', row = 'k', generation = '1', prefix = 'k1:', extra = head.extra })
  end
end

describe('the fields that a reader has seen expire', function()
  it('stay gone for a slower call, however many they are, and cost few reads', function()
    local times = {}
    for i = 1, 3000 do times[i] = 10 + i end
    local seen_at = hash_with(times)
    assert.same({ 0, 0 }, { seen_at(10), scans })
    assert.equal(2900, seen_at(2900))
    assert.equal(2900, seen_at(10))
    assert.is_true(scans < 50)
  end)

  it('are those of the latest time so far, in whatever order the calls come', function()
    math.randomseed(1)
    for _ = 1, 300 do
      local times, span, latest = {}, 2 ^ math.random(2, 46) - 1, 0
      for i = 1, math.random(40) do times[i] = 1 + math.floor(math.random() * span) end
      local seen_at = hash_with(times)
      for _ = 1, 10 do
        local now, expected = times[math.random(#times)] - math.random(0, 1), 0
        latest = math.max(latest, now)
        for _, time in ipairs(times) do expected = time <= latest and time > expected and time or expected end
        assert.equal(expected, seen_at(now))
      end
    end
  end)
end)
