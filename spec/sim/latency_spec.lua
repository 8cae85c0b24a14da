-- The rule `lowest_latency`, hooks that use round trips, and the latencies of previews.
local continents = require 'spec.sim.continents'
local core = require 'flotilla.simcore'
local sim = require 'flotilla.sim'

for _, name in ipairs { 'replay', 'readable_key', 'distances', 'rules.scopes', 'rules.ranges', 'rules.records' } do
  package.loaded['lib.' .. name] = dofile('lua/lib/' .. name:gsub('%.', '/') .. '.lua')
end
package.loaded.survival = dofile 'cli/lua/survival.lua'
local forecast, latencies = dofile 'cli/lua/forecast.lua', dofile 'cli/lua/latencies.lua'

local c
after_each(function() c:close() end)

local function rule(fields) return ("return { scope = { prefix = 'k/' }, %s }"):format(fields) end

local function start(fields) c = continents { rules = { near = rule('lowest_latency = true, ' .. (fields or '')) } } end

local function callers(zone, rate, reads)
  return c:load { prefix = 'k/', keys = 10, zone = zone, rate = rate, reads = reads, seconds = math.huge, background = true }
end

local function zones_of(role)
  local zones = {}
  for _, peer in ipairs(c:regions('k/')[1].peers) do zones[#zones + 1] = peer.role == role and peer.zone or nil end
  table.sort(zones)
  return zones
end

local function changes(since)
  local count, id = 0, c:regions('k/')[1].id
  for _, p in ipairs(c:proposals { region = id }) do
    if p.at >= since and (p.kind == 'move' or p.kind == 'transfer_leader') then count = count + 1 end
  end
  return count
end

describe('lowest_latency', function()
  it('follows writers although no single move gains anything', function()
    start()
    local load = callers('fra', 2, 0)
    c:settle(80)
    assert.near(10, c:latency('fra', 'k/1').write_ms, 2)
    load:stop()
    callers('hkg', 2, 0)
    c:run(120)
    c:settle(80)
    assert.same({ 'hkg' }, c:leaders('k/', 'zone'))
    assert.near(30, c:latency('hkg', 'k/1').write_ms, 2)
  end)

  it('stays within hard rules, and leads where writes are quickest within them', function()
    start "may_hold = function(store) return store.labels.area ~= 'ap' end"
    callers('sin', 30, 0.5) -- with few requests, a leader in Europe would get the benefit of the doubt
    c:settle(80)
    assert.same({ 'us' }, c:leaders('k/', 'area'))
    assert.near(160, c:latency('sin', 'k/1').write_ms, 2)
    c:assert_rules_hold()
  end)

  -- Most writers are in Asia. But with one voter on each continent, a leader there waits 250 ms for a majority.
  for _, hard in ipairs { "isolate = 'area'", 'min_per = { area = { us = 1, eu = 1, ap = 1 } }' } do
    it('knows how far the voters must be with ' .. hard, function()
      start(hard)
      c:distances 'area=us area=ap 250ms\narea=eu area=ap 300ms\narea=eu area=us 20ms'
      callers('sin', 4, 0)
      callers('nyc', 1, 0)
      c:run(120)
      c:settle(80)
      assert.are_not.same({ 'ap' }, c:leaders('k/', 'area'))
    end)
  end

  it('does not go back and forth between callers that are about equal', function()
    start()
    -- Requests that come in bursts make the shares waver.
    callers('fra', 1, 0.5)
    c:run(240)
    c:settle(80)
    local since = c:now()
    for i = 1, 40 do c:load { prefix = 'k/', keys = 10, zone = 'nyc', rate = i % 2 == 0 and 2.2 or 0.2, reads = 0.5, seconds = 15 } end
    assert.same(0, changes(since))
  end)

  it('does not follow a few requests', function()
    start()
    c:settle(80)
    local areas = c:leaders('k/', 'area')
    c:load { prefix = 'k/', zone = areas[1] == 'ap' and 'fra' or 'sin', rate = 0.05, reads = 1, seconds = 300 }
    assert.same(areas, c:leaders('k/', 'area'))
  end)

  it('changes a region at most once in a cooldown', function()
    start()
    c:settle(80)
    local since, area = c:now(), c:leaders('k/', 'area')[1]
    callers(area == 'ap' and 'fra' or 'sin', 2, 0)
    c:wait(function() return changes(since) > 0 end)
    c:run(55)
    assert.same(1, changes(since))
    c:wait(function() return changes(since) > 1 end)
  end)

  it('moves nothing for an idle region, and does not fetch learners from their readers', function()
    local far = rule [[name = 'far', prefer_replica = function(store) return store.labels.zone == 'hkg' and 0.3 end,
      may_hold = function(store) return store.labels.zone ~= 'hkg' end, may_learn = function() return true end]]
    c = continents { rules = { near = rule 'lowest_latency = true, learners = 1', far = far } }
    c:settle(80)
    local since = c:now()
    c:run(100)
    assert.same(0, changes(since))
    callers('fra', 2, 0)
    c:run(60)
    c:settle(80)
    assert.same({ 'hkg' }, zones_of 'learner')
  end)

  it('is named in reasons', function()
    start()
    callers('fra', 2, 0)
    c:settle(80)
    local text = tostring(c:why(c:regions('k/')[1].id)):gsub('%s+', ' ')
    assert.matches('it sets lowest_latency = true Stores', text)
    assert.matches('scores 0 %(lowest_latency of rule near%)', text)
  end)

  it('is refused with a wrong value, and beside a preference', function()
    c = sim.cluster {}
    for fields, problem in pairs { ['lowest_latency = 1'] = 'rules/x.lua:1: lowest_latency must be true, not 1',
      ['lowest_latency = true, prefer_leader = function() end'] = 'into another rule' } do
      assert.error_matches(function() sim.cluster { rules = { x = rule(fields) } } end, problem)
    end
  end)
end)

describe('context.round_trip_ms', function()
  it('tells hooks the distance of stores and zones, also of those that are not measured', function()
    c = continents { rules = { near = rule [[prefer_leader = function(store, _, context)
      assert(context.round_trip_ms(store, 'mars') == 1000 and context.round_trip_ms(store, store) == 0)
      return -math.abs(context.round_trip_ms(store, 'sin') - 30) / 10
    end]] } }
    c:settle()
    assert.same({ 'hkg' }, c:leaders('k/', 'zone'))
  end)

  it('is what the errors for other ways to ask for a distance name', function()
    c = sim.cluster {}
    for _, wrong in ipairs { "context:round_trip_ms(store, 'a')", 'context.round_trip_ms(store, 2)', 'store.round_trips_ms[2]' } do
      local text = rule(('prefer_leader = function(store, _, context) return -%s end'):format(wrong))
      assert.error_matches(function() sim.cluster { rules = { x = text } } end, "rules/x.lua:1: .*context%.round_trip_ms%(store, 'fra'%)")
    end
  end)
end)

describe('a preview', function()
  local function preview(files, what_if)
    local path = os.tmpname()
    c:capture(path)
    local file = assert(io.open(path))
    local replay = assert(core.replay { capture = file:read '*a', files = files })
    file:close()
    os.remove(path)
    local function call(name, arguments)
      local answer, code, why = replay:call(name, arguments)
      assert(not code, why)
      return answer
    end
    local before, rows = latencies.layout(call), {}
    assert.is_true(forecast.run(call, what_if or {}).at_rest)
    for _, row in ipairs(latencies.compare(call, before)) do rows[row.scope .. ' ' .. row.zone] = row end
    replay:close()
    return rows
  end

  it('predicts the latencies before and after', function()
    c = continents { rules = { near = rule "may_hold = function(store) return store.labels.area ~= 'ap' end" } }
    callers('sin', 6, 0.5)
    c:settle()
    local text = rule 'lowest_latency = true'
    local rows = preview { { name = 'rules/near.lua', text = text } }
    local function check(when)
      for _, zone in ipairs { 'sin', 'hkg', 'fra', 'nyc' } do
        local takes, row = c:latency(zone, 'k/1'), rows['rule near ' .. zone][when]
        assert.near(takes.read_ms, row.read_ms, 2)
        assert.near(takes.write_ms, row.write_ms, 3)
      end
    end
    check 'before'
    c:script('rules/near.lua', text)
    c:settle(80)
    check 'after'
    assert.near(30, rows['rule near sin'].after.write_ms, 3)
    assert.near(30, rows['all keys sin'].after.write_ms, 3) -- the other regions are idle
    local lost = preview(nil, { lose = { 6 } })['rule near sin']
    assert.is_true(lost.before.write_ms < 35 and lost.after.write_ms > 145)
  end)

  it('spares reads the round trip to a voter if the stores have leases', function()
    c = continents { lease_reads = true, rules = { near = rule [[may_hold = function(store) return store.labels.area ~= 'ap' end,
      prefer_leader = function(store) return store.labels.zone == 'fra' end]] } }
    c:settle(80)
    assert.near(0, c:latency('fra', 'k/1').read_ms, 1)
    assert.near(0, preview()['rule near fra'].after.read_ms, 1)
  end)

  it('leaves out the records of Idempotency-Keys, which preferences do not place', function()
    c = continents { rules = { near = rule [[may_hold = function(store) return store.labels.area ~= 'ap' end,
      prefer_leader = function(store) return store.labels.zone == 'fra' end]] } }
    c:namespace('http-idempotency-records', { mode = 'txn' })
    c:script('rules/records.lua', [[return { scope = { namespace = 'http-idempotency-records' },
      may_lead = function(store) return store.labels.area == 'us' end }]])
    c:settle(80)
    local rows = preview()
    assert.near(10, rows['rule near fra'].before.read_ms, 1)
    assert.near(10, rows['rule near fra'].after.read_ms, 1)
  end)

  it('has none for zones that are near each other', function()
    c = sim.cluster { distances = 'a b 2ms' }
    assert.same({}, preview())
  end)
end)
