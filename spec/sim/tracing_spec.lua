-- Traces and dry runs of calls, and the hottest keys.
local sim = require 'flotilla.sim'

local FILES = {
  ['procedures/move.lua'] = [[
return function(tx, from, to)
  log('moving', from)
  tx:scan { prefix = 'a/' }
  tx:get 'a/absent'
  tx:add(from, -1)
  tx:put(to, ('v'):rep(500), { ttl_ms = 60000 })
  tx:delete 'a/old'
  tx:schedule('a/timer', '1s', 'mark')
  return 'moved'
end]],
  ['procedures/mark.lua'] = "return function(tx) tx:put('a/marked', 1) end",
  ['procedures/fail.lua'] = [[
local deep = require 'lib.deep'
return function(tx, how)
  tx:put('a/half', 1)
  pcall(tx.get, tx, {})
  if how == 'refuse' then return nil, 'no' end
  deep.go(how)
  return true
end]],
  ['lib/deep.lua'] = "return { go = function(how)\n  while how == 'loop' do end\n  error 'broken'\nend }",
  ['procedures/many.lua'] = [[
return function(tx, count)
  for i = 1, count do tx:add((i == count and 'z' or 'b') .. ('k'):rep(300) .. i, 1) end
end]],
  ['procedures/add.lua'] = 'return function(tx, ...) for _, key in ipairs { ... } do tx:add(key, 1) end end',
  ['procedures/pop.lua'] = [[
return function(tx)
  if not tx:get 'a/job' then return tx:wait() end
  tx:delete 'a/job'
  return 'taken'
end]],
  ['procedures/order.lua'] = [[
return function(tx)
  tx:put('a/' .. tx:unique(), tx:get 'price' or '')
  tx:scan { prefix = 'none/' }
  tx:add('stock', -1)
end]],
  ['procedures/wander.lua'] = "return function(tx) tx:add('a', 1) for i = 1, 9000 do tx:get('z' .. i) end end",
  ['procedures/row.lua'] = [[
return function(tx)
  tx:get 'a/row'
  tx:put('a/row', msgpack.encode { id = 7, paid = true })
  tx:put('a/long', msgpack.encode { text = ('x'):rep(300) })
  tx:put('a/other', msgpack.encode { id = 7 } .. 'x')
end]],
}
local BEFORE = { ['a/from'] = '5', ['a/old'] = 'x' }

local function cluster(stores)
  local c = sim.cluster { stores = stores }
  finally(function() c:close() end)
  return c
end

local PLACES = {
  ['without a cluster'] = function() return sim.app(FILES) end,
  ['in a batch'] = function() return cluster(1):app(FILES) end,
  ['over regions'] = function()
    local c = cluster(3)
    local app = c:app(FILES)
    c:split('a/g', 'app')
    c:split('m', 'app')
    return app
  end,
}

