-- Tables of apps (lua/app/tables.lua), without a cluster.
local keys = require 'flotilla.keys'
local sim = require 'flotilla.sim'

local USERS = "key = { 'id' }, fields = { id = 'integer', email = 'string', city = 'string?', age = 'integer?' }"
local BY_EMAIL, BY_CITY = "by_email = { 'email', unique = true }", "by_city = { 'city', 'age' }"

local function declare(users, ...)
  return ("return require('flotilla.tables').define { users = { %s, indexes = { %s } } }"):format(users, table.concat({ ... }, ', '))
end

-- The procedure `on` calls any method: app:call('on', 'users.by_email', 'get', email).
local ON = [[
local db = require 'tables'
return function(tx, path, method, ...)
  local object = db
  for name in path:gmatch '[^.]+' do object = object[name] end
  local result, cursor = object[method](object, tx, ...)
  return { result = result, cursor = cursor }
end]]

local function open(text)
  local app = sim.app { ['tables.lua'] = text or declare(USERS, BY_EMAIL, BY_CITY), ['procedures/on.lua'] = ON }
  return app, function(...)
    local answer = app:call('on', ...)
    return answer.result, answer.cursor
  end
end

local function run(app, body)
  app:push { ['procedures/p.lua'] = "local db = require 'tables'\nreturn function(tx)\n" .. body .. '\nend' }
  return app:call 'p'
end

local function ids(rows)
  local list = {}
  for i, row in ipairs(rows) do list[i] = row.id end
  return list
end

local function count(app, name)
  local found = 0
  for _ in pairs(app:keys(keys.encode(name))) do found = found + 1 end
  return found
end

local function fill(on, last, row_of)
  for id = 1, last do on('users', 'insert', row_of and row_of(id) or { id = id, email = id .. '@x', city = 'c' .. id % 3, age = id }) end
end

local function stages(app)
  local found = {}
  for _, row in ipairs(app:call('.table_report', 'status').indexes) do found[row.index] = row.stage end
  return found
end

