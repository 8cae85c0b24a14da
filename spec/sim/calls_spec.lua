-- Calls over regions: how often they run, and that they end beside busy keys.
local sim = require 'flotilla.sim'

local FILES = {}
for name, body in pairs {
  -- Each key names the next one, in another region.
  link = 'for i = 1, ... do tx:put(i % 8 .. "/" .. i, (i + 1) % 8 .. "/" .. i + 1) end',
  follow = 'local key = "1/1"; for _ = 1, ... do key = tx:get(key) end; tx:put("1/end", key); return key',
  -- Key i lives for 5 i ms.
  plant = 'for i = ... - 999, ... do tx:put(i % 8 .. "/" .. i, "", { ttl_ms = 5 * i }) end',
  count = [[
    local count = 0
    for i = 1, ... do count = count + (tx:get(i % 8 .. '/' .. i) and 1 or 0) end
    tx:put('1/end', count)
    return count]],
  -- Reads all keys, and adds to every other one.
  sum = [[
    local sum = 0
    for i = 1, ... do sum = sum + (i % 2 == 0 and tx:add(i % 8 .. '/' .. i, 1) or tx:get(i % 8 .. '/' .. i) or 0) end
    return sum]],
  add = 'return tx:add(..., 1)',
} do
  FILES['procedures/' .. name .. '.lua'] = 'return function(tx, ...)\n' .. body .. '\nend'
end

local c, app

local function open(stores)
  c = sim.cluster { stores = stores }
  app = c:app(FILES)
  for region = 1, 7 do c:split(region .. '/', 'app') end
  c:settle()
  app.timeout = 20
end

local function runs_of(procedure)
  for _, row in ipairs(c:admin('app.status', { namespace = 'app' }).procedures) do
    if row.procedure == procedure then return row.runs end
  end
  return 0
end

local function count_regions_without(store)
  local count = 0
  for region = 0, 7 do
    count = count + (table.concat(c:holders(region .. '/', nil, 'app')):find(store) and 0 or 1)
  end
  return count
end

describe('a call over regions', function()
  after_each(function() c:close() end)

  it('runs once for an attempt, however many rows it fetches', function()
    open(6) -- two in each zone, so that none has all regions
    assert.is_true(count_regions_without(c:leaders('1/', nil, 'app')[1]) > 0)
    app:call('link', 1000)
    assert.equal('1/1001', app:call('follow', 1000))
    local runs = runs_of 'follow' -- two of them end at the first key of another region: without a home, and in a batch
    assert(runs >= 1 and runs <= 3, runs)
  end)

  it('of thousands of keys ends beside a hot key, and so do the writes that wait for it', function()
    open(3)
    local stops, added = false, 0
    local adders = app:callers(4, function()
      while not stops do
        app:call('add', '4/2500')
        added = added + 1
        app:run(0.002)
      end
    end)
    app:run(0.1)
    assert.is_true(app:call('sum', 3000) > 1500)
    stops = true
    adders:wait()
    assert.equal(tostring(added + 1), app:get '4/2500')
  end)

  it('of thousands of keys ends while they keep expiring', function()
    open(3)
    for store = 1, 3 do c:slow(store, 10) end -- some keys expire during each commit
    for last = 4000, 1000, -1000 do app:call('plant', last) end
    assert.is_true(app:call('count', 4000) > 2000)
  end)
end)
