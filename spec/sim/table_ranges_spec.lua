-- Counting the rows of a range, and ranges whose first value is missing (lua/app/tables/ranges.lua).
local sim = require 'flotilla.sim'

local TABLES = [[
return require('flotilla.tables').define {
  issues = { key = { 'tenant', 'id' }, fields = { tenant = 'string', id = 'integer', state = 'string' },
             indexes = { by_state = { 'tenant', 'state' }, by_id = { 'id' }, by_all = { 'tenant', 'state', 'id' } } },
  words = { key = { 'word' }, fields = { word = 'string', count = 'integer' }, indexes = { count = { 'count' } } },
}]]

--- Returns a function that runs the body of a procedure. Two tenants have five issues each; the first ones expire.
local function open(settings)
  local app = sim.app { ['tables.lua'] = TABLES, ['app.settings.lua'] = settings, ['procedures/p.lua'] = 'return function() end' }
  local function run(body, ...)
    app:push { ['procedures/p.lua'] = "local db = require 'tables'\nreturn function(tx, x)\n" .. body .. '\nend' }
    return app:call('p', ...)
  end
  run [[
    for _, tenant in ipairs { 'north', 'south' } do
      for id = 1, 5 do
        db.issues:insert(tx, { tenant = tenant, id = id, state = id <= 3 and 'open' or 'closed' }, id == 1 and { ttl_ms = 5000 } or nil)
      end
    end]]
  return run, app
end

local function fails(text, ...) assert.matches(text, tostring(select(2, pcall(...))), 1, true) end

describe('count', function()
  it('gives the number of rows in a range of a table or an index, as its only result', function()
    local run = open()
    assert.equal(5, run "return db.issues:count(tx, { 'north' })")
    assert.equal(2, run "return db.issues:count(tx, { 'north', from = 2, to = 4 })")
    assert.equal(3, run "return db.issues.by_state:count(tx, { 'north', 'open' })")
    assert.equal(0, run "return db.issues.by_state:count(tx, { 'west' })")
    assert.equal(1, select('#', run "return db.issues:count(tx, { 'north' })"))
    fails("issues:count has no option 'tenant'", run, "db.issues:count(tx, { tenant = 'north' })")
  end)

  it('stops at its limit, and goes on after the cursor', function()
    local run = open()
    for _, order in ipairs { 'issues', 'issues.by_state' } do
      local body = ("return db.%s:count(tx, { 'south', limit = 3, after = x })"):format(order)
      local count, cursor = run(body)
      assert.same({ 3, 2 }, { count, run(body, cursor) })
    end
  end)

  it("sees the call's own writes, and no expired row whose entry is still there", function()
    local run, app = open()
    assert.equal(2, run "db.issues:delete(tx, 'north', 2) return db.issues.by_state:count(tx, { 'north', 'open' })")
    app:run(5.5)
    assert.equal(1, run "return db.issues.by_state:count(tx, { 'north', 'open' })")
  end)

  it('may still be the name of an index', function()
    assert.equal(1, open() "db.words:insert(tx, { word = 'a', count = 7 }) return #db.words.count:range(tx, { 7 })")
  end)
end)

describe('a range without a value', function()
  local EXPLICIT = 'return { explicit_ranges = true }'
  local FORGOTTEN = { -- x is nil
    'issues:range(tx, { x, limit = 20 })', 'issues:range(tx, x)', 'issues:count(tx, { x })', 'issues:range(tx, { x, all = false })',
    'issues.by_state:range(tx, { x })', "issues.by_state:count(tx, { x, from = 'closed' })",
  }

  it('is an error', function()
    local run = open()
    for _, call in ipairs(FORGOTTEN) do fails('p.lua:3: ' .. call:match '^[^(]*' .. ' has no value for tenant', run, 'db.' .. call) end
  end)

  it('reads all rows if explicit_ranges is false, with a warning', function()
    local run, app = open 'return { explicit_ranges = false }'
    assert.equal(10, run 'return #db.issues:range(tx, { x, limit = 20 })')
    assert.matches('^warning: procedures/p.lua:3: issues:range has no value for tenant.*all = true', app.warnings[1])
  end)

  it('is allowed with `all`, or with a bound on the only field', function()
    for _, settings in ipairs { EXPLICIT, 'return { explicit_ranges = false }' } do
      local run, app = open(settings)
      assert.equal(10, run 'return #db.issues:range(tx, { all = true })')
      assert.equal(5, run "return db.issues.by_state:count(tx, { all = true, from = 'south' })")
      assert.equal(4, run 'return db.issues.by_id:count(tx, { to = 3 })')
      assert.same({}, app.warnings)
    end
  end)
end)

describe('a nil at the end of a range', function()
  it('is an error, however the list is written', function()
    local run = open()
    for _, body in ipairs {
      "db.issues.by_state:range(tx, { 'north', x })", "db.issues.by_state:count(tx, { limit = 5, 'north'; x, })",
      "local range = { 'north', ({}).state, reverse = true } db.issues.by_state:range(tx, range)",
      "db.issues.by_state:range(tx, { 'north', (function() local a, b = x, 1 return a end)(), from = 'c' })",
      "local function page(range) return db.issues.by_state:range(tx, range) end page\n{ 'north', x }",
      "db.issues.by_state:range(tx, { 'nor' .. 'th', x and 'a' .. x })",
    } do
      fails('has nil for state', run, body)
    end
    fails('issues:range has nil for id', run, "db.issues:range(tx, { 'north', tonumber(x) })")
    fails('has nil for id', run, "db.issues.by_all:range(tx, { 'north', from = { 'open', x } })")
  end)

  it('is allowed with `all`, or if explicit_ranges is false', function()
    assert.equal(5, open() "return db.issues.by_state:count(tx, { 'north', x, all = true })")
    assert.equal(5, open 'return { explicit_ranges = false }' "return db.issues.by_state:count(tx, { 'north', x })")
  end)

  it('is not seen in a list that is merely short, and changes no other list', function()
    local run = open()
    assert.equal(5, run("return db.issues.by_state:count(tx, { x, [ 'limit' ] = nil, from = nil })", 'north'))
    assert.equal(5, run "return db.issues.by_state:count(tx, { 'north', unpack {} })")
    assert.equal(5, run "return (function(...) return db.issues.by_state:count(tx, { 'north', ... }) end)()")
    assert.same({ '[[1],[1,2,3],[[7]]]', 7 }, { run([[
      local function three() return 1, 2, 3 end
      local function first(list) return function(more) return list[1] or more end end
      local nested = { { x } }
      (log)(nested)
      return json.encode { { 1, nested.absent }, { three() }, nested }, first { x } (1)]], 7) })
  end)
end)

describe('an update without changes', function()
  it('is an error, unless it sets the expiry', function()
    local run = open()
    fails('issues:update has no changes', run, "db.issues:update(tx, { 'north', 2 }, { state = x })")
    assert.equal('open', run "return db.issues:update(tx, { 'north', 2 }, {}, { ttl_ms = 5000 }).state")
  end)
end)
