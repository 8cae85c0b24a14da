-- Apps in specs: what holds alone must also hold on a cluster.
local sim = require 'flotilla.sim'

local FILES = {}
for name, body in pairs {
  echo = 'return ...',
  user = 'log("called by " .. tostring(tx.user)); return tx.user',
  count = 'return tx:add("count", 1)',
  refuse = 'tx:put("k", "v"); return nil, { why = ... }',
  fail = 'tx:put("k", "v"); error "boom"',
  loop = 'while true do end',
  expiring = 'tx:put("k", "v", { ttl_ms = 5000 })',
  touch = 'tx:touch("k", 10000)',
  attach = 'local _, version = tx:cas_get "k"; tx:put("attached", "v", { lease = { key = "k", token = version } })',
  later = 'tx:schedule("timer", "5s", ...)',
  tick = 'tx:add("ticks", 1); tx:schedule("timer", "5s", "tick")',
  await = 'local value = tx:get(...); if not value then return tx:wait() end; return value',
} do
  FILES['procedures/' .. name .. '.lua'] = 'return function(tx, ...)\n' .. body .. '\nend'
end

-- assert.error_matches() would cut off file and line.
local function raises(body, pattern)
  local ok, why = pcall(body)
  assert.is_false(ok)
  assert.matches(pattern, why)
end

for _, place in ipairs { 'alone', 'on a cluster' } do
  describe('an app ' .. place, function()
    local c, app
    before_each(function()
      c = place ~= 'alone' and sim.cluster() or nil
      app = c and c:app(FILES) or sim.app(FILES)
    end)
    after_each(function() return c and c:close() end)

    it('returns results and refusals, and raises errors with file and line', function()
      assert.same({ 1.5, nil, '\255', { a = { true } } }, { app:call('echo', 1.5, nil, '\255', { a = { true } }) })
      assert.same({ nil, { why = 7 } }, { app:call('refuse', 7) })
      raises(function() app:call 'fail' end, 'apps_spec.lua:%d+: fail: CALL_FAILED: .*procedures/fail.lua:2: boom')
      raises(function() app:call 'loop' end, 'CALL_OVER_BUDGET: .*procedures/loop.lua:%d')
      raises(function() app:call 'absent' end, 'NOT_FOUND')
      assert.same({}, app:keys())
    end)

    it('sets up and shows keys', function()
      for _, key in ipairs { 'a', 'b/1', 'b/2', 'b0' } do app:put(key, key) end
      app:delete 'b/2'
      assert.same({ ['b/1'] = 'b/1' }, app:keys 'b/')
      assert.is_nil(app:get 'b/2')
    end)

    it('expires keys, and those of their leases', function()
      app:call 'expiring'
      app:call 'attach'
      app:run(4)
      app:call 'touch'
      app:run(9)
      assert.same({ k = 'v', attached = 'v' }, app:keys())
      app:run(5)
      assert.same({}, app:keys())
    end)

    it('runs timers', function()
      app:call('later', 'tick')
      app:run(4.9)
      assert.is_nil(app:get 'ticks')
      app:run(9)
      assert.equal('2', app:get 'ticks')
    end)

    it('wakes a waiter, or ends its wait at the timeout', function()
      local waiter = app:start('await', 'k')
      app:run(3)
      assert.is_false(waiter.ended)
      app:put('k', 'v')
      assert.equal('v', waiter:wait())
      app.timeout = 5
      local began = app:now()
      raises(function() app:call('await', 'other') end, 'CALL_WAITS: it was still waiting after app.timeout')
      assert.near(5, app:now() - began, 0.1)
    end)

    it('interleaves callers, and raises their errors', function()
      local firsts = app:callers(3, function()
        local first = app:call 'count'
        app:run(1)
        app:call 'count'
        return first
      end):wait()
      table.sort(firsts)
      assert.same({ 1, 2, 3 }, firsts)
      raises(function() app:callers(1, function() app:run(9) end):wait(2) end, '1 of 1 callers have not ended')
      app:callers(1, function() app:run(1); app:call 'fail' end)
      raises(function() app:run(2) end, 'boom')
    end)

    it('takes a new revision, unless that does not load', function()
      raises(function() app:push { ['procedures/echo.lua'] = 'return {' } end, 'refused: .*procedures/echo.lua:1:')
      assert.equal(1, app:call('echo', 1))
      local waiter = app:start('await', 'k')
      app:push { ['procedures/await.lua'] = 'return function() return "new" end', ['procedures/echo.lua'] = false }
      assert.equal('new', waiter:wait())
      raises(function() app:call 'echo' end, 'NOT_FOUND')
    end)
  end)
