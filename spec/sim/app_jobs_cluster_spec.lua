-- Jobs and timers on simulated clusters: over regions, beside writers, through faults, and across a slow link.
local sim = require 'flotilla.sim'

local FILES = {}
for name, body in pairs {
  fill = "for i = 1, ... do tx:put(('row/%05d'):format(i), 0) end",
  start = "jobs.start(tx, 'j', { prefix = 'row/', each = 'copy', done = 'finish', step = ..., args = { select(2, ...) } })",
  -- The row `bad` fails or refuses while the key `fault` says so.
  copy = [[
    local key, value, bad = ...
    tx:add('copy/' .. key:reverse(), 1)
    tx:put('seen/' .. key, value)
    if key == bad and tx:get 'fault' then error 'a bad row' end]],
  finish = "tx:add('finished', 1)",
  get = "return jobs.get(tx, 'j')",
  -- Keeps a copy like an index, once the job has made it.
  write = "local sum = tx:add(..., 1) if tx:get('seen/' .. ...) then tx:put('seen/' .. ..., sum) end",
  every = "jobs.every(tx, ...)",
  tick = "tx:add('tick/' .. math.floor(tx.now / 1000), 1) if tx.now % 3000 < 1000 then tx:put('refused', '') return nil, 'no' end",
  later = "for i = 1, ... do tx:schedule(('t/%05d'):format(i), '1h', i % 2 == 0 and 'finish' or 'get') end",
  large = "local key = ... tx:put(key, ('x'):rep(120):rep(1000)) tx:schedule(key, '1h', 'finish')",
} do
  FILES['procedures/' .. name .. '.lua'] = "local jobs = require 'flotilla.jobs'\nreturn function(tx, ...)\n" .. body .. '\nend'
end

local c, app

local function row(i) return ('row/%05d'):format(i) end

local function open(options, rows, splits)
  c = sim.cluster(options)
  app = c:app(FILES)
  for _, key in ipairs(splits) do c:split(key, 'app') end
  c:settle()
  app:call('fill', rows)
end

local function wait_for(state, seconds)
  local deadline = app:now() + seconds
  while app:call('get').state ~= state do
    assert(app:now() < deadline, ('the job has done %d keys'):format(app:call('get').count))
    app:run(0.1)
  end
end

--- Starts writers. The function that it returns stops them.
local function write_beside(count, pause, key_of)
  local goes_on = true
  local writers = app:callers(count, function()
    while goes_on do
      app:call('write', key_of())
      app:run(pause)
    end
  end)
  return function()
    goes_on = false
    writers:wait()
  end
end

local function assert_done_once(rows)
  local copies, seen, values = app:keys 'copy/', app:keys 'seen/', app:keys 'row/'
  for i = 1, rows do
    assert.same({ '1', values[row(i)] }, { copies['copy/' .. row(i):reverse()], seen['seen/' .. row(i)] }, row(i))
  end
  assert.same({ '1', rows }, { app:get 'finished', app:call('get').count })
end

