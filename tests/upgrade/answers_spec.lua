-- Specs that count regions, as a user of the last release may have them. answers.txt runs them with both programs.
local sim = require 'flotilla.sim'

local c
local function count() return #c:admin 'region.list' end
local function open(options)
  c = sim.cluster(options or {})
  c:settle()
end
after_each(function() c:close() end)

it('a new cluster has one region, also with namespaces of each mode', function()
  open()
  for _, mode in ipairs { 'strong', 'txn', 'eventual', 'redis' } do c:namespace(mode, { mode = mode }) end
  c:put('k', 'v', 'strong')
  c:settle()
  assert.equal(1, count())
  c:namespace('hashed', { mode = 'hash' })
  c:namespace('single', { replicas = 1 })
  c:settle()
  assert.equal(3, count())
end)

it('each split adds one', function()
  open()
  for i = 1, 5 do c:split('user' .. i) end
  c:settle()
  assert.same({ 6, 5 }, { count(), #c:regions 'user' - 1 })
end)

it('a rule splits at the bounds of its scope', function()
  open { rules = { eu = "return { scope = { prefix = 'eu/' }, may_lead = function(s) return s.id == 2 end }" } }
  assert.same({ 2 }, c:leaders 'eu/')
  assert.equal(3, count())
end)

it('empty regions merge within a namespace', function()
  open { params = { merge = { cooldown_ms = 0 } } }
  c:admin 'policy.pause'
  for i = 1, 4 do c:split('user' .. i) end
  c:admin 'policy.resume'
  c:run(120)
  c:settle()
  assert.equal(2, count())
end)

it('dropped namespaces keep their regions', function()
  open { params = { merge = { cooldown_ms = 0 } } }
  for _, name in ipairs { 'a', 'b', 'c', 'd' } do
    c:namespace(name)
    c:split('', name)
  end
  for _, name in ipairs { 'a', 'b', 'c' } do c:admin('namespace.drop', { name = name }) end
  c:run(300)
  assert.equal(5, count())
end)

it('busy namespaces share their region on request', function()
  open { separate_namespaces = false }
  c:namespace 'logs'
  c:namespace 'shop'
  c:load { namespace = 'shop', rate = 200, seconds = 30, background = true }
  c:load { namespace = 'logs', keys = 10, bytes = 100000, rate = 10, seconds = 30 }
  c:settle()
  assert.equal(1, count())
end)

it('apps with calls share their region', function()
  open()
  c:app { ['procedures/bump.lua'] = 'return function(tx, key) tx:add(key, 1) end' }
  c:load { rate = 100, seconds = 20, background = true }
  c:load { call = function(key) return 'bump', key end, keys = 5, rate = 100, seconds = 20 }
  c:settle()
  assert.equal(1, count())
end)

it('a lost store changes no count', function()
  open { stores = 4 }
  for i = 1, 7 do c:split('user' .. i) end
  c:kill(4)
  c:run(90)
  c:settle()
  assert.same({ 8, 0, 8 }, { count(), #c:regions_on(4), #c:regions_on(1) })
end)

it('a rollback undoes the last change, also during a trial', function()
  open()
  for i = 1, 2 do
    local rule = ("return { scope = { prefix = 'log%d/' }, merge = false }"):format(i)
    c:admin('policy.push', { files = { { name = 'rules/log.lua', text = rule } }, params = {}, trial_ms = 600000 })
  end
  c:admin 'policy.rollback'
  assert.equal('rollback to 1', c:admin('policy.history')[1].change)
end)