end

describe('only an app alone', function()
  it('has a user and a log', function()
    local app = sim.app(FILES)
    app.user = 'ada'
    assert.equal('ada', app:call 'user')
    assert.same({ 'called by ada' }, app.log)
  end)

  it('shows its timers, and raises their errors', function()
    local app = sim.app(FILES)
    app:call('later', 'fail')
    assert.same({ timer = { procedure = 'fail', at = 5 } }, app:timers())
    raises(function() app:run(5) end, 'the timer of "timer" has failed: .*procedures/fail.lua:2: boom')
    app:push { ['procedures/fail.lua'] = 'return function() return nil, "no" end' }
    app:run(1)
    assert.same({}, app:timers())
  end)
end)

it('has the limits of the manual', function()
  for _, case in ipairs {
    { 'local t = {}; for i = 1, 40 do t[i] = ("x"):rep(1024 + i):rep(1024) end', 'CALL_OVER_BUDGET' },
    { 'for i = 1, 10001 do tx:get("k" .. i) end', 'CALL_OVER_BUDGET: .* 10000 ' },
    { 'for i = 1, 500 do tx:put("k" .. i, "") end; for _ = 1, 21 do tx:scan() end', 'CALL_OVER_BUDGET: .* 10000 rows' },
    { 'for i = 1, 10001 do tx:put("k" .. i, "") end', 'TOO_LARGE: .* 10000 ' },
    { 'local k = ("k"):rep(4000); for i = 1, 520 do tx:put(k .. i, "") end', 'TOO_LARGE: .* 2097152 ' },
    { 'local v = ("x"):rep(1024):rep(900); for i = 1, 3 do tx:put("k" .. i, v) end', 'TOO_LARGE: .* 2097152 ' },
    { 'tx:put("k", ("x"):rep(1024):rep(961))', 'TOO_LARGE: .* 983040' },
    { 'tx:schedule("k", 1, "p", ("x"):rep(8192))', 'TOO_LARGE' },
    { 'tx:schedule("k", 11 * 365 * 86400e3, "p")', 'TOO_LARGE: .*ten years' },
    { 'return ("x"):rep(1024):rep(1024)', 'CALL_FAILED' },
  } do
    local app = sim.app { ['procedures/p.lua'] = 'return function(tx) ' .. case[1] .. ' end' }
    raises(function() app:call 'p' end, case[2])
  end
end)

it('counts each call once while all leaders die in turn, and repeats that from its seed', function()
  local function run()
    local c = sim.cluster()
    local app, calls, stops = c:app(FILES), 0, false
    local callers = app:callers(4, function()
      while not stops do
        app:call 'count'
        calls = calls + 1
        app:run(0.05)
      end
    end)
    for _ = 1, 3 do
      local leader = c:leaders('count', nil, 'app')[1]
      c:kill(leader)
      assert.is_nil(app:get 'other')
      c:run(6)
      c:start(leader)
      c:run(2)
    end
    stops = true
    callers:wait()
    assert.is_true(calls > 100)
    assert.equal(tostring(calls), app:get 'count')
    local hash = c:hash()
    c:close()
    return hash
  end
  assert.equal(run(), run())
end)
