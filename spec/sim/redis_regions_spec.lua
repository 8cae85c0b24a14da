-- Rules and splits in a namespace of the mode redis.
local small = require 'spec.sim.small'

local FILES = { ['procedures/redis.lua'] = 'return function(_, ...) return redis.call(...) end' }

local function open(options)
  local c = small(options)
  c:namespace('jobs', { mode = 'redis' })
  return c, c:app(FILES, 'jobs')
end

local function fill(app, key, fields, bytes)
  local value = ('x'):rep(bytes or 200)
  for i = 1, fields, 2 do app:call('redis', 'HSET', key, i, value, i + 1, value) end
end

describe('a namespace of the mode redis', function()
  it('is split between keys, and inside one only if that outgrows several regions', function()
    local c, app = open { stores = 3 }
    finally(function() c:close() end)
    for i = 1, 8 do fill(app, 'small' .. i, 30) end
    fill(app, 'medium', 60, 1000)
    fill(app, 'large', 200, 1000)
    c:wait(function() return #c:regions('large', 'jobs') > 1 and #c:regions('small', 'jobs') > 2 end, 300, 'the regions are split')
    c:run(60)
    for _, region in ipairs(c:regions(nil, 'jobs')) do
      local divided = region.start_key:sub(5):match '^(.-)%z%z'
      assert(not divided or divided == 'large', divided)
    end
    assert.equal(0, app:call('redis', 'HSET', 'large', 200, 'changed'))
  end)

  it('keeps a group of keys in one region, and comes to rest', function()
    local c, app = open { stores = 3, params = { merge = { cooldown_ms = 10000 } } }
    finally(function() c:close() end)
    for i = 1, 10 do fill(app, 'bull:mail:' .. i, 6, 1000) end
    c:run(300)
    assert.equal(1, #c:regions('bull:mail:', 'jobs'))
    local splits = #c:proposals { kind = 'split' }
    c:run(300)
    assert.equal(splits, #c:proposals { kind = 'split' })
    for i = 11, 40 do fill(app, 'bull:mail:' .. i, 6, 1000) end
    c:wait(function() return #c:regions('bull:mail:', 'jobs') > 1 end, 300, 'the group is split')
  end)

  it('fetches the keys of other regions together', function()
    local c, app = open { stores = 1 }
    finally(function() c:close() end)
    c:split('m', 'jobs')
    app:call('redis', 'MSET', 'a', 'near', 'z200', 'far')
    local function runs() return c:ask('store.procedures', { id = 1, namespace = 'jobs' }).procedures[1].runs end
    local before, names = runs(), { 'a' }
    for i = 2, 200 do names[i] = 'z' .. i end
    local values = app:call('redis', 'MGET', unpack(names))
    assert.same({ 'near', false, 'far' }, { values[1], values[2], values[200] })
    assert(runs() - before < 10, runs() - before)
  end)

  it('obeys a rule for a prefix of its keys', function()
    local c, app = open { stores = { { zone = 'eu' }, { zone = 'eu' }, { zone = 'eu' }, { zone = 'us' }, { zone = 'us' } } }
    finally(function() c:close() end)
    c:script('rules/eu.lua', [[return { scope = { namespace = 'jobs', prefix = 'eu:' },
      may_hold = function(store) return store.labels.zone == 'eu' end }]])
    fill(app, 'eu:', 2, 600)
    fill(app, 'eu:ada', 2, 600)
    fill(app, 'eu', 2, 600)
    c:settle()
    assert.same({ 'eu' }, c:holders('eu:', 'zone', 'jobs'))
    local rows = 0
    for _ in pairs(app:keys 'eu:') do rows = rows + 1 end
    assert.equal(6, rows)
  end)
end)
