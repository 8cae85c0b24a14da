-- A spec cannot pass by accident: a policy that is refused or fails raises an error, unless the spec has looked at it.
local sim = require 'flotilla.sim'

-- Returns a pd.lua whose plan() runs this code.
local function policy(code)
  return ("return { api = 1, name = 'pd', version = '1.0.0', kind = 'placement', plan = function(view) %s return {} end }"):format(code)
end

-- Nodes accept it, because they try it on a cluster of two stores.
local failing = policy "if view.store_count == 3 then error 'no luck' end"

describe('a policy that is refused at the start', function()
  it('for its syntax raises an error with file and line', function()
    assert.error_matches(function() sim.cluster { rules = { eu = '\nreturn { oops' } } end, 'the policy is refused: .*rules/eu.lua:2:')
  end)

  it('for a parameter raises an error that names it', function()
    assert.error_matches(function() sim.cluster { params = { split = { max_byts = 1 } } } end, 'the policy is refused: .*max_byts')
  end)
end)

describe('a script that is saved later', function()
  local c
  before_each(function() c = sim.cluster() end)
  after_each(function() c:close() end)

  for _, method in ipairs { 'settle', 'close', 'assert_policy_works', 'assert_at_rest' } do
    it('and refused raises an error at ' .. method, function()
      c:script('pd.lua', 'return {')
      assert.error_matches(function() c[method](c) end, 'the policy is refused: .*pd.lua:1:')
    end)

    it('and fails in a plan raises an error at ' .. method, function()
      c:script('pd.lua', failing)
      c:run(6)
      assert.error_matches(function() c[method](c) end, 'a plan has failed at %d+ s: .*no luck')
    end)
  end

  it('and fails in a plan is printed once while the spec goes on', function()
    local stderr, lines = io.stderr, {}
    finally(function() rawset(io, 'stderr', stderr) end)
    rawset(io, 'stderr', { write = function(_, line) lines[#lines + 1] = line end })
    c:script('pd.lua', failing)
    c:run(40)
    assert.equal(1, #lines)
    assert.matches('a plan has failed at %d+ s: pd.lua:1: no luck\n$', lines[1])
    assert.is_truthy(c:decisions())
  end)

  it('and refused raises an error although it was corrected', function()
    c:script('pd.lua', 'return {')
    c:run(1)
    c:script('pd.lua', policy '')
    c:run(5)
    assert.is_nil(c:policy().last_error)
    assert.error_matches(function() c:settle() end, 'the policy is refused')
  end)

  it('raises nothing if the spec has looked at the error', function()
    c:script('pd.lua', 'return {')
    c:run(1)
    assert.matches('pd.lua:1:', c:policy().last_error)
    c:settle()
    c:script('pd.lua', failing)
    c:run(6)
    assert.matches('no luck', c:decisions()[#c:decisions()].error)
    c:run(20)
    c:close()
  end)

  it('and sends a leader back and forth is not at rest, although the placement driver pauses the region', function()
    local id = c:split('m').id
    c:script('pd.lua', policy(([[
      local r = view:region(%d)
      if r and r.leader and not r.busy and (r.cooldown_ms or 0) == 0 then
        return { { kind = 'transfer_leader', region = r, to = tonumber(r.leader) == 1 and 2 or 1, reason = 'restless' } }
      end]]):format(id)))
    assert.error_matches(function() c:settle() end, 'region %d+ goes back and forth: .*restless')
    assert.error_matches(function() c:assert_at_rest(60) end, 'goes back and forth')
  end)

  it('is not looked at by reading proposals or a description', function()
    c:script('pd.lua', failing)
    c:run(6)
    c:proposals()
    c:describe()
    assert.error_matches(function() c:close() end, 'no luck')
    assert.has_error(function() c:now() end, 'the cluster is closed')
  end)
end)

describe('a mistake in the options', function()
  for _, case in ipairs {
    { { polices = 'lua' }, "sim.cluster: there is no option 'polices'; use: capture, distances, lease_reads, limits, log, params" },
    { { stores = '3' }, 'stores must be a number or table, not a string' },
    { { stores = 251 }, 'a cluster must have 1 to 250 stores' },
    { { stores = { { area = 'eu' } } }, "a store: there is no option 'area'; use: capacity, host, labels, machine, zone" },
    { { limits = { memory = 1 } }, "limits: there is no option 'memory'" },
    { { time_of_day = '24:00' }, "time_of_day must be like '08:30'" },
    { { rules = { 'return {}' } }, 'rules must be paths' },
    { { rules = { 'nowhere/eu.lua' } }, 'cannot read nowhere/eu.lua' },
    { { policies = 'proto' }, 'there is no .lua file in proto' },
  } do
    it('is named: ' .. case[2], function() assert.error_matches(function() sim.cluster(case[1]) end, case[2], 1, true) end)
  end
end)

describe('a failure', function()
  it('names the line of the spec, shows the regions by store, and gives the seed', function()
    local c = sim.cluster { seed = 5, stores = 4 }
    c:split 'eu/'
    local _, why = pcall(function() c:wait(function() return false end, 1) end)
    assert.matches('^spec/sim/failures_spec.lua:%d+: the condition is true: not within 1 s', why)
    assert.matches('\n  region  start +1  2  3  4  bytes', why)
    assert.matches('\n  %d+ +1:eu/  [Lo.+ ]*L[o.+ ]* %d', why)
    assert.matches('\n  seed 5$', why)
    c:close()
  end)

  it("of one of busted's assertions describes the cluster too, whose seed is $SEED", function()
    local reserved = os.tmpname()
    local path = reserved .. '.lua'
    finally(function() return os.remove(path), os.remove(reserved) end)
    local file = assert(io.open(path, 'w'))
    file:write "it('fails', function() local c = require('flotilla.sim').cluster() assert.same({}, c:holders()) end)"
    file:close()
    local pipe = assert(io.popen(('SEED=17 busted --run=sim -o plainTerminal %s; echo "exit $?"'):format(path)))
    local output = pipe:read '*a'
    pipe:close()
    assert.matches('0 successes / 1 failure / 0 errors.*Expected objects to be the same.*  region  start.*  seed 17\n.*exit 1', output)
  end)
end)
