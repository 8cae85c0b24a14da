-- Jobs over a range of keys, periodic timers and range deletes, in an app alone.
local sim = require 'flotilla.sim'

local function procedure(parameters, body)
  return ("local jobs = require 'flotilla.jobs'\nreturn function(%s)\n%s\nend"):format(parameters, body)
end

--- Returns an app with the keys k/0001 to k/COUNT, in which the procedure `each` has this body.
local function app_with(count, each, value)
  local app = sim.app {
    ['procedures/start.lua'] = procedure('tx, ...', 'jobs.start(tx, ...)'),
    ['procedures/get.lua'] = procedure('tx, name', 'return jobs.get(tx, name) or false'),
    ['procedures/cancel.lua'] = procedure('tx, name', 'return jobs.cancel(tx, name)'),
    ['procedures/every.lua'] = procedure('tx, ...', 'jobs.every(tx, ...)'),
    ['procedures/clear.lua'] = procedure('tx, range', 'return tx:delete_range(range)'),
    ['procedures/each.lua'] = procedure('tx, key, value, ...', each),
    ['procedures/note/end.lua'] = procedure('tx, ...', "tx:add('ends', 1) tx:put('end', select('#', ...) .. ' ' .. tostring((...)))"),
  }
  for i = 1, count do app:put(('k/%04d'):format(i), value or tostring(i)) end
  return app
end

local COUNT = "tx:add('n/' .. key, 1)"

local function start(app, options)
  options = options or {}
  options.prefix, options.each = options.prefix or not options.from and 'k/' or nil, options.each or 'each'
  app:call('start', 'j', options)
end

--- Returns how many keys `each` has counted, and checks that it did so once.
local function counted(app)
  local count = 0
  for key, times in pairs(app:keys 'n/') do
    assert.equal('1', times, key)
    count = count + 1
  end
  return count
end

local function size(t)
  local count = 0
  for _ in pairs(t) do count = count + 1 end
  return count
end

