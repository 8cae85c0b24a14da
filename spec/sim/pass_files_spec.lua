-- Passes that say their place, and sizes and times with units, on whole clusters.
local sim = require 'flotilla.sim'

-- Returns a pass that notes, about every region, which pass has run before it.
local function pass(fields)
  return ([[return {
    %s,
    run = function(round, params)
      local called = round.called_passes
      local text = ('%%s follows %%s'):format(called[#called].name, called[#called - 1].name or called[#called - 1])
      for region in round.view:regions {} do round:take(region, nil, text .. (params.wait_ms and ' ' .. params.wait_ms or '')) end
    end }]]):format(fields)
end

describe('a folder', function()
  local c, saved

  -- Saves these files instead of the last ones. Returns the result of policy.list.
  local function use(files)
    for name in pairs(saved) do c:script(name, nil) end
    for name, text in pairs(files) do c:script(name, text) end
    saved = files
    c:run(8)
    return c:policy()
  end

  local function order()
    local texts = {}
    for _, note in ipairs(c:why(c:regions()[1]).notes) do texts[#texts + 1] = note:match '%w+ follows .*' end
    return texts
  end

  setup(function() c, saved = sim.cluster { policies = 'examples/operations' }, {} end)
  teardown(function() c:close() end)

  it('runs each pass once at its place, also one with a shipped name or the first line of a shipped file', function()
    local list = use { ['passes/a.lua'] = pass "after = 'splits'", ['passes/b.lua'] = pass "before = 'a'",
      ['passes/c.lua'] = '-- flotilla: passes/c.lua\n' .. pass "after = 'splits'", ['passes/load.lua'] = pass "before = 'load'" }
    assert.same({}, { list.last_error, list.warning })
    assert.same({ 'b follows splits', 'a follows b', 'c follows a', 'load follows preferences' }, order())
  end)

  it('is refused for a wrong pass, size or time, with file and line', function()
    for _, case in ipairs {
      { 'passes/b.lua:2: the order of passes is a circle (b after c, c before b)',
        { ['passes/a.lua'] = pass "after = 'b'", ['passes/b.lua'] = pass "after = 'c'", ['passes/c.lua'] = pass "before = 'b'" } },
      { [[passes/a.lua:2: 'after' names "split", but no such pass]], { ['passes/a.lua'] = pass "after = 'split'" } },
      { 'passes/a.lua:2: a pass has one place', { ['passes/a.lua'] = pass "after = 'leaders', before = 'steps'" } },
      { 'passes/a.lua:1: a pass needs a function', { ['passes/a.lua'] = "return { after = 'steps' }" } },
      { 'passes/a.lua:2: oops', { ['passes/a.lua'] = pass "after = 'steps', error 'oops'" } },
      { 'second dot', { ['passes/a.old.lua'] = pass "after = 'steps'" } },
      { 'the default is not a number; a time is',
        { ['passes/a.lua'] = pass "after = 'steps', params = { wait_ms = { type = 'number', default = '1MiB', doc = 'd' } }" } },
      { 'not "64MB"; a size may have', { ['rules/a.lua'] = "return { split = { max_bytes = '64MB' } }" } },
      { 'at least 1024, not "64B"', { ['rules/a.lua'] = "return { split = { max_bytes = '64B' } }" } },
    } do
      assert.matches(case[1], use(case[2]).last_error, 1, true)
    end
  end)

  it('may have other files in passes/, and warns of a pass that does not run', function()
    local list = use { ['passes/a.lua'] = pass "afer = 'splits'", ['passes/b.old.lua'] = 'return {}', ['passes/c.lua'] = 'error "unused"' }
    assert.is_nil(list.last_error)
    assert.matches('passes/a.lua has not run in the dry run: give it a place', list.warning)
  end)

  it('gives a pass its parameters, also on the next PD leader', function()
    use { ['passes/a.lua'] = pass "after = 'steps', params = { wait_ms = { type = 'number', default = '2m', max = '1h', doc = 'd' } }" }
    assert.same({ 'a follows steps 120000' }, order())
    assert.error_matches(function() c:admin('policy.set', { name = 'passes.a.wait_ms', value = '2h' }) end, 'at most 3600000')
    c:admin('policy.set', { name = 'passes.a.wait_ms', value = '3s' })
    c:kill(c:regions()[1].leader)
    c:run(20)
    assert.same({ 'a follows steps 3000' }, order())
  end)
end)

it('the placement driver reads a time with a unit as the scripts do', function()
  local c = sim.cluster { stores = 1, params = { placement = { max_down_ms = '2m' } } }
  c:script('passes/a.lua', [[return { after = 'steps', run = function(round)
    round:take(round.view:region(1), nil, 'lost:' .. round.view.max_down_ms) end }]])
  c:run(8)
  assert.matches('lost:120000', tostring(c:why(1)))
  c:admin('policy.set', { name = 'placement.max_down_ms', value = '1h' })
  c:run(8)
  assert.matches('lost:3600000', tostring(c:why(1)))
  c:close()
end)
