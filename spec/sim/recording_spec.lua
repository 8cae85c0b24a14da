-- The day of load that a cluster remembers, as a capture shows it.
local sim = require 'flotilla.sim'

local DAY_MS = 24 * 3600 * 1000

--- Returns the lines `load` of a capture.
local function loads(c, history_ms)
  local lines, cursor = {}, {}
  repeat
    cursor.history_ms = history_ms
    local page = c:ask('policy.capture', { cursor = cursor })
    for line in page.text:gmatch '{"type":"load"[^\n]*' do lines[#lines + 1] = line end
    if page.wait_ms then c:run(1) end
    cursor = page.cursor
  until not cursor
  return lines
end

describe('the recorded load', function()
  local c
  before_each(function() c = sim.cluster { stores = 3 } end)
  after_each(function() c:close() end)

  it('has ranges, zones, splits and latencies, but only for those who ask', function()
    c:split 'user'
    c:load { seconds = 65, rate = 10, zone = 'far' }
    local last = loads(c, 1)
    assert.equal(1, #last)
    for _, part in ipairs { '"splits":1,', '"p99_ms":', '"writes_per_s":', '"request_zones":{"far":1}', '"samples":' } do
      assert.matches(part, last[1], 1, true)
    end
    assert.same({}, loads(c))
  end)

  it('outlives the PD leader', function()
    c:run(65)
    local first, leader = loads(c, DAY_MS)[1], c:regions()[1].leader
    c:kill(leader)
    c:run(65)
    assert.equal(first, loads(c, DAY_MS)[1])
    assert.matches('"state":"down"', loads(c, 1)[1], 1, true)
  end)

  it('outlives a stop of all stores, unless rules may forbid its keys on their disks', function()
    local function is_saved()
      c:run(35)
      local first = assert(loads(c, DAY_MS)[1])
      for id = 1, 3 do c:stop(id) end
      c:run(30)
      for id = 1, 3 do c:start(id) end
      c:run(10)
      return loads(c, DAY_MS)[1] == first
    end
    assert.is_true(is_saved())
    c:close()
    c = sim.cluster { rules = { near = "return { may_hold = function(store) return store.labels.zone ~= 'far' end }" } }
    assert.is_false(is_saved())
  end)

  it('is completed by a new PD leader that lacks a part', function()
    c:run(40)
    local count = #loads(c, DAY_MS)
    c:wait(function() return #loads(c, DAY_MS) > count end)
    local newest = loads(c, 1)[1]
    c:ask('region.transfer', { id = 1, store = c:regions()[1].leader % 3 + 1 })
    c:run(10)
    assert.equal(newest, loads(c, DAY_MS)[count + 1])
  end)

  it('has the time that calls run, in the region of their first key', function()
    local app = c:app { ['procedures/work.lua'] = 'return function(tx, key) tx:add(key, 1); for _ = 1, 5e4 do end end' }
    c:split('m', 'app')
    for _ = 1, 50 do app:call('work', 'x') end
    c:run(31)
    assert.matches('^[%d.]+}]}$', loads(c, 1)[1]:match '"cpu_ms_per_s":(.*)') -- only the last range has it
  end)
end)
