-- Tests what flotilla.sim offers to specs: folders, verbs, labels, clocks, loads, slow disks, settling and assertions.
local lfs = require 'lfs'
local sim = require 'flotilla.sim'

local function split_into(c, count)
  for i = 2, count do c:split(('k%02d'):format(i)) end
end

describe('a simulated cluster', function()
  local c
  after_each(function() c:close() end)

  it('gives a verb the code of an error', function()
    local dir = os.tmpname()
    finally(function() os.execute('rm -r ' .. dir) end)
    assert(os.remove(dir) and lfs.mkdir(dir) and lfs.mkdir(dir .. '/verbs'))
    local file = assert(io.open(dir .. '/verbs/mine.lua', 'w'))
    file:write [[return { name = 'codes', doc = 'Fails twice.', run = function(_, host) return {
      (select(3, host.try(host.verb, 'region.show', { id = 99 }))),
      (select(3, host.try(function() host.call 'no.such' end))),
    } end }]]
    file:close()
    c = sim.cluster { policies = dir }
    c:settle()
    assert.same({ 'REGION_NOT_FOUND', 'UNIMPLEMENTED' }, c:admin 'codes')
  end)

  it('runs a folder with only own files, without its spec/, and its verbs', function()
    local dir = os.tmpname()
    finally(function() os.execute('rm -r ' .. dir) end)
    assert(os.remove(dir) and lfs.mkdir(dir))
    for name, text in pairs {
      spec = 'not Lua',
      verbs = [[return { name = 'count', role = 'viewer', doc = 'Counts.', example = 'count', args = {},
        run = function(_, host) return #host.call 'store.list' end }]],
    } do
      assert(lfs.mkdir(dir .. '/' .. name))
      local file = assert(io.open(('%s/%s/mine.lua'):format(dir, name), 'w'))
      file:write(text)
      file:close()
    end
    c = sim.cluster { policies = dir }
    assert.equal(3, c:admin 'count')
    assert.equal(3, #c:admin 'store.list')
  end)

  it('runs the verbs of an own admin.lua', function()
    c = sim.cluster()
    assert.has_error(function() c:admin 'hello' end)
    c:script('admin.lua', (c.scripts['admin.lua']:gsub('return admin%s*$',
      "verb { name = 'hello', role = 'viewer', doc = 'Greets.', example = 'hello', args = {}, run = function() return 1 end } %0")))
    assert.equal(1, c:admin 'hello')
  end)

  it('deletes a script, also on a store that is down', function()
    c = sim.cluster()
    local before = c:policy().digest
    c:script('lib/mine.lua', 'return {}')
    c:run(2)
    assert.not_equal(before, c:policy().digest)
    c:stop(2)
    c:run(10)
    c:script('lib/mine.lua', nil)
    c:start(2)
    c:run(10)
    assert.equal(before, c:policy().digest)
    if c:regions()[1].leader ~= 2 then c:admin('region.transfer_leader', { id = 1, store = 2 }) end
    assert.equal(before, c:policy().digest)
    assert.error_matches(function() c:script('lib/mine.lua', nil) end, 'there is no script')
  end)

  it('has labels, and says which stores hold and lead a prefix', function()
    local eu = { area = 'eu' }
    c = sim.cluster { stores = { { zone = 'a', labels = eu }, { zone = 'b', labels = eu }, { zone = 'c' }, { zone = 'd' } } }
    local region = c:split 'm'
    c:split 'n'
    assert.equal(region.id, c:split('m').id)
    c:admin('region.move', { id = region.id, from = 3, to = 4 })
    c:wait(c.is_healthy)
    if c:regions('m')[1].leader ~= 2 then c:admin('region.transfer_leader', { id = region.id, store = 2 }) end
    assert.same({ 1, 2, 4 }, c:holders 'm')
    assert.same({ '', 'eu' }, c:holders('m', 'area'))
    assert.same({ 2 }, c:leaders 'm')
    assert.same({ 'b' }, c:leaders('m', 'zone'))
  end)

  it('begins at a time of day', function()
    c = sim.cluster { time_of_day = '08:30' }
    c:split 'k'
    local decision = c:decisions()[1]
    assert.equal('08:30', os.date('!%H:%M', decision.at_ms / 1000))
    assert.near(c:now(), decision.at, 5)
  end)

  it('reads and writes at once after the leader was killed', function()
    for seed = 1, 5 do
      if seed > 1 then c:close() end
      c = sim.cluster { seed = seed }
      c:put('k', '0')
      for round = 1, 3 do
        local leader = c:leaders('k')[1]
        c:kill(leader)
        if round == 2 then c:put('k', '2') else assert.equal(tostring(round - 1), c:get 'k') end
        c:start(leader)
        c:run(3)
      end
    end
  end)

  it('has 30 stores', function()
    c = sim.cluster { stores = 30, zones = 5 }
    c:admin('region.move', { id = 1, from = 3, to = 30 })
    c:wait(c.is_healthy)
    assert.same({ 1, 2, 30 }, c:holders())
    c:put('k', 'v')
  end)

  it('keeps namespaces apart', function()
    c = sim.cluster()
    c:namespace 'orders'
    c:split('', 'orders')
    c:split('m', 'orders')
    assert.equal(10, c:load { namespace = 'orders', prefix = 'x', keys = 10, seconds = 1 }.done)
    assert.is_truthy(c:get('x000010', 'orders'))
    assert.is_nil(c:get 'x000010')
    assert.same({ 3, 2, 1, 1 }, { #c:regions(), #c:regions(nil, 'orders'), #c:regions('x', 'orders'), #c:regions 'x' })
    assert.error_matches(function() c:load { namespace = 'order' } end, "there is no namespace 'order'")
  end)

  it('skews a load', function()
    c = sim.cluster()
    c:split 'user000011'
    c:load { keys = 1000, zipf = 0.99, rate = 200, seconds = 10 }
    c:run(3)
    -- the first 10 of 1000 keys have 38 % of the weight
    assert.near(0.62 * 2000, c:regions('user000011')[1].writes, 100)
  end)

  it('stops a load', function()
    c = sim.cluster()
    local load = c:load { rate = 10, seconds = math.huge, background = true }
    c:run(5)
    assert.is_false(load:result().ended)
    local result = load:stop()
    assert.near(50, result.done, 1)
    c:run(5)
    assert.same(result, load:result())
    assert.error_matches(function() c:load { second = 1 } end, "load: there is no option 'second'")
  end)

  it('makes a store slow, also after a restart, and well again', function()
    c = sim.cluster { stores = 1 }
    local function put_seconds()
      c:put('k', 'connects')
      local began = c:now()
      c:put('k', 'v')
      return c:now() - began
    end
    c:slow(1, 200)
    assert.is_true(put_seconds() >= 0.2)
    c:kill(1)
    c:start(1)
    assert.is_true(put_seconds() >= 0.2)
    c:slow(1, nil)
    assert.is_true(put_seconds() < 0.01)
  end)

  it('counts a move once although another PD leader finishes it', function()
    c = sim.cluster { stores = 4 }
    c:admin('store.drain', { id = c:regions()[1].leader })
    c:settle()
    assert.equal(1, #c:proposals { kind = 'move', by = 'policies' })
    assert.matches('^done after', c:proposals { kind = 'move' }[1].outcome)
    assert.equal(1, c:moves())
  end)

  it('settles only when a new store is filled, and counts the moves', function()
    c = sim.cluster()
    split_into(c, 20)
    c:settle()
    local id = c:add { zone = 'd' }
    c:settle()
    local moves = #c:regions_on(id)
    assert.is_true(moves >= 10)
    assert.equal(moves, c:moves())
    assert.equal(0, c:moves(c:now()))
    c:assert_moves_at_most(moves)
    assert.error_matches(function() c:assert_moves_at_most(moves - 1) end, moves .. ' moves, but at most')
    c:assert_at_rest(300)
    c:admin('store.drain', { id = id })
    assert.error_matches(function() c:assert_at_rest(60) end, 'not at rest: after %d+ s, [%a_]+ of region %d+: .*drain')
  end)
end)

describe('a spec', function()
  it('runs without the compiler, which can end a loop over pairs() early', function() assert.is_false((jit.status())) end)
end)
