local sim = require 'flotilla.sim'

describe('a queue', function()
  local app
  before_each(function() app = sim.app '.' end)
  local function pop() return { select(2, app:call('pop', 'mail')) } end -- the body and the attempt

  it('gives out the oldest job first', function()
    app:call('push', 'mail', 'a')
    app:call('push', 'mail', 'b')
    assert.same({ { 'a', 1 }, { 'b', 1 } }, { pop(), pop() })
  end)

  it('wakes one waiting worker for one job', function()
    local first, second = app:start('pop', 'mail'), app:start('pop', 'mail')
    app:call('push', 'mail', 'a')
    assert.equal('a', (select(2, first:wait())))
    assert.is_false(second.ended)
  end)

  it('gives a job to another worker after 30 seconds', function()
    app:call('push', 'mail', 'a')
    local receipt = app:call('pop', 'mail')
    assert.same({ 'a', 2 }, pop())
    assert.equal(30, app:now())
    assert.same({ nil, 'the receipt has expired' }, { app:call('finish', receipt) })
  end)

  it('puts a job aside after five attempts', function()
    app:call('push', 'mail', 'a')
    for _ = 1, 5 do app:call('retry', (app:call('pop', 'mail'))) end
    assert.matches('^mail/failed/', (next(app:keys())))
    assert.error_matches(pop, 'CALL_WAITS')
  end)
end)

it('does each job once, while workers give up, the region splits and its leader dies', function()
  local c = sim.cluster { stores = 3 }
  local app = c:app '.'
  local done, expected = {}, {}
  for number = 1, 100 do expected[number] = number end
  app:callers(5, function()
    while true do
      local receipt, number, attempt = app:call('pop', 'mail', '2s')
      local gives_up = number % 10 == 0 and attempt == 1
      if not gives_up and app:call('finish', receipt) then done[#done + 1] = number end
    end
  end)
  app:callers(1, function()
    for number = 1, 100 do
      app:call('push', 'mail', number)
      app:run(0.1)
    end
  end)
  c:run(2)
  c:split('mail/taken/', 'app')
  c:kill(c:leaders('mail/ready/', nil, 'app')[1])
  c:wait(function() return #done >= 100 end)
  table.sort(done)
  assert.same(expected, done)
  assert.same({}, app:keys())
  c:close()
end)
