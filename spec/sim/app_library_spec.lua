-- The built-in modules and procedures of apps: lua/app.
local sim = require 'flotilla.sim'

local function procedure(body) return 'return function(tx, ...)\n' .. body .. '\nend' end

-- assert.error_matches() would drop the file and line.
local function fails(action, pattern) assert.matches(pattern, tostring(select(2, pcall(action)))) end

describe('the library of apps', function()
  it('gives every app its procedures', function()
    local app = sim.app { ['lib/marks.lua'] = "return { set = function(tx, key) tx:put(key, 'set') end }",
      ['procedures/p.lua'] = procedure '' }
    app:call('.module', 'lib.marks', { 'set' }, { 'tx' }, false, 'soon')
    assert.same({ soon = 'set' }, app:keys())
    fails(function() app:call '.absent' end, 'NOT_FOUND')
  end)

  it('keeps them from callers who name the procedure of a timer', function()
    for _, body in ipairs { "tx:schedule('t', 5, ...)", "return tx:schedule('t', 5, ...)",
      "require('flotilla.jobs').every(tx, 't', 5, ...)" } do
      local app = sim.app { ['procedures/later.lua'] = procedure(body) }
      fails(function() app:call('later', '.delete', 'secret') end, 'the app has no')
    end
  end)

  it('keeps them from such callers also in a tail call of a procedure that the library has called', function()
    local app = sim.app { ['procedures/later.lua'] = procedure "return tx:schedule('t', 5, ...)",
      ['procedures/p.lua'] = procedure "require('flotilla.jobs').every(tx, 'k', 5, 'later', ...)" }
    app:put('secret', 'x')
    app:call('p', '.delete', 'secret')
    fails(function() app:run(1) end, 'the app has no')
    assert.equal('x', app:get 'secret')
  end)

  it('keeps them from callers who name the procedures of a job', function()
    local app = sim.app { ['procedures/p.lua'] = procedure [[
      local each, done = ...
      require('flotilla.jobs').start(tx, 'j', { prefix = 'mine/', each = each, done = done, args = { select(3, ...) } })]] }
    fails(function() app:call('p', 'p', '.delete', 'secret') end, 'the app has no')
    fails(function() app:call('p', '.module') end, 'the app has no')
    fails(function() app:call('p', '.delete') end, 'the app has no')
  end)

  it("lets an app's own file win", function()
    local files = { ['procedures/p.lua'] = procedure "return type(require 'flotilla.show')" }
    assert.equal('function', sim.app(files):call 'p')
    files['flotilla/show.lua'] = 'return {}'
    assert.equal('table', sim.app(files):call 'p')
  end)

  it('seals its modules', function()
    local app = sim.app { ['procedures/p.lua'] = procedure "require('flotilla.keys').encode = nil" }
    fails(function() app:call 'p' end, "p.lua:2: cannot set 'encode': a built%-in module is read%-only")
    assert.is_true(app:call('.module', 'flotilla.keys', {}).fields.encode.is_function)
  end)

  it('keeps their inner files from apps', function()
    local app = sim.app { ['procedures/p.lua'] = procedure 'return type(require(...))' }
    for _, name in ipairs { 'flotilla.tables.schema', 'flotilla.jobs.record', 'flotilla.procedures.job' } do
      fails(function() app:call('p', name) end, 'the app has no such file')
    end
  end)

  it('gives an app its tables, and nothing that it could change', function()
    local app = sim.app {
      ['tables.lua'] = "return require('flotilla.tables').define { users = { key = { 'id' }, fields = { id = 'integer' } } }",
      ['procedures/p.lua'] = procedure "local names = {} for name in pairs(require 'tables') do names[#names + 1] = name end return names",
    }
    assert.same({ 'users' }, (app:call 'p'))
  end)

  it("names the app's line in an error", function()
    local app = sim.app { ['procedures/p.lua'] = procedure "local key = require('flotilla.keys').encode(print)\nreturn key" }
    fails(function() app:call 'p' end, 'CALL_FAILED: procedures/p.lua:2: ')
  end)
end)
