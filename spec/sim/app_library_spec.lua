-- The built-in modules and procedures of apps: lua/app.
local sim = require 'flotilla.sim'

local function procedure(body) return 'return function(tx, ...)\n' .. body .. '\nend' end

describe('the library of apps', function()
  it('gives every app its procedures, also for timers', function()
    local app = sim.app { ['lib/limits.lua'] = 'return { cart = { max = 7 } }',
      ['procedures/later.lua'] = procedure "tx:schedule('k', 5, ..., 'lib.limits', {})" }
    assert.equal(7, app:call('.module', 'lib.limits', { 'cart', 'max' }))
    app:call('later', '.module')
    app:run(1)
    assert.same({}, app:timers())
    assert.error_matches(function() app:call '.absent' end, 'NOT_FOUND')
    assert.error_matches(function() app:call('later', '.absent') end, 'the app has no')
  end)

  it("lets an app's own file win", function()
    local files = { ['procedures/p.lua'] = procedure "return type(require 'flotilla.procedures.module')" }
    assert.equal('function', sim.app(files):call 'p')
    assert.error_matches(function() sim.app(files, { cluster_version = 4 }) end, 'p.lua:2: the module .* needs cluster version 5')
    files['flotilla/procedures/module.lua'] = 'return {}'
    assert.equal('table', sim.app(files, { cluster_version = 4 }):call 'p')
  end)
end)