describe('a job', function()
  it('does each key of its range once, many in a call, and then calls `done`', function()
    local app = app_with(1200, COUNT .. " assert(tonumber(value) and ... == 'x' and select('#', ...) == 3) tx:put('t/' .. tx.now, '')")
    start(app, { from = 'k/0101', to = 'k/1101', done = 'note/end', args = { 'x', nil, 7 } })
    assert.same({ name = 'j', each = 'each', state = 'running', count = 0 }, app:call('get', 'j'))
    app:run(1)
    assert.same({ name = 'j', each = 'each', state = 'done', count = 1000 }, app:call('get', 'j'))
    assert.same({ 1000, '1', '3 x', {} }, { counted(app), app:get 'ends', app:get 'end', app:timers() })
    assert.is_true(size(app:keys 't/') < 10)
    app:run(25 * 3600)
    assert.is_false(app:call('get', 'j'))
  end)

  it('ends with an empty range, and passes its own record and the longest keys', function()
    local app = app_with(0, "tx:add('a', 1)")
    start(app, { done = 'note/end' })
    app:run(1)
    assert.equal('1', app:get 'ends')
    for _, last in ipairs { 'a', 'b', '\255' } do app:put(('\255'):rep(4095) .. last, '') end
    start(app, { from = 'f', step = 1 })
    app:run(1)
    assert.same({ '3', 'done' }, { app:get 'a', app:call('get', 'j').state })
  end)

  for what, each in pairs {
    instructions = 'for _ = 1, 100000 do end',
    ['rows that it reads'] = "for i = 1, 900 do tx:get(key .. i) end",
    ['bytes that it writes'] = "tx:put('copy/' .. key, ('x'):rep(200):rep(1000))",
  } do
    it('fits its steps to the budget of ' .. what .. ', and runs no key twice', function()
      local app = app_with(60, 'log(key) ' .. COUNT .. each)
      start(app)
      app:run(0.1)
      assert.same({ 'done', 60, 60 }, { app:call('get', 'j').state, counted(app), #app.log })
    end)
  end

  it('reads few large values at a time', function()
    local app = app_with(50, 'log(key) ' .. COUNT, ('x'):rep(900000))
    start(app)
    app:run(0.1)
    assert.same({ 'done', 50, 50 }, { app:call('get', 'j').state, counted(app), #app.log })
  end)

  it('ends a step with the row that reaches 256 KiB', function()
    local app = app_with(12, "tx:add('t/' .. tx.now, 1)", ('x'):rep(64 * 1024))
    start(app)
    app:run(0.1)
    local steps = app:keys 't/'
    assert.same({ 3, '4' }, { size(steps), (select(2, next(steps))) })
  end)

  it('gives a key that needs nearly all of the budget a step of its own, without a pause', function()
    local app = app_with(200, COUNT .. ' for _ = 1, value % 50 == 0 and 950000 or 20000 do end')
    start(app)
    app:run(0.2)
    assert.same({ 'done', 200 }, { app:call('get', 'j').state, counted(app) })
  end)

  for what, case in pairs {
    ['an error'] = { "error 'bad row'", 'procedures/each.lua:3: bad row' },
    ['an error of tx'] = { "tx:put('x', 'x') tx:add('x', 1)", "procedures/each.lua:3: the key's value is not a decimal" },
    ['a failed check'] = { "tx:check(key, { exists = false })", 'procedures/each.lua:3: a check has failed' },
    ['an endless loop'] = { 'while true do end', 'procedures/each.lua:3: the budget of 1000000 instructions' },
    ['too many rows'] = { "for i = 1, 20000 do tx:get('' .. i) end", 'procedures/each.lua:3: the call has read more than 10000 rows' },
    ['too much memory'] = { "local _ = ('x'):rep(2 ^ 13):rep(2 ^ 13)", 'procedures/each.lua:3: ' },
    ['a wait'] = { 'return tx:wait()', 'a job cannot wait' },
  } do
    it('names the key of ' .. what .. ', and goes on after a push', function()
      local app = app_with(100, ("%s if value == '40' then %s end"):format(COUNT, case[1]))
      start(app)
      local _, raised = pcall(app.run, app, 1)
      assert.matches("the job 'j' fails at the key 'k/0040': " .. case[2], raised, 1, true)
      local job = app:call('get', 'j')
      assert.same({ 'failing', 'k/0040', 39, 39 }, { job.state, job.key, job.count, counted(app) })
      assert.matches(case[2], job.reason, 1, true)
      app:push { ['procedures/each.lua'] = procedure('tx, key', COUNT) }
      app:run(2)
      assert.same({ name = 'j', each = 'each', state = 'done', count = 100 }, app:call('get', 'j'))
      assert.equal(100, counted(app))
    end)
  end

  it('stops at a refusal, with the keys before it done', function()
    local app = app_with(100, COUNT .. " if value == '40' then return nil, { same_as = 7 } end")
    start(app, { done = 'note/end' })
    app:run(1)
    assert.same({ name = 'j', each = 'each', state = 'stopped', count = 39, key = 'k/0040', reason = { same_as = 7 } },
      app:call('get', 'j'))
    assert.same({ 39, {} }, { counted(app), app:timers() })
    assert.is_nil(app:get 'ends')
  end)

  it('does no key twice when it is started again after a stop', function()
    local app = app_with(9, COUNT .. " if value == '4' then return nil, 'no' end")
    start(app)
    app:run(1)
    app:put('k/0004', 'mended')
    assert.error_matches(function() start(app) end, 'has stopped half%-way')
    start(app, { prefix = 'k/', from = app:call('get', 'j').key })
    app:run(1)
    assert.equal(9, counted(app))
  end)

  it('fails in its `done` without doing keys again', function()
    local app = app_with(20, COUNT)
    app:put('ends', 'no number')
    start(app, { done = 'note/end' })
    assert.matches("the job 'j' fails in its `done`: procedures/note/end.lua:3", select(2, pcall(app.run, app, 1)))
    app:delete 'ends'
    app:run(2)
    assert.same({ 'done', '1', 20 }, { app:call('get', 'j').state, app:get 'ends', counted(app) })
  end)

  it('shows each key what earlier keys have made of it', function()
    local app = app_with(9, "tx:put('seen/' .. key, value) if value == '1' then tx:delete 'k/0002' tx:put('k/0003', 'new') end")
    start(app, { to = 'k/0004' })
    app:run(1)
    assert.same({ ['seen/k/0001'] = '1', ['seen/k/0003'] = 'new' }, app:keys 'seen/')
  end)

  it('can be cancelled, also by itself, and started again by its `done`', function()
    local app = app_with(100, COUNT)
    start(app, { step = 1 })
    app:run(0.01)
    assert.same({ true, false }, { app:call('cancel', 'j'), (app:call('cancel', 'j')) })
    app:run(1)
    assert.same({ 10, {}, false }, { counted(app), app:timers(), (app:call('get', 'j')) })
    app:push { ['procedures/each.lua'] = procedure('tx', "jobs.cancel(tx, 'j')") }
    start(app)
    app:run(1)
    assert.is_false(app:call('get', 'j'))
    app:push { ['procedures/each.lua'] = procedure('tx', "jobs.delete_range(tx, 'j', { prefix = 'k/' })") }
    start(app, { prefix = 'none/', done = 'each' })
    app:run(1)
    assert.same({ {}, 100 }, { app:keys 'k/', app:call('get', 'j').count })
  end)

  it('does no further key after `each` has cancelled or replaced it', function()
    local app = app_with(100, COUNT .. " if value == '3' then jobs.cancel(tx, 'j') end")
    start(app)
    app:run(1)
    assert.equal(3, counted(app))
    app = app_with(100, COUNT .. [[
      if value == '3' then jobs.start(tx, 'j', { from = key .. 0, to = 'l', each = 'each', replace = true }) end]])
    start(app)
    app:run(1)
    assert.equal(100, counted(app))
  end)

  it('begins again if `each` starts it with the same options, also in its first step', function()
    local app = app_with(5, COUNT .. [[
      if value == '3' and tx:add('a', 1) == 1 then jobs.start(tx, 'j', { prefix = 'k/', each = 'each', replace = true }) end]])
    start(app)
    app:run(1)
    assert.same({ '2', '1' }, { app:get 'n/k/0001', app:get 'n/k/0004' })
  end)

  it('is replaced by `each` also in a step that is called by hand', function()
    local app = app_with(5, "jobs.start(tx, 'j', { prefix = 'none/', each = 'note/end', replace = true })")
    start(app)
    app:call('.job', 'j')
    assert.equal('note/end', app:call('get', 'j').each)
  end)

  it('keeps what `each` changes in its args, and names the key at which they get too large', function()
    local app = app_with(100, COUNT .. " table.insert(..., ('x'):rep(100))")
    start(app, { args = { {} } })
    assert.matches("fails at the key 'k/0081': .*put the data into a key", select(2, pcall(app.run, app, 1)))
    assert.equal(80, counted(app))
  end)

  it('goes on after a failure only once in a call, or the call would have no budget', function()
    local app = app_with(2, "error 'bad row'")
    for _, name in ipairs { 'k/0001', 'k/0002' } do app:call('start', name, { prefix = 'k/', each = 'each' }) end
    app:call('.module', 'flotilla.jobs.record', { 'start' }, { 'tx' }, false, 'both', { prefix = 'k/', each = '.job' })
    app:push { ['procedures/due.lua'] = procedure('tx', "assert(tx:cancel(require('flotilla.keys').encode('.jobs', 'both')))") }
    app:call 'due' -- a timer is gone when its call begins
    assert.error_matches(function() app:call('.job', 'both') end, 'CALL_FAILED.*bad row')
  end)

  it('fails like a timer also if each error has another text, and shows the new one after a push', function()
    local app = app_with(1, 'error(tx.now, 0)')
    start(app)
    assert.matches("the job 'j' fails at the key 'k/0001': procedures/each.lua:3: %d+$", select(2, pcall(app.run, app, 10)))
    app:push { ['procedures/each.lua'] = procedure('tx', "error 'other'") }
    assert.matches('other', select(2, pcall(app.run, app, 10)))
    assert.matches('other', app:call('get', 'j').reason)
  end)

  it('names a bad key also with the largest args', function()
    local app = app_with(9, COUNT .. " while value == '5' do end")
    local numbers = {}
    for i = 1, 8100 do numbers[i] = 1 end
    start(app, { args = { numbers } })
    assert.matches("fails at the key 'k/0005'", select(2, pcall(app.run, app, 1)))
    assert.error_matches(function() start(app, { args = { ('x'):rep(300000) } }) end, 'put the data into a key')
  end)

  it('names a bad key that is as long as keys can be', function()
    local keys = require 'flotilla.keys'
    for _, key in ipairs { ('\1'):rep(4096), keys.encode(true):rep(4096), keys.encode(0.1):rep(400) } do
      local app = app_with(0, "error 'bad row'")
      app:put(key, '')
      start(app, { prefix = '' })
      assert.matches('fails at the key .*bad row', select(2, pcall(app.run, app, 1)))
    end
  end)

  it('is over its budget, and does not ask for more room, if it cannot even store an error', function()
    local app = app_with(1, 'error(setmetatable({}, { __index = function() while true do end end }))')
    start(app)
    assert.matches('CALL_OVER_BUDGET', select(2, pcall(app.run, app, 1)))
  end)

  for what, reason in pairs { large = "('x'):rep(900):rep(1000)", ['no data'] = 'print' } do
    it('stops at a refusal whose reason is ' .. what, function()
      local app = app_with(1, 'return nil, ' .. reason)
      start(app)
      app:run(1)
      local job = app:call('.jobs')[1]
      assert.same({ 'stopped', 'k/0001' }, { job.state, job.key })
      assert.is_true(#job.reason < 100)
    end)
  end

  it('is never stored without its timer, if a procedure catches the limit of writes', function()
    local app = app_with(1, COUNT)
    app:push { ['procedures/cramped.lua'] = procedure('tx, room', [[
      local left, filler = 2 * 2 ^ 20 - room, ('x'):rep(2 ^ 10):rep(2 ^ 6)
      while left > 0 and pcall(tx.put, tx, 'x', filler:sub(1, left)) do left = left - #filler end
      pcall(jobs.start, tx, 'j' .. room, { prefix = 'k/', each = 'each' })]]) }
    local states = {}
    for room = 100, 500, 10 do
      pcall(app.call, app, 'cramped', room)
      app:run(1)
      local job = app:call('get', 'j' .. room)
      states[job and job.state or 'none'] = true
    end
    assert.same({ none = true, done = true }, states)
  end)

  it('says what is wrong with its options', function()
    local app = app_with(0, '')
    for wanted, options in pairs {
      ['needs a prefix'] = { each = 'each' },
      ['needs `each`'] = { prefix = '' },
      ['no procedures/eahc.lua'] = { prefix = '', each = 'eahc' },
      ['no procedures/ende.lua'] = { prefix = '', each = 'each', done = 'ende' },
      ['no option perfix'] = { perfix = '', each = 'each' },
      ['prefix must be a string'] = { prefix = 5, each = 'each' },
      ['swap the keys'] = { from = 'b', to = 'a', each = 'each' },
      ['args are a list'] = { prefix = '', each = 'each', args = { a = 1 } },
      ['step is a whole number'] = { prefix = '', each = 'each', step = 0 },
    } do
      assert.error_matches(function() app:call('start', 'j', options) end, 'procedures/start.lua:3: .*' .. wanted)
    end
  end)
end)

describe('a periodic timer', function()
  local function runs(app) return tonumber(app:get 'runs') end

  it('runs until it is cancelled, and survives a refusal, which writes nothing', function()
    local app = app_with(0, [[
      log(key, value)
      tx:add('runs', 1)
      if tx:get 'refuse' then return nil, 'no' end
      if tx:get 'runs' == '5' then tx:cancel 'k' end]])
    app:call('every', 'k', '10s', 'each', 'a', 'b')
    app:run(29.9)
    assert.equal(2, runs(app))
    app:put('refuse', '')
    app:run(30)
    assert.same({ 2, 5, 'a b' }, { runs(app), #app.log, app.log[5] })
    app:delete 'refuse'
    app:run(100)
    assert.same({ 5, {} }, { runs(app), app:timers() })
  end)

  it('keeps its arguments if a run that refuses has changed them', function()
    local app = app_with(0, "key.count = key.count + 1 log(key.count, value, ...) return nil, 'no'")
    app:call('every', 'k', '1s', 'each', { count = 0 }, nil, 'c', nil)
    app:run(2.5)
    assert.same({ '1 nil c nil', '1 nil c nil' }, app.log)
  end)

  it('keeps its times after an error, and leaves out the runs that it has missed', function()
    local app = app_with(0, "assert(not tx:get 'fail') tx:add('runs', 1)")
    app:call('every', 'k', { '10s', at = 3000 }, 'each')
    assert.equal(3, app:timers().k.at)
    app:put('fail', '')
    while app:now() < 35 do assert.has_error(function() app:run(5) end) end
    app:delete 'fail'
    app:run(2)
    assert.same({ 1, 43 }, { runs(app), app:timers().k.at })
  end)

  it('says what is wrong with its arguments', function()
    local app = app_with(0, '')
    assert.error_matches(function() app:call('every', 'k', 0, 'each') end, 'above 0')
    assert.error_matches(function() app:call('every', 'k', 'often', 'each') end, 'delay: ')
    assert.error_matches(function() app:call('every', 'k', { '1h' }, 'each') end, 'at = TIME')
    assert.error_matches(function() app:call('every', 'k', '1h', 'none') end, 'no procedures/none.lua')
  end)
end)

describe('tx:delete_range', function()
  it('deletes a range, or its first keys', function()
    local app = app_with(9, '')
    assert.same({ 2, 'k/0002\0' }, { app:call('clear', { prefix = 'k/', limit = 2 }) })
    assert.same({ 5 }, { app:call('clear', { from = 'k/0004', to = 'k/0009', limit = 6 }) })
    assert.same({ ['k/0003'] = '3', ['k/0009'] = '9' }, app:keys())
  end)

  it('deletes nothing by mistake, and never a part', function()
    local app = app_with(0, '')
    for i = 1, 600 do app:put(('k'):rep(4000) .. i, '') end
    assert.error_matches(function() app:call('clear', {}) end, 'needs a prefix')
    assert.error_matches(function() app:call('clear', { prefix = '', limit = 0 }) end, 'above 0')
    assert.error_matches(function() app:call('clear', { prefix = '', reverse = true }) end, 'an option is unknown')
    app:push { ['procedures/each.lua'] = procedure('tx', "pcall(tx.delete_range, tx, { prefix = 'k' })") }
    assert.error_matches(function() app:call 'each' end, 'CALL_OVER_BUDGET.*writes more than')
    assert.equal(600, size(app:keys()))
  end)
end)

describe('the start of a job whose name is in use', function()
  -- The job fails at its third key while `blocked` is set. `again` starts it with a tail call, which leaves no line.
  local function blocked_app()
    local app = app_with(5, "assert(key ~= 'k/0003' or not tx:get 'blocked') " .. COUNT)
    local again = "return jobs.start(tx, 'j', { prefix = 'k/', each = 'each', replace = replace })"
    app:push { ['procedures/again.lua'] = procedure('tx, replace', again) }
    app:put('blocked', 'yes')
    assert.is_true(app:call('again', false))
    assert.has_error(function() app:run(0.5) end)
    app:delete 'blocked'
    return app
  end

  it('lets an unfinished one go on with replace = false, and follows one that is done', function()
    local app = blocked_app()
    assert.is_false(app:call('again', false))
    app:run(60)
    assert.equal(5, counted(app))
    assert.is_true(app:call('again', false))
    app:run(1)
    assert.equal('2', app:get 'n/k/0005')
    assert.is_true(app:call 'again')
    assert.same({}, app.warnings)
  end)

  it('replaces an unfinished one only with replace = true', function()
    local app = blocked_app()
    assert.error_matches(function() app:call 'again' end, 'the job .?j.? has not finished.*replace = true')
    app:run(60)
    assert.same({ 5, '1' }, { counted(app), app:get 'n/k/0001' })
    app = blocked_app()
    assert.is_true(app:call('again', true))
    app:run(1)
    assert.equal('2', app:get 'n/k/0001')
  end)

  it('knows its own step for unfinished', function()
    local app = app_with(3, "assert(not jobs.delete_range(tx, 'j', { prefix = 'k/', replace = false })) " .. COUNT)
    start(app)
    app:run(1)
    assert.equal(3, counted(app))
  end)

  it('does not wait for a record that was copied without its timer', function()
    local key, app = require('flotilla.keys').encode('.jobs', 'j'), app_with(3, COUNT)
    app:put(key, blocked_app():get(key))
    start(app, { replace = false })
    app:run(1)
    assert.equal(3, counted(app))
  end)
end)