for _, place in ipairs { 'without a cluster', 'in a batch', 'over regions' } do
  describe('a call ' .. place, function()
    local function open()
      local app = PLACES[place]()
      for key, value in pairs(BEFORE) do app:put(key, value) end
      return app
    end

    it('shows maps in MessagePack as JSON, and other values as bytes', function()
      local app = open()
      app:call 'row'
      local text = tostring(app:trace 'row')
      assert.matches([[read     'a/row' = {"id":7,"paid":true}]] .. '\n', text, 1, true)
      assert.matches([[write    'a/row' = {"id":7,"paid":true}]] .. '\n', text, 1, true)
      assert.matches([['a/long' = {"text":"x+%.%.%. %(309 bytes%)]], text)
      assert.matches([['a/other' = '\x81\xa2id\x07x']], text, 1, true)
    end)

    it('has the same trace as its dry run, which writes nothing and sets no timer', function()
      local app = open()
      local dry = app:dry_run('move', 'a/from', 'z')
      app:run(5)
      assert.same(BEFORE, app:keys())
      local real = app:trace('move', 'a/from', 'z')
      app:run(5)
      assert.same({ '4', '1' }, { app:get 'a/from', app:get 'a/marked' })
      for _, t in ipairs { dry, real } do
        assert.same({ 'OK', { 'moved' }, { 'moving a/from' }, {} }, { t.code, t.results, t.log, t.stack })
        assert.same({ { from = 'a/', to = 'a0', rows = 2 }, { key = 'a/absent' }, { key = 'a/from', value = '5', bytes = 1 } }, t.reads)
        assert.same({ { key = 'a/from', value = '4', bytes = 1 }, { key = 'a/old', deletes = true } }, { t.writes[1], t.writes[3] })
        assert.same({ ('v'):rep(100), 500, 'mark' }, { t.writes[2].value, t.writes[2].bytes, t.writes[4].timer })
        assert.near(60000, t.writes[2].ttl_ms, 500)
        assert.same({ used = 4, max = 10000 }, t.budget.writes)
        assert.equal(({ ['in a batch'] = 1, ['over regions'] = 3 })[place], t.regions and #t.regions)
      end
      assert.matches("a dry run, so nothing was written.*read +'a/from' = '5'.*'a/timer' calls mark in", tostring(dry))
    end)

    it('shows the stack of its error, but not of one that it has caught', function()
      local app = open()
      for how, code in pairs { raise = 'CALL_FAILED', loop = 'CALL_OVER_BUDGET' } do
        local t = app:trace('fail', how)
        assert.same({ code, 'a/half' }, { t.code, t.writes[1].key })
        assert.same({ ('lib/deep.lua:%d: in go'):format(how == 'loop' and 2 or 3), 'procedures/fail.lua:6' }, t.stack)
        assert.matches('lib/deep.lua', t.message)
        assert.matches('\nerror: ' .. t.message, tostring(t), 1, true)
      end
      local refused = app:trace('fail', 'refuse')
      assert.same({ { nil, 'no' }, {} }, { refused.results, refused.stack })
      assert.equal('NOT_FOUND', app:dry_run('missing').code)
      assert.same(BEFORE, app:keys())
    end)

    it('has a short trace however large it is', function()
      local app = open()
      local t = app:dry_run('many', 1000)
      assert.same({ 'OK', 100, 1000, 100, 1000 }, { t.code, #t.reads, t.read_count, #t.writes, t.write_count })
      assert.equal(256, #t.writes[1].key)
      assert.equal(({ ['in a batch'] = 1, ['over regions'] = 2 })[place], t.regions and #t.regions)
      assert.matches('write +and 900 more', tostring(t))
      assert.same(BEFORE, app:keys())
    end)

    it('takes nothing from other waiters in a dry run', function()
      local app = open()
      local dry = app:callers(1, function() return app:dry_run 'pop' end)
      app:run(1)
      local real = app:start 'pop'
      app:run(1)
      app:put('a/job', 'x')
      assert.same({ 'taken' }, dry:wait()[1].results)
      assert.equal('taken', real:wait())
    end)
  end)
end

describe('on a cluster', function()
  it('dry runs change nothing beside other calls and kills, and traces show the conflicts', function()
    local c = cluster(3)
    local app, reasons = c:app(FILES), {}
    c:split('m', 'app')
    local callers = app:callers(12, function(number)
      for _ = 1, 100 do -- few dry runs meet a conflict
        local keys = ({ { 'a' }, { 'a', 'z' }, { 'z', 'a' } })[number % 3 + 1]
        if number <= 6 then
          app:call('add', unpack(keys))
        else
          for _, attempt in ipairs(app:dry_run('add', unpack(keys)).attempts) do reasons[attempt.again or ''] = true end
        end
      end
    end)
    app:run(0.05)
    c:kill(c:regions('a', 'app')[1].leader)
    callers:wait()
    assert.same({ a = '600', z = '400' }, app:keys())
    assert(reasons.conflict and reasons.regions)
  end)

  it('a call that runs out of time, or does not reach a region, has a trace', function()
    local c = cluster(6)
    local app = c:app(FILES)
    c:admin 'policy.pause'
    c:split('m', 'app')
    for key, first in pairs { a = 1, z = 4 } do -- a on the stores 1 to 3, z on the others
      local region = c:regions(key, 'app')[1]
      for _, peer in ipairs(region.peers) do
        local to = first + (peer.store - 1) % 3
        if peer.store ~= to then c:admin('region.move', { id = region.id, from = peer.store, to = to }) end
        c:run(3)
      end
    end
    local near, far = c:regions('a', 'app')[1], c:regions('z', 'app')[1]
    if far.leader == near.leader + 3 then -- in one zone, the call would end in time
      c:admin('region.transfer_leader', { id = far.id, store = 4 + far.leader % 3 })
      c:run(3)
    end
    app:call('add', 'a', 'z')
    c:distances 'a b 50ms\na c 50ms\nb c 50ms'
    local slow = c:ask('txn.trace', { namespace = 'app', procedure = 'wander', tokens = { { list = 0 } }, is_dry_run = false })
    assert.same({ 'ABORTED', 'a' }, { slow.code, slow.trace.writes[1].key })
    app.timeout = 1
    for store = 4, 6 do c:kill(store) end
    local t = app:trace('add', 'a', 'z')
    assert.same({ 'UNAVAILABLE', { key = 'z', is_unknown = true } }, { t.code, t.reads[2] })
    assert.matches("read +'a' = '1'.*read +'z' was not fetched", tostring(t))
    for store = 4, 6 do c:start(store) end
    c:run(10)
    assert.same({ a = '1', z = '1' }, app:keys())
  end)

  it('a dry run with Redis commands changes nothing', function()
    local c = cluster(1)
    c:namespace('jobs', { mode = 'redis' })
    local app = c:app({ ['procedures/redis.lua'] = 'return function(_, ...) return redis.call(...) end' }, 'jobs')
    assert.same({ 2 }, app:dry_run('redis', 'RPUSH', 'list', 'a', 'b').results)
    assert.equal(0, app:call('redis', 'EXISTS', 'list'))
  end)

  it('top counts each use of a key once, whichever store is asked, and then forgets it', function()
    local c = cluster(3)
    local app = c:app(FILES)
    c:split('m', 'app')
    local region = c:regions('plain')[1] -- another store than its leader gets the puts
    if region.leader ~= 3 then c:admin('region.transfer_leader', { id = region.id, store = 3 }) end
    c:run(15)
    for _ = 1, 40 do
      app:call 'order'
      c:put('plain', 'x')
      c:run(0.05)
    end
    local top = c:admin('top', { limit = 4 })
    local calls = top.procedures[1].calls_per_s
    assert.same({ 'order', 1 }, { top.procedures[1].procedure, #top.procedures })
    assert.near(40 / 9.5, calls, 0.3)
    local by_key = {}
    for _, row in ipairs(top.keys) do by_key[row.key] = row end
    assert.same({ 'stock', 'order', 'default' }, { top.keys[1].key, top.keys[1].procedure, by_key.plain.namespace })
    assert.same({ calls, calls, calls }, { by_key.stock.reads_per_s, by_key.stock.writes_per_s, by_key.price.reads_per_s })
    assert.is_nil(by_key['none/'])
    assert.near(calls, by_key.plain.writes_per_s, 0.5)
    assert.equal(1, #c:admin('top', { namespace = 'default' }).keys)
    c:run(11)
    assert.same({ keys = {}, procedures = {}, missing = {} }, c:admin 'top')
    c:load { keys = 10, rate = 50, seconds = 5, bytes = 100, background = true }
    local busiest = c:admin('top', { by = 'namespace' }).namespaces
    assert.same({ 1, 'default' }, { #busiest, busiest[1].namespace })
    assert.near(50, busiest[1].requests_per_s, 15)
    assert.is_true(busiest[1].write_bytes_per_s > 1000)
    c:run(5)
  end)
end)

it('a dry run starts no job and no periodic timer, and its trace has the rows and index entries of a table', function()
  local app = cluster(1):app {
    ['tables.lua'] = [[return require('flotilla.tables').define {
      users = { key = { 'id' }, fields = { id = 'integer', city = 'string' }, indexes = { by_city = { 'city' } } } }]],
    ['procedures/mark.lua'] = FILES['procedures/mark.lua'],
    ['procedures/all.lua'] = [[
return function(tx)
  require('tables').users:insert(tx, { id = 7, city = 'Oslo' })
  require('flotilla.jobs').start(tx, 'job', { prefix = 'a/', each = 'mark', done = 'mark' })
  require('flotilla.jobs').every(tx, 'tick', '1s', 'mark')
end]],
  }
  app:run(5)
  local before, t = app:keys(), app:dry_run 'all'
  app:run(5)
  assert.matches("all: OK.*write +%('users%.by_city', 'Oslo', 7%)", tostring(t))
  assert.same(before, app:keys())
end)