local function faults(app)
  local found, page = {}, {}
  repeat
    page = app:call('.table_report', 'check', 'users', page.after)
    for _, fault in ipairs(page.faults) do found[#found + 1] = fault.of .. ': ' .. fault.text end
  until not page.after
  return found
end

local function fails(text, f, ...)
  local ok, why = pcall(f, ...)
  assert.is_false(ok, text)
  assert.matches(text, why, 1, true)
end

describe('a table', function()
  it('keeps rows and their entries in step', function()
    local app, on = open()
    local ada = { id = 1, email = 'ada@x', city = 'London', age = 36 }
    on('users', 'insert', ada)
    assert.same(ada, on('users', 'get', 1))
    assert.same(ada, on('users.by_email', 'get', 'ada@x'))
    assert.same({ id = 1, email = 'ada@y', city = 'London', age = 36 }, on('users', 'update', 1, { email = 'ada@y' }))
    assert.is_nil(on('users.by_email', 'get', 'ada@x'))
    assert.same({ [keys.encode('users.by_email', 'ada@y')] = keys.encode(1) }, app:keys(keys.encode 'users.by_email'))
    assert.same({ id = 1, email = 'ada@y', age = 36 }, run(app, 'return db.users:update(tx, 1, { city = json.null })'))
    on('users', 'put', { id = 1, email = 'ada@z', city = 'Turin' })
    assert.same({ [keys.encode('users.by_city', 'Turin', false, 1)] = keys.encode(1) }, app:keys(keys.encode 'users.by_city'))
    assert.is_nil(on('users', 'update', 2, { age = 1 }))
    assert.equal('ada@z', on('users', 'delete', 1).email)
    assert.is_nil(on('users', 'delete', 1))
    assert.equal(0, count(app, 'users') + count(app, 'users.by_email') + count(app, 'users.by_city'))
  end)

  it('has keys of several fields, and integers of 64 bits', function()
    local app, on = open(declare "key = { 'tenant', 'id' }, fields = { tenant = 'string', id = 'integer', data = 'table?' }")
    on('users', 'insert', { tenant = 'a', id = 9007199254740993LL })
    on('users', 'insert', { tenant = 'a', id = 9007199254740992LL })
    on('users', 'insert', { tenant = 'a\0', id = -1 })
    assert.same({ 1, 2 }, on('users', 'update', { 'a', 9007199254740993LL }, { data = { 1, 2 } }).data)
    assert.equal(2, #on('users', 'range', { 'a' }))
    assert.is_string(app:get(keys.encode('users', 'a\0', -1)))
  end)

  it('reads ranges in both directions, page by page', function()
    local _, on = open()
    fill(on, 12)
    on('users', 'insert', { id = 13, email = 'm' })
    assert.same({ 3, 4, 5 }, ids(on('users', 'range', { from = 3, to = 6 })))
    assert.same({}, on('users', 'range', { from = 6, to = 3 }))
    assert.same({ 7, 4 }, ids(on('users.by_city', 'range', { 'c1', from = 4, to = 10, reverse = true })))
    assert.same({ 12, 1 }, ids(on('users.by_city', 'range', { all = true, from = { 'c0', 10 }, to = { 'c1', 4 } })))
    for path, all in pairs { users = { 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13 },
      ['users.by_city'] = { 13, 3, 6, 9, 12, 1, 4, 7, 10, 2, 5, 8, 11 } } do
      for _, reverse in ipairs { false, true } do
        local found, cursor, page = {}, nil
        repeat
          page, cursor = on(path, 'range', { all = true, limit = 5, after = cursor, reverse = reverse })
          for _, row in ipairs(page) do table.insert(found, reverse and 1 or #found + 1, row.id) end
        until not cursor
        assert.same(all, found)
      end
    end
    local _, of_c0 = on('users.by_city', 'range', { 'c0', limit = 1 })
    assert.same({ 2, 5, 8, 11 }, ids(on('users.by_city', 'range', { 'c2', after = of_c0 }))) -- no cursor widens a range
  end)

  it('lets rows expire, and their entries a little later', function()
    local app, on = open()
    for id = 1, 9 do on('users', 'insert', { id = id, email = id .. '@x', city = 'a', age = id }, id < 8 and { ttl_ms = 5000 } or nil) end
    on('users', 'update', 1, { age = 0 })
    on('users', 'update', 7, {}, {})
    app:run(5.5)
    assert.equal(9, count(app, 'users.by_city'))
    assert.same({ 7, 8 }, ids(on('users.by_city', 'range', { 'a', limit = 2 })))
    assert.is_nil(on('users.by_email', 'get', '1@x'))
    on('users', 'insert', { id = 2, email = '1@x', city = 'b' })
    assert.same({ 7, 8, 9 }, ids(on('users.by_city', 'range', { 'a' })))
    assert.same({}, faults(app))
    app:run(1)
    assert.same({ 4, 4 }, { count(app, 'users.by_city'), count(app, 'users.by_email') })
  end)

  it('names table and field in its errors', function()
    local app, on = open()
    fill(on, 2)
    for text, call in pairs {
      ['procedures/on.lua:5: users.email is missing: it must be a string'] = { 'users', 'insert', { id = 3 } },
      ["users.id must be an integer, not '1': use tonumber()"] = { 'users', 'get', '1' },
      ['users.age must be an integer, not 1.5'] = { 'users', 'update', 1, { age = 1.5 } },
      ["users has no field 'mail'"] = { 'users', 'put', { id = 1, mail = 'a' } },
      ['users.id must be unique, and another row has 1'] = { 'users', 'insert', { id = 1, email = 'new' } },
      ["users.email must be unique, and another row has '2@x'"] = { 'users', 'update', 1, { email = '2@x' } },
      ['users.id is in the key'] = { 'users', 'update', 1, { id = 5 } },
      ['the key of users is id'] = { 'users', 'delete', 1, 2 },
      ['too long for the index users.by_email'] = { 'users', 'insert', { id = 3, email = ('x'):rep(5000) } },
      ['the expiry of a row of users'] = { 'users', 'put', { id = 1, email = 'a' }, { ttl = 5 } },
      ['users.by_city:get needs a unique index'] = { 'users.by_city', 'get', 'c1', 1 },
      ["users.by_city:range has no option 'city'"] = { 'users.by_city', 'range', { city = 'c1' } },
      ['users.city must be a string, not 5'] = { 'users.by_city', 'range', { 5 } },
      ['`after` must be a cursor that users:range'] = { 'users', 'range', { all = true, after = '00' } },
      ['the limit of users:range'] = { 'users', 'range', { limit = 0 } },
    } do fails(text, on, unpack(call)) end
    fails('write users:get(tx, ...)', run, app, 'db.users.get(tx, 1)')
    fails('write users:insert(tx, ...)', run, app, 'db.users:insert { id = 5 }')
    fails('read-only', run, app, 'db.users.by_city = nil')
    fails("in the app's file tables.lua", run, app, declare(USERS):gsub('^return', 'local other =') .. ' other.users:get(tx, 1)')
  end)

  it('names all fields of a key in its errors', function()
    local app = sim.app {
      ['tables.lua'] = [[return require('flotilla.tables').define {
        seats = { key = { 'row', 'seat' }, fields = { row = 'string', seat = 'integer' } } }]],
      ['procedures/on.lua'] = "local seats = require('tables').seats return function(tx, name, x) seats[name](seats, tx, x) end",
    }
    app:call('on', 'insert', { row = 'a', seat = 1 })
    fails("seats.row, seats.seat must be unique together, and another row has 'a', 1", app.call, app, 'on', 'insert',
      { row = 'a', seat = 1 })
    fails('give one value for each field, not a table', app.call, app, 'on', 'get', { 'a', 1 })
  end)

  it('writes nothing of a duplicate that a procedure catches', function()
    local app, on = open()
    fill(on, 1)
    local before = app:keys(keys.encode 'users.by_city')
    assert.same({ 'ALREADY_EXISTS', 'email' }, { run(app, [[
      local _, problem = pcall(db.users.insert, db.users, tx, { id = 2, email = '1@x', city = 'new' })
      return problem.code, problem.field]]) })
    assert.same(before, app:keys(keys.encode 'users.by_city'))
  end)

  it('ends a call that would catch a write which is half done', function()
    local app, on = open()
    fill(on, 1)
    for _, write in ipairs { "update, db.users, tx, 1, {}, { ttl_ms = 1 }", "update, db.users, tx, 1, { email = 'new' }",
      'delete, db.users, tx, 1' } do
      fails('too many writes', run, app, "for i = 1, 9999 do tx:delete('k' .. i) end pcall(db.users." .. write .. ')')
    end
    app:run(2)
    assert.equal(1, on('users.by_email', 'get', '1@x').id)
  end)

  it('writes all or nothing where calls are nested too deep', function()
    local app = open(declare(USERS, BY_CITY))
    pcall(run, app, [[
      local left = 20
      db.users:get(tx, 0)
      local function dive()
        pcall(dive)
        left = left - 1
        if left > 0 then pcall(db.users.insert, db.users, tx, { id = left, email = 'e' }) end
      end
      dive()]])
    assert.same({}, faults(app))
    assert.is_true(count(app, 'users') > 0)
  end)

  it('finds a duplicate where the stack is nearly full', function()
    local app, on = open(declare(USERS:gsub('age =', "data = 'table?', age ="), BY_EMAIL))
    local data = {}
    for _ = 1, 25 do data = { data } end
    on('users', 'insert', { id = 0, email = 'e', data = data })
    app:push { ['procedures/dive.lua'] = [[
      local db = require 'tables'
      return function(tx, last)
        local depth = 0
        local function dive()
          depth = depth + 1
          if depth ~= last then dive() else db.users:insert(tx, { id = last, email = 'e' }) end
        end
        local _, problem = pcall(dive)
        return depth, type(problem) == 'table'
      end]] }
    local deepest = app:call('dive', 0)
    for depth = deepest - 60, deepest do pcall(app.call, app, 'dive', depth) end
    assert.same({ deepest - 60, true }, { app:call('dive', deepest - 60) })
    assert.equal(1, count(app, 'users'))
  end)

  it('can change, index and check a row of the largest size', function()
    local app, on = open(declare(USERS, BY_CITY))
    fill(on, 100)
    on('users', 'insert', { id = 101, email = ('x'):rep(959 * 1024) })
    assert.equal(1, on('users', 'update', 101, { age = 1 }).age)
    app:push { ['tables.lua'] = declare(USERS:gsub("'integer%?'", "'integer'"), "by_age = { 'age' }") }
    app:run(1)
    assert.same({ { ['users.by_age'] = 'ready' }, {} }, { stages(app), faults(app) })
  end)

  it('checks rows that each take most of a budget', function()
    local app = open(declare(USERS:gsub('age =', "data = 'table?', age ="), BY_CITY))
    local function store(id, length) -- a list of length * 2^16 numbers
      app:put(keys.encode('users', id), '\131\162id' .. string.char(id) .. '\165email\161e\164data\221\0' ..
        string.char(length) .. '\0\0' .. ('1'):rep(length * 2 ^ 16))
    end
    for id, length in ipairs { 1, 3, 1, 3 } do store(id, length) end
    app:call('.tables', 'rebuild', 'users', 'by_city')
    app:run(1)
    local rows, page = 0, {}
    repeat
      page = app:call('.table_report', 'check', 'users', page.after)
      rows = rows + page.rows
      assert.same({}, page.faults)
    until not page.after
    assert.same({ 4, 4 }, { rows, count(app, 'users.by_city') })
    app:push { ['tables.lua'] = app.files['tables.lua']:gsub("'table%?'", "'table'") }
    store(5, 8)
    fails("could not read ('users', 5)", faults, app)
  end)

  it('stores what it has checked and indexed', function()
    local app, on = open()
    run(app, "db.users:insert(tx, setmetatable({ id = 1 }, { __index = { email = 'default' } }))")
    assert.same({ id = 1, email = 'default' }, on('users.by_email', 'get', 'default'))
    fails('the expiry of a row', run, app, 'db.users:update(tx, 1, {}, setmetatable({}, { __index = { ttl_ms = 1 } }))')
    fails('the expiry of a row', run, app, 'db.users:update(tx, 1, {}, setmetatable({}, { __metatable = false }))')
    for id, method in pairs { [10] = 'insert', [20] = 'put' } do
      run(app, ([[
        local last = %d - 1
        local function default(_, name)
          if name == 'id' then last = last + 1 return last end
        end
        db.users:%s(tx, setmetatable({ email = 'e' .. last }, { __index = default, __metatable = false }))]]):format(id, method))
      assert.same({ id = id, email = 'e' .. id - 1 }, on('users', 'get', id))
    end
  end)

  it('allows a missing value twice in a unique index', function()
    local _, on = open(declare(USERS, "by_city = { 'city', unique = true }"))
    fill(on, 2, function(id) return { id = id, email = 'x' } end)
    assert.same({ 1, 2 }, ids(on('users.by_city', 'range', { all = true })))
  end)

  it('refuses a wrong declaration when the app is loaded', function()
    for text, source in pairs {
      ["users.id has the type 'int'"] = declare "key = { 'id' }, fields = { id = 'int' }",
      ["the key of users must be a list of fields, such as { 'id' }"] = declare "key = 'id', fields = { id = 'integer' }",
      ['users.id is in the key, so it cannot be missing'] = declare "key = { 'id' }, fields = { id = 'integer?' }",
      ["the index users.x names 'town'"] = declare(USERS, "x = { 'town' }"),
      ['not uniq = true'] = declare(USERS, "x = { 'city', uniq = true }"),
      ['name the index by_range'] = declare(USERS, "range = { 'city' }"),
      ['users has only key, fields and a table of indexes'] = declare(USERS .. ', index = {}'),
      ["'a.b' cannot be the name of a table"] = "return require('flotilla.tables').define { ['a.b'] = {} }",
    } do
      fails(text, open, source)
      fails('tables.lua:1:', open, source)
    end
  end)

  it('survives any values and arguments', function()
    local app, on = open()
    local odd = { 0, -1, 1, 2, 0.5, 1 / 0, 0 / 0, 2 ^ 60, '', '\0', 'a', 'zz', ('y'):rep(4090), true, false, {}, { 1 }, { 'a', 2 } }
    local names = { 'id', 'email', 'city', 'age', 'from', 'to', 'after', 'limit', 'ttl_ms', 1, 2 }
    local function any(list) return list[math.random(#list)] end
    local function value()
      local t = { id = math.random(3), email = any { 'a', 'zz' } }
      if math.random(2) == 1 then t = {} end
      t[any(names)] = any(odd)
      return math.random(3) == 1 and any(odd) or t
    end
    math.randomseed(1)
    for _ = 1, 2000 do
      local path = any { 'users', 'users', 'users', 'users.by_email', 'users.by_city' }
      local method = any(path == 'users' and { 'get', 'insert', 'put', 'update', 'delete', 'range' } or { 'get', 'range' })
      local ok, why = pcall(on, path, method, unpack({ value(), value(), value() }, 1, math.random(3)))
      assert.is_true(ok or why:find 'users' ~= nil or why:find 'key' ~= nil or why:find 'ten years' ~= nil, why)
      assert.is_nil(not ok and why:match 'flotilla/%S+%.lua' or nil, why)
    end
    assert.same({}, faults(app))
  end)

  it('has room for the largest declaration', function()
    local app = sim.app { ['procedures/on.lua'] = ON, ['tables.lua'] = [[
      local all = {}
      for t = 1, 100 do
        all['t' .. t] = { key = { 'f1' }, fields = {}, indexes = { by = { 'f2' } } }
        for f = 1, 10 do all['t' .. t].fields['f' .. f] = f == 1 and 'integer' or 'string?' end
      end
      return require('flotilla.tables').define(all)]] }
    for t = 1, 100 do app:call('on', 't' .. t, 'insert', { f1 = 1 }) end
    app:push { ['tables.lua'] = app.files['tables.lua']:gsub("by = { 'f2' }", "other = { 'f3' }") }
    assert.same({ 'removing', 'building' }, { stages(app)['t100.by'], stages(app)['t100.other'] })
    app:run(1)
    assert.equal(1, #app:call('on', 't100.other', 'range', { all = true }).result)
  end)
end)

describe('a change of tables', function()
  it('builds an index that nobody reads before it is whole', function()
    local app, on = open(declare(USERS))
    fill(on, 300)
    on('users', 'update', 300, {}, { ttl_ms = 60000 })
    app:push { ['tables.lua'] = declare(USERS, BY_CITY) }
    app:run(0.003)
    local row = app:call('.table_report', 'status').indexes[1]
    assert.is_true(row.stage == 'building' and row.keys_done > 0 and row.keys_done < 300)
    assert.is_false(on('users.by_city', 'is_ready'))
    fails('the index users.by_city is not ready', on, 'users.by_city', 'range', { all = true })
    on('users', 'update', 1, { city = 'new' })
    on('users', 'update', 299, { city = 'new' })
    on('users', 'delete', 2)
    app:run(1)
    assert.same({ 1, 299 }, ids(on('users.by_city', 'range', { 'new' })))
    assert.same({}, faults(app))
    app:run(62)
    assert.equal(298, count(app, 'users.by_city'))
  end)

  for how, change in pairs {
    removes = function(app) app:push { ['tables.lua'] = app.files['tables.lua']:gsub('by_email = %b{}', '') } end,
    sweeps = function(app) app:call('.tables', 'rebuild', 'users', 'by_email') end,
  } do
    it(('keeps values beside the entries of their tenant while it %s an index'):format(how), function()
      local app, on = open(declare("key = { 'city', 'id' }, fields = { city = 'string', id = 'integer', email = 'string' }",
        "by_email = { 'city', 'email' }"))
      fill(on, 900, function(id) return { city = 'c' .. id % 2, id = id, email = 'secret' .. id } end)
      for _, city in ipairs { 'c0', 'c1' } do app:put(keys.encode('users.by_email', city, 'secret', city, 0), keys.encode(city, 0)) end
      change(app)
      local bookmarks = 0
      for _ = 1, 30 do
        app:run(0.001)
        for key, value in pairs(app:keys '') do
          local head = keys.head(key, 1)
          if value:find 'secret' and head ~= keys.encode 'users' then
            assert.equal(keys.encode('users.by_email') .. keys.head(value, 1) .. '\0', key)
            bookmarks = bookmarks + 1
          end
        end
        assert.equal(how == 'sweeps' and 450 or nil, how == 'sweeps' and on('users.by_email', 'count', { 'c1' }) or nil)
      end
      app:run(1)
      assert.is_true(bookmarks > 2 and bookmarks < 15, bookmarks)
      assert.equal(how == 'sweeps' and 900 or 0, count(app, 'users.by_email'))
    end)
  end

  it('stops a unique index over duplicates, and names them', function()
    local app, on = open(declare(USERS))
    fill(on, 20, function(id) return { id = id, email = 'e' .. id % 10 } end)
    app:push { ['tables.lua'] = declare(USERS, BY_EMAIL) }
    fails('the index users.by_email has stopped', app.run, app, 1)
    local row = app:call('.table_report', 'status').indexes[1]
    assert.same({ 'stopped', "the rows ('users', 1) and ('users', 11) have the same email" }, { row.stage, row.problems[1] })
    fails('is not ready', on, 'users.by_email', 'get', 'e1')
    assert.equal(10, #faults(app))
    on('users', 'update', 11, { age = 5 })
    for id = 11, 20 do on('users', 'delete', id) end
    assert.same({}, faults(app))
    app:call('.tables', 'rebuild', 'users', 'by_email')
    app:run(1)
    assert.equal(1, on('users.by_email', 'get', 'e1').id)
  end)

  for how, mend in pairs {
    ['it is dropped'] = function(app) app:push { ['tables.lua'] = declare(USERS) } end,
    ['it is no longer unique'] = function(app) app:push { ['tables.lua'] = declare(USERS, "by_email = { 'email' }") } end,
    ['it is rebuilt without rows'] = function(app, on)
      for id = 1, 2 do on('users', 'delete', id) end
      app:call('.tables', 'rebuild', 'users', 'by_email')
    end,
  } do
    it('has a failing timer for a stopped index until ' .. how, function()
      local app, on = open(declare(USERS))
      fill(on, 2, function(id) return { id = id, email = 'e' } end)
      app:push { ['tables.lua'] = declare(USERS, BY_EMAIL) }
      fails('has stopped', app.run, app, 1)
      app:call('.tables', 'rebuild', 'users', 'by_email')
      fails('has stopped', app.run, app, 1)
      mend(app, on)
      app:run(0.1)
      assert.same({}, app:timers())
    end)
  end

  it('replaces an index with other fields, and removes one that is dropped', function()
    local app, on = open()
    fill(on, 30)
    app:push { ['tables.lua'] = declare(USERS, "by_city = { 'age' }") }
    fails('is not ready', on, 'users.by_city', 'range', { all = true })
    app:run(1)
    assert.same({ ['users.by_city'] = 'ready' }, stages(app))
    assert.same({ 0, 30 }, { count(app, 'users.by_email'), count(app, 'users.by_city') })
    app:push { ['tables.lua'] = false, ['procedures/on.lua'] = 'return function() end' }
    app:run(1)
    assert.same({ 30, 0, {} }, { count(app, 'users'), count(app, 'users.by_city'), stages(app) })
  end)

  it('is refused if it would misread a stored row', function()
    local app, on = open(declare(USERS))
    local function push(from, to) app:push { ['tables.lua'] = declare((USERS:gsub(from, to))) } end
    fill(on, 600, function(id) return { id = id, email = 'e', city = id < 600 and 'c' or nil, age = 1 } end)
    fails("the stored row ('users', 1): users.email must be an integer, not 'e'", push, "email = 'string'", "email = 'integer'")
    fails("the stored row ('users', 600): users.city is missing", push, "'string%?'", "'string'")
    fails('users.zip is missing', push, 'age =', "zip = 'string', age =")
    fails('its key is not its email', push, "{ 'id' }", "{ 'email' }")
    push("'integer%?'", "'number', zip = 'string?'")
    push(", age = 'integer%?'", '')
    fails('users.age must be a string', push, "'integer%?'", "'string?'")
    on('users', 'update', 600, { city = 'c' })
    push("'string%?'", "'string'")
  end)

  it('finds a row that the revision before has written during the push', function()
    local app, on = open(declare(USERS))
    local strict = '{"key":["id"],"fields":{"id":"integer","city":"string"}}'
    local before = strict:gsub('string', 'string?')
    on('users', 'insert', { id = 1, email = 'e' })
    local row = app:get(keys.encode('users', 1))
    on('users', 'delete', 1)
    app:push { ['tables.lua'] = declare((USERS:gsub("'string%?'", "'string'"))) }
    app:put(keys.encode('users', 1), row)
    assert.same({}, app:call('.table_report', 'misread', 'users', strict))
    assert.same({}, app:call('.table_report', 'misread', 'users', strict, false, strict))
    assert.matches("('users', 1), which the revision before has written: users.city is missing",
      app:call('.table_report', 'misread', 'users', strict, false, before).problem, 1, true)
  end)

  it('keeps the job that removes an index, if a write that would bring it back is caught', function()
    local app, on = open(declare(USERS, BY_CITY))
    local state_key, job_key = keys.encode('.tables', 'users'), keys.encode('.jobs', 'index users.by_city')
    fill(on, 1)
    app:push { ['tables.lua'] = declare(USERS) }
    local removing, job = app:get(state_key), assert(app:get(job_key))
    app:push { ['tables.lua'] = declare(USERS, BY_CITY), ['procedures/cramped.lua'] = [[
      return function(tx, room)
        for i = room + 1, 10000 do tx:delete('k' .. i) end
        local users = require('tables').users
        pcall(users.delete, users, tx, 1)
      end]] }
    app:put(state_key, removing) -- as before the revision has settled
    app:put(job_key, job)
    for room = 1, 2 do
      pcall(app.call, app, 'cramped', room)
      assert.equal(app:get(state_key) == removing, app:get(job_key) ~= nil)
    end
  end)

  it('hides the fields of another revision, and keeps them', function()
    local app, on = open(declare(USERS))
    fill(on, 1)
    app:push { ['tables.lua'] = declare((USERS:gsub(", age = 'integer%?'", ''))) }
    assert.same({ id = 1, email = '1@x', city = 'c1' }, on('users', 'get', 1))
    on('users', 'put', on('users', 'update', 1, { city = 'b' }))
    app:push { ['tables.lua'] = declare(USERS) }
    assert.same({ id = 1, email = '1@x', city = 'b', age = 1 }, on('users', 'get', 1))
  end)

  it('leaves a state to a later revision, but not to one of another cluster', function()
    local app, on = open(declare(USERS))
    local key, ours = keys.encode('.tables', 'users'), '0000000000000000%-0000000000000001'
    local stored = app:get(key)
    fill(on, 3)
    app:put(key, (stored:gsub(ours, '0000000000000000-00000000000000ff')))
    app:push { ['tables.lua'] = declare(USERS, BY_CITY) }
    on('users', 'update', 1, { city = 'b' })
    assert.same({ nil, 'a later revision is in force' }, { app:call('.tables', 'settle', 2) })
    assert.equal(0, count(app, 'users.by_city'))
    app:put(key, (stored:gsub(ours, '00000000000000aa-00000000000000ff')))
    assert.same({ nil, 'revision 2 runs here, not 3' }, { app:call('.tables', 'settle', 3) })
    assert.is_true(app:call('.tables', 'settle', 2))
    app:run(1)
    assert.equal(3, #on('users.by_city', 'range', { all = true }))
  end)

  it("refuses a procedure's plain writes, unless the table has no index or allows them", function()
    local KEYS = "local keys = require 'flotilla.keys' local row = keys.encode('users', 1) "
    local app, on = open()
    fill(on, 3)
    for _, write in ipairs {
      "tx:put(row, '')", "return tx:put(row, '')", 'pcall(tx.delete, tx, row)', 'tx:add(row, 1)', 'tx:touch(row, 5)',
      'tx:expire(row)', "tx:delete_range { prefix = '' }", "tx:delete(keys.encode('users.by_email', '1@x'))",
      "tx:put(keys.encode('.tables', 'users'), '')",
    } do fails('a key belongs to the table "users"', run, app, KEYS .. write) end
    run(app, KEYS .. "tx:put(keys.encode('users2', 1), '') tx:schedule(row, 5, 'p') tx:cancel(row)")
    assert.same({}, faults(app))
    for _, text in ipairs { declare(USERS), declare(USERS .. ', plain_writes = true', BY_EMAIL) } do
      assert.is_true(run(open(text), KEYS .. 'tx:delete(row)'))
    end
  end)

  it('finds and repairs what plain writes have done', function()
    local app, on = open()
    fill(on, 3)
    app:delete(keys.encode('users.by_email', '1@x'))
    app:delete(keys.encode('users', 2))
    app:put(keys.encode('users', 4), '\129\192\1') -- a map with the key nil
    fails("the value of ('users', 4) is no row", on, 'users', 'get', 4)
    app:put(keys.encode('users', 4), '\193')
    assert.same({
      "users.by_email: the row ('users', 1) has no entry", "users: the value of ('users', 4) is no row",
      "users.by_city: the entry ('users.by_city', 'c2', 2, 2) has no row",
      "users.by_email: the entry ('users.by_email', '2@x') has no row",
    }, faults(app))
    fails("the value of ('users', 4) is no row", on, 'users', 'get', 4)
    for _, name in ipairs { 'by_email', 'by_city' } do app:call('.tables', 'rebuild', 'users', name) end
    app:run(1)
    on('users', 'delete', 4)
    assert.same({ {}, { ['users.by_email'] = 'ready', ['users.by_city'] = 'ready' } }, { faults(app), stages(app) })
  end)
end)
