local cluster = require 'spec.cluster'

describe('examples/policies/home_zone.lua', function()
  local home_zone = dofile 'examples/policies/home_zone.lua'

  it('moves all leaders to the home zone and keeps them there; repairs continue', function()
    local c = cluster.new({ 'west', 'east', 'south', 'east' }, 30, { 1, 2, 3 }, home_zone)
    c:settle(1000)
    local function led_at_home()
      -- the home zone is 'east': stores 2 and 4. The second result of count() is the number of leaders.
      return (select(2, c:count(2))) + (select(2, c:count(4)))
    end
    assert.equal(30, led_at_home())
    c:kill(2)
    c:settle(1000)
    assert.equal(30, led_at_home())
    assert.equal(0, (c:count(2)))
    assert.equal(30, (c:count(4)))
  end)
end)

describe('examples/policies/by_keys.lua', function()
  it('repairs like the policy that it replaces', function()
    local c = cluster.new({ 'a', 'b', 'c', 'c' }, 10, { 1, 2, 3 }, dofile 'examples/policies/by_keys.lua')
    c:kill(3)
    c:settle(500)
    assert.equal(0, (c:count(3)))
    assert.equal(10, (c:count(4)))
  end)
end)

describe('examples/policies/patient.lua', function()
  it('splits after five plans in a row', function()
    local c = cluster.new({ 'a', 'b', 'c' }, 3, { 1, 2, 3 }, dofile 'examples/policies/patient.lua')
    c:settle(500)
    c.regions[2].bytes = 1e8 -- too large
    c:run(3)
    c.regions[2].bytes = 1e7 -- small enough for one plan, so the count begins again
    c:run(1)
    c.regions[2].bytes = 1e8
    c:run(4)
    assert.equal(3, #c.regions)
    c:run(1)
    assert.equal(4, #c.regions)
  end)
end)

describe('examples/policies/night.lua', function()
  local night = dofile 'examples/policies/night.lua'
  -- Returns the milliseconds from 1970 to this hour (UTC) of an arbitrary day.
  local function at(hour) return (20454 * 24 + hour) * 3600000 end

  it('knows when it is night, also across midnight', function()
    for hour, is_night in pairs { [0] = false, [1] = true, [4.9] = true, [5] = false, [23] = false } do
      assert.equal(is_night, night.is_now(at(hour), { from = 1, to = 5 }))
    end
    for hour, is_night in pairs { [0] = true, [3] = false, [21] = false, [22] = true } do
      assert.equal(is_night, night.is_now(at(hour), { from = 22, to = 3 }))
    end
  end)
end)

describe('examples/lua/timezones.lua', function()
  local file = io.open '/usr/share/zoneinfo/tzdata.zi'
  if not file then return pending 'is skipped: the package tzdata is missing' end
  file:close()
  local statements = dofile('examples/lua/timezones.lua').read()

  -- These two read a big-endian 32-bit number at the position `at`.
  local function unsigned(text, at)
    local a, b, c, d = text:byte(at, at + 3)
    return ((a * 256 + b) * 256 + c) * 256 + d
  end
  local function signed(text, at)
    local n = unsigned(text, at)
    return n < 2 ^ 31 and n or n - 2 ^ 32
  end

  -- Reads a compiled time zone (man tzfile). Returns a table of the changes of its offset from UTC: time -> new offset.
  -- For summer time the value is false, because the statements have only standard offsets.
  local function compiled(zone)
    local input = assert(io.open('/usr/share/zoneinfo/' .. zone, 'rb'))
    local text = input:read '*a'
    input:close()
    -- The file has two parts: the second repeats the first with 64-bit times. The head of a part has 44 bytes. It ends
    -- with six counts: isut, isstd, leap seconds, times, types, characters.
    local function count(at, i) return unsigned(text, at + 16 + 4 * i) end -- count i of the head at `at`
    -- skip the first part: its head, and each count times the size of such an item
    local second_part = 45 + count(1, 1) + count(1, 2) + count(1, 3) * 8 + count(1, 4) * 5 + count(1, 5) * 6
      + count(1, 6)
    local times, at, changes = count(second_part, 4), second_part + 44, {}
    -- At `at`: the times (8 bytes each), the index of the type of each (1 byte), and the types (6 bytes each: the
    -- offset, then 1 for summer time).
    for i = 0, times - 1 do
      local type_at = at + 9 * times + 6 * text:byte(at + 8 * times + i)
      local time = signed(text, at + 8 * i) * 2 ^ 32 + unsigned(text, at + 8 * i + 4)
      changes[time] = text:byte(type_at + 4) == 0 and signed(text, type_at)
    end
    return changes
  end

  it('reads the same changes as the system has', function()
    local zones, checked, wrong = {}, 0, {}
    for _, s in ipairs(statements) do
      if s.predicate == 'offset' and s.valid_from_ms then
        local zone = s.subject:match '^zone:(.*)'
        zones[zone] = zones[zone] or compiled(zone)
        local system_offset = zones[zone][s.valid_from_ms / 1000]
        local sign, hours, minutes, seconds = s.object:match '^([+-])(%d+):(%d+):?(%d*)$'
        local offset = (hours * 3600 + minutes * 60 + (tonumber(seconds) or 0)) * (sign == '-' and -1 or 1)
        -- nil: the system has no change at this time; false: a change to summer time, whose offset is not compared
        if system_offset == nil or system_offset and system_offset ~= offset then
          wrong[#wrong + 1] = s.subject .. ' ' .. s.valid_from_ms
        end
        checked = checked + 1
      end
    end
    assert.same({}, wrong)
    assert.is_true(checked > 1000)
  end)

  it('returns what has no date first, then the changes as they happened', function()
    local before, last_object = -math.huge, {}
    for _, s in ipairs(statements) do
      local since = s.valid_from_ms or -math.huge
      assert.is_true(since >= before)
      before = since
      last_object[s.subject .. ' ' .. s.predicate] = s.object
    end
    assert.equal('+13:00', last_object['zone:Pacific/Apia offset'])
    assert.equal('Samoa (western)', last_object['country:WS name'])
    assert.is_true(tonumber(last_object['UTC seconds behind TAI']) >= 37)
  end)
end)