describe('a job on a cluster', function()
  after_each(function() c:close() end)

  for seed = 1, tonumber(os.getenv 'FLOTILLA_JOB_SEEDS') or 4 do
    it('does each key once through kills, splits and a bad row, and a periodic timer runs once a period: seed ' .. seed, function()
      math.randomseed(seed)
      local step, stores = math.random(2 ^ math.random(0, 7)), math.random(3, 5)
      local rows = 20 + 12 * step
      local bad = row(math.random(rows))
      open({ stores = stores, seed = seed }, rows, {})
      app:put('fault', '')
      app:call('every', 'clock', { 1000, at = 0 }, 'tick')
      app:call('start', step, bad)
      local stop = write_beside(math.random(4), 0.05, function() return row(math.random(rows)) end)
      for _ = 1, 4 do
        local store = math.random(stores)
        c:split(({ row(math.random(rows)), 'copy/' .. math.random(9), 'seen/', 'z' })[math.random(4)], 'app')
        app:run(math.random() / 30)
        c:kill(store)
        app:run(math.random() * 3)
        c:start(store)
      end
      wait_for('failing', 120)
      assert.same({ bad, 'procedures/copy.lua:6: a bad row' }, { app:call('get').key, app:call('get').reason })
      app:delete 'fault'
      wait_for('done', 120)
      stop()
      assert_done_once(rows)
      app:run(3)
      local last = 0
      for key, runs in pairs(app:keys 'tick/') do
        assert.equal('1', runs, key)
        last = math.max(last, tonumber(key:match '%d+$'))
      end
      assert.is_nil(app:get 'refused')
      app:run(3)
      assert.is_not_nil(next(app:keys('tick/' .. last + 3)) or next(app:keys('tick/' .. last + 2)), 'the timer has ended')
    end)
  end

  it('does not starve beside writers that keep changing the keys of each step', function()
    open({ stores = 3 }, 600, { 'row/', 'seen/', 'z' })
    local turn = 0
    local stop = write_beside(8, 0, function()
      turn = turn + 7
      return row(turn % 600 + 1)
    end)
    app:call('start', 250)
    wait_for('done', 3)
    stop()
    assert_done_once(600)
  end)

  it('takes smaller steps if the values that it overwrites unread exceed the budget', function()
    open({ stores = 1 }, 16, { 'row/', 'z', '{' })
    for i = 1, 160 do app:call('large', ('z%s/%d'):format(row(i % 16 + 1), math.floor((i - 1) / 16))) end
    app:push { ['procedures/copy.lua'] = "return function(tx, key) for i = 0, 9 do tx:put('z' .. key .. '/' .. i, '') end end" }
    app:call('start', 250)
    wait_for('done', 5)
  end)

  it('takes smaller steps if each key costs a round trip', function()
    open({ stores = 6 }, 150, { 'copy/1', 'copy/3', 'copy/5', 'copy/7', 'row/', 'seen/', 'z' })
    c:distances 'a b 200ms\na c 200ms\nb c 200ms'
    app:call('start', 250)
    wait_for('done', 240) -- a read takes a round trip to the leader, and one to a voter
    assert_done_once(150)
    local steps = c:admin('app.status', { namespace = 'app' }).procedures[1]
    assert.same({ '.job', true }, { steps.procedure, steps.calls > 15 }) -- else it would have five
  end)
end)

describe('the verbs for timers', function()
  after_each(function() c:close() end)

  --- Returns the rows of all pages in a field, or its sum.
  local function pages(verb, field, arguments)
    local rows, sum = {}, 0
    arguments.namespace = 'app'
    repeat
      local page = c:admin(verb, arguments)
      for _, one in ipairs(type(page[field]) == 'table' and page[field] or {}) do rows[#rows + 1] = one end
      sum, arguments.from = sum + (tonumber(page[field]) or 0), page.next
    until not page.next
    return rows, sum
  end

  it('list and cancel the timers of all regions', function()
    open({ stores = 4 }, 0, { 't/02500', 't/02600' })
    app:call('later', 3000)
    app:call('every', 'u', '10m', 'get')
    local timers = pages('app.timers', 'timers', {})
    assert.equal(3001, #timers)
    assert.same({ 't/00001', 'get', 0 }, { timers[1].key, timers[1].procedure, timers[1].failures })
    assert.is_true(timers[1].due_in_s > 3500 and timers[1].due_in_s < 3601)
    assert.same({ 'u', 'get', 600 }, { timers[3001].key, timers[3001].procedure, timers[3001].every_s })
    assert.equal(1501, select(2, pages('app.cancel_timers', 'cancelled', { procedure = 'get' })))
    assert.equal(0, app:call('.cancel', 'get', { 't/00002' }))
    assert.equal(1500, #pages('app.timers', 'timers', { procedure = 'finish' }))
    assert.equal(1500, #pages('app.timers', 'timers', {}))
  end)

  it('list and cancel in a namespace whose app was taken back', function()
    open({ stores = 1 }, 0, {})
    app:call('later', 2)
    app:call 'start'
    c:admin('app.rollback', { namespace = 'app', to = 0 })
    app:run(5)
    assert.equal('j', pages('app.jobs', 'jobs', {})[1].name)
    assert.equal(1, c:admin('app.cancel_job', { namespace = 'app', name = 'j' }).cancelled)
    c:run(1)
    assert.equal('app.cancel namespace=app procedure=.job first=j', c:admin('audit.list', { limit = 1 })[1].what)
    assert.equal(2, select(2, pages('app.cancel_timers', 'cancelled', {})))
    c:run(1)
    assert.matches('^app.cancel namespace=app procedure=%a+ first=t/', c:admin('audit.list', { limit = 1 })[1].what)
    assert.same({}, pages('app.timers', 'timers', {}))
  end)

  it('cancel timers whose keys have large values', function()
    open({ stores = 1 }, 0, {})
    for i = 1, 150 do app:call('large', 'k' .. i) end
    assert.equal(150, select(2, pages('app.cancel_timers', 'cancelled', {})))
  end)
end)
