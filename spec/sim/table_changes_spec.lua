-- What tables promise while they change: replaced indexes, the end of a build, emptying, and the copy of the states.
local keys = require 'flotilla.keys'
local sim = require 'flotilla.sim'

local PROCEDURES = {
  ['procedures/on.lua'] = [[
    return function(tx, index, method, ...)
      local object = require('tables').t
      if index then object = object[index] end
      local ok, result, cursor = pcall(object[method], object, tx, ...)
      if not ok and result.code ~= 'ALREADY_EXISTS' then error(result, 0) end
      return { result = result, cursor = cursor, is_duplicate = not ok }
    end]],
  ['procedures/fill.lua'] = [[
    return function(tx, first, last)
      for id = first, last do require('tables').t:insert(tx, { id = id, a = id, b = id }) end
    end]],
  ['procedures/find.lua'] = [[
    local t = require('tables').t
    return { read_only = true, run = function(tx, a) return t.x:is_ready(tx) and t.x:get(tx, a).id end }]],
  ['procedures/note.lua'] = "return function(tx, name) tx:put('emptied', name) end",
}

local function files(indexes)
  local all = { ['tables.lua'] = ([[return require('flotilla.tables').define { t = { key = { 'id' }, plain_writes = true,
    fields = { id = 'integer', a = 'integer', b = 'integer?' }, indexes = { %s } } }]]):format(indexes) }
  for name, text in pairs(PROCEDURES) do all[name] = text end
  return all
end

local function put(app, id, a, b) return not app:call('on', false, 'put', { id = id, a = a, b = b }).is_duplicate end
local function status(app) return app:call('.table_report', 'status').indexes end

local function count(app, name)
  local found = 0
  for _ in pairs(app:keys(keys.encode(name))) do found = found + 1 end
  return found
end

local UNIQUE = "x = { 'a', unique = true }"

describe('an index that is replaced', function()
  local ROWS = 60

  -- Name, fields, and ! for unique. In some pairs the entries of different rows have the same key.
  for _, chain in ipairs { 'x:a! y:a!', 'x:a! x:ab!', 'x:a! x:ba!', 'x:ab! x:ba!', 'x:ab! x:a!', 'x:a x:ab', 'x:a x:ab!', 'x:a! x:a',
    'x:ab y:ab', 'x:a! x:ab! x:a!', 'x:a! y:a! x:ab!' } do
    it('guards and serves at each step of the build: ' .. chain, function()
      math.randomseed(1)
      local random, model, indexes = math.random, {}, {}
      for name, letters, mark in chain:gmatch '(%a):(%a+)(!?)' do
        local text = ('%s = { %s unique = %s }'):format(name, letters:gsub('.', "'%0', "), mark == '!')
        table.insert(indexes, { name = name, letters = letters, unique = mark == '!', text = text })
      end
      local app, first, index = sim.app(files(indexes[1].text)), indexes[1], indexes[#indexes]
      local function values_of(row)
        local values = {}
        for field in index.letters:gmatch '.' do values[#values + 1] = row[field] end
        return unpack(values)
      end
      local function write(id, a, b)
        local row = { id = id, a = a, b = b }
        for _, other in pairs(index.unique and model or {}) do
          if other.id ~= id and keys.encode(values_of(other)) == keys.encode(values_of(row)) then return end
        end
        assert.is_true(put(app, id, a, b))
        model[id] = row
      end
      local function check_pages(range)
        local wanted, found = {}, {}
        local function place(row) return keys.encode(values_of(row)) .. keys.encode(row.id) end
        for _, row in pairs(model) do wanted[#wanted + 1] = values_of(row) >= range.from and values_of(row) < range.to and row or nil end
        table.sort(wanted, function(p, q) return p ~= q and place(p) < place(q) ~= range.reverse end)
        repeat
          local page = app:call('on', index.name, 'range', range)
          for _, row in ipairs(page.result) do found[#found + 1] = row end
          range.after = page.cursor
        until not range.after
        assert.same(wanted, found)
      end

      for id = 1, ROWS do write(id, first.unique and id or id % 7, ROWS + 1 - id + (first.unique and 0 or 2)) end
      for i = 2, #indexes do
        app:push(files(indexes[i].text))
        if indexes[i + 1] then app:run(0.001) end
      end
      assert.matches('^t.x', status(app)[1].replaces)
      repeat
        for _ = 1, 4 do write(random(ROWS), random(ROWS), random(ROWS)) end
        local gone = random(ROWS)
        app:call('on', false, 'delete', gone)
        model[gone] = nil
        for id, row in pairs(index.unique and model or {}) do
          assert(app:call('on', index.name, 'get', values_of(row)).result.id == id)
          assert(not (first.unique and put(app, 0, row.a, row.b)), 'a duplicate got in')
        end
        for _, reverse in ipairs(index.letters:find '^a' and { false, true } or {}) do
          check_pages { from = random(0, 3), to = random(5, ROWS), limit = random(2, 9), reverse = reverse, all = true }
        end
        app:run(0.001)
      until not next(app:timers())
      assert.same({ 1, 'ready', {} }, { #status(app), status(app)[1].stage, app:call('.table_report', 'check', 't').faults })
      assert.equal(count(app, 't'), count(app, 't.x') + count(app, 't.y'))
    end)
  end

  -- With the same name, each row wants the key that the old index has for the next one.
  for _, name in ipairs { 'x', 'y' } do
    it('guards at each step of the build if its field is exchanged: ' .. name, function()
      local app = sim.app(files(UNIQUE))
      for id = 1, ROWS do assert(put(app, id, id, id + 1)) end
      app:push(files(name .. " = { 'b', unique = true }"))
      assert.is_true(put(app, -1, ROWS, -1)) -- only the old index forbids it
      repeat
        for id = 1, ROWS do assert(not put(app, 0, id, id + 1) and not put(app, -1, id, id + 1), 'a duplicate got in') end
        app:run(0.001)
      until not next(app:timers())
      assert.same({ 1, 'ready', {} }, { #status(app), status(app)[1].stage, app:call('.table_report', 'check', 't').faults })
      assert.equal(ROWS + 1, count(app, 't.x') + count(app, 't.y'))
    end)
  end

  it('stays while its successor has stopped', function()
    local app = sim.app(files "x = { 'a', 'b', unique = true }")
    assert(put(app, 1, 1, 1) and put(app, 2, 1, 2) and put(app, 3, 3, 3))
    app:push(files(UNIQUE))
    assert.error_matches(function() app:run(1) end, 'has stopped')
    app:call('on', false, 'delete', 1)
    assert.same({ false, 3 }, { put(app, 4, 1, 2), app:call('on', 'x', 'get', 3).result.id })
    app:call('.tables', 'rebuild', 't', 'x')
    app:run(1)
    assert.same({ 'ready', 2 }, { status(app)[1].stage, count(app, 't.x') })
  end)

  it('refuses a change of a field that only the old index has, if both forbid the result', function()
    local app = sim.app(files "x = { 'a', 'b', unique = true }")
    assert(put(app, 1, 1, 1) and put(app, 2, 1, 2))
    app:push(files(UNIQUE))
    assert.same({ false, true, true }, { put(app, 2, 1, 1), put(app, 2, 1, 2), put(app, 2, 1, 3) })
  end)

  for _, first in ipairs { UNIQUE, "x = { 'a' }" } do
    it('gives all pages of rows that are duplicates in its successor: ' .. first, function()
      local app = sim.app(files(first))
      assert(put(app, 3, 1) and put(app, 5, 2))
      app:push(files "x = { 'a' }")
      assert(put(app, 1, 1) and put(app, 2, 1) and put(app, 4, 1))
      app:push(files(UNIQUE))
      for wanted, range in pairs { ['12345'] = { from = 1 }, ['54321'] = { from = 1, reverse = true } } do
        for limit = 1, 4 do
          local ids = ''
          range.limit = limit
          repeat
            local page = app:call('on', 'x', 'range', range)
            for _, row in ipairs(page.result) do ids = ids .. row.id end
            range.after = page.cursor
          until not range.after
          assert.equal(wanted, ids)
        end
      end
    end)
  end

  it('is chosen by what a read gives, if its successor replaces two', function()
    local app = sim.app(files "x = { 'a' }, y = { 'b' }")
    app:call('fill', 1, ROWS)
    app:push(files "ab = { 'a', 'b' }, ba = { 'b', 'a' }")
    for _, name in ipairs { 'ab', 'ba' } do
      assert.equal(1, app:call('on', name, 'count', { 7 }).result)
      assert.is_true(app:trace('on', name, 'count', { 7 }).budget.rows.used < ROWS)
    end
  end)

  it('fits into the budget with 99 others of its table', function()
    local function hundred(name, first_field)
      return { ['procedures/on.lua'] = PROCEDURES['procedures/on.lua'], ['tables.lua'] = ([[
        local t = { key = { 'id' }, fields = { id = 'integer' }, indexes = {} }
        for i = 1, 200 do t.fields['f' .. i] = 'integer' end
        for i = 0, 99 do t.indexes['%s' .. i] = { 'f' .. %d + i, unique = true } end
        return require('flotilla.tables').define { t = t }]]):format(name, first_field) }
    end
    local app = sim.app(hundred('x', 1))
    local function insert(id, value)
      local row = { id = id }
      for i = 1, 200 do row['f' .. i] = value end
      return not app:call('on', false, 'insert', row).is_duplicate
    end
    insert(1, 1)
    app:push(hundred('y', 1))
    assert.same({ false, true }, { insert(2, 1), insert(2, 2) })
    app:run(1)
    assert.same({ 0, 2 }, { count(app, 't.x99'), count(app, 't.y99') })
    app:push(hundred('z', 101)) -- each of these succeeds all
    assert.is_false(insert(3, 2))
    app:run(1)
    assert.same({ 0, 2 }, { count(app, 't.y99'), count(app, 't.z99') })
  end)

  it('lets a renamed one count as ready', function()
    local app = sim.app(files(UNIQUE))
    app:call('fill', 1, 3)
    app:push(files "y = { 'a', unique = true }")
    assert.is_true(app:call('on', 'y', 'is_ready').result)
  end)
end)

describe('the build of an index', function()
  it('begins again at the next push if a dump has brought its job, which then has no timer', function()
    local app = sim.app(files "y = { 'b' }")
    app:call('fill', 1, 100)
    app:push(files(UNIQUE))
    local loaded = sim.app(files '')
    loaded:push(files(UNIQUE))
    for key, value in pairs(app:keys '') do loaded:put(key, value) end
    assert.matches('no timer', status(loaded)[1].problems[1])
    loaded:push { ['lib/change.lua'] = 'return 1' }
    loaded:run(1)
    assert.same({ 100, 0 }, { loaded:call('find', 100), count(loaded, 't.y') })
  end)

  for where, last_id in pairs { ['behind all rows'] = 0, ['before the last row'] = 1e6 } do
    it('has a total, and ends although writers append ' .. where, function()
      local app, rows, totals = sim.app(files ''), 200, {}
      app:call('fill', 1, rows)
      app:call('fill', last_id, last_id)
      app:push(files(UNIQUE))
      repeat
        app:run(0.001)
        app:call('fill', rows + 1, rows + 300) -- more than a step does
        rows, totals[#totals + 1] = rows + 300, status(app)[1].keys_total
      until status(app)[1].stage == 'ready' or rows > 5000
      assert.same({ 'ready', 201, rows + 1 }, { status(app)[1].stage, totals[1], count(app, 't.x') })
      if last_id == 0 then assert.equal(201, totals[#totals]) end
    end)
  end
end)

describe('emptying a table', function()
  it('deletes its rows and entries, also in the middle of a build', function()
    local app = sim.app(files(UNIQUE))
    app:call('fill', 1, 100)
    app:push(files "x = { 'a', 'b', unique = true }, y = { 'b' }")
    app:run(0.001)
    assert.error_matches(function() app:call('on', false, 'truncate', '.tables') end, 'no procedures/.tables.lua')
    assert.equal('truncate t', app:call('on', false, 'truncate', 'note').result)
    app:run(1)
    assert.same({ 0, 0, 0, 't' }, { count(app, 't'), count(app, 't.x'), count(app, 't.y'), app:get 'emptied' })
    assert.same({ true, false }, { put(app, 2, 1, 1), put(app, 3, 1, 1) })
  end)

  it('keeps the procedure for its end when it is started again', function()
    local app = sim.app(files(UNIQUE))
    app:call('fill', 1, 100)
    app:call('on', false, 'truncate', 'note')
    app:call('on', false, 'truncate', 'note')
    assert.error_matches(function() app:call('on', false, 'truncate', 'find') end, 'will call note')
    app:call('.tables', 'truncate', 't')
    app:run(1)
    assert.equal('t', app:get 'emptied')
  end)

  it('drops one that the app no longer has, but no other keys', function()
    local app = sim.app(files(UNIQUE))
    app:call('fill', 1, 100)
    app:put(keys.encode('plain', 1), 'v')
    app:push { ['tables.lua'] = "return require('flotilla.tables').define {}", ['procedures/find.lua'] = false }
    assert.is_nil((app:call('.tables', 'truncate', 'plain')))
    app:call('.tables', 'truncate', 't')
    app:run(1)
    assert.same({ 0, 0, 1 }, { count(app, 't'), count(app, 't.x'), count(app, 'plain') })
  end)
end)

describe('the copy of the states', function()
  local STATE, c = keys.encode('.tables', 't'), nil
  after_each(function() c:close() end)

  local function restart_without_region_1(all)
    local stores = {}
    for i = 1, 6 do stores[i] = { labels = { area = i <= 3 and 'us' or 'eu' } } end
    c = sim.cluster { stores = stores, rules = { areas = [[
      local t = { namespace = 'app', table = 't' }
      return { { name = 'eu', scope = t, may_hold = function(store) return store.labels.area == 'eu' end },
        { name = 'us', except = t, may_hold = function(store) return store.labels.area == 'us' end } }]] } }
    local app = c:app(all)
    c:settle()
    c:split(keys.encode('t.x', 2), 'app')
    for store = 1, 6 do c:kill(store) end
    for store = 4, 6 do c:start(store) end
    c:run(15)
    return app
  end

  it('serves a table without the region of its state, also after restarts', function()
    local app = restart_without_region_1(files(UNIQUE))
    app:call('fill', 1, 3)
    assert.same({ false, 1, 3 }, { put(app, 4, 3), app:call('find', 1), app:call('find', 3) })
  end)

  it('refuses a plain write on a store that has not fetched the app yet', function()
    local all = files(UNIQUE)
    all['tables.lua'] = all['tables.lua']:gsub(' plain_writes = true,', '')
    local app, row = restart_without_region_1(all), keys.encode('t', 1)
    assert.is_false(c.core:op('get', row, nil, app.id))
    assert.equal('FAILED_PRECONDITION', select(3, c.core:op('put', row, '', app.id)))
  end)

  local function with_snapshot(indexes)
    local all = files(indexes)
    all['procedures/report.lua'] = all['procedures/find.lua']:gsub('read_only', 'snapshot')
    return all
  end

  it('serves a snapshot in place of the state', function()
    c = sim.cluster { stores = 1 }
    local app = c:app(with_snapshot '')
    app:call('fill', 1, 3)
    local older = app:get(STATE)
    app:push(files(UNIQUE))
    c:run(5)
    app:put(STATE, older)
    assert.equal(2, app:call('report', 2))
    assert.equal(2, app:trace('report', 2).budget.rows.used) -- the entry and the row
  end)

  local function replace_during_run(lease_reads)
    c = sim.cluster { stores = { { zone = 'a' }, { zone = 'b' }, { zone = 'c' } }, lease_reads = lease_reads }
    local all = files(UNIQUE)
    all['procedures/report.lua'] = [[return { snapshot = true, run = function(tx)
      local index, key = require('tables').t.x, 'link/1'
      while key do key = tx:get(key) end
      return index and index:get(tx, 2).id or 'no index'
    end }]]
    all['procedures/chain.lua'] = "return function(tx) for i = 1, 900 do tx:put('link/' .. i, 'link/' .. i + 1) end end"
    local app = c:app(all)
    app:call('fill', 1, 3)
    app:call 'chain'
    c:split('link/5', 'app')
    c:settle()
    assert.equal(2, #c:leaders('link/', nil, 'app')) -- so half of the chain is remote, wherever the call runs
    assert.equal(2, app:call 'report')
    c:distances 'a b 200ms\na c 200ms\nb c 200ms' -- holds the run: that half now takes longer than the time limit of a push
    local report = app:callers(1, function() return app:trace 'report' end)
    app:run(2)
    app:push(files '')
    assert.is_false(report.ended)
    c:distances 'a b 0ms\na c 0ms\nb c 0ms'
    local trace = report:wait()[1]
    assert.same({ 'no index' }, trace.results)
    return trace.attempt_count
  end

  it('does not count for a snapshot whose revision is replaced during its run', function()
    assert.equal(3, replace_during_run(true)) -- one finds out that it needs a snapshot, and each revision has one
    c:close()
    assert.equal(2, replace_during_run(false)) -- the regions refuse the old revision, and the caller begins again
  end)

  it('lets truncating remove the entries that a dump has brought back to a dropped table', function()
    c = sim.cluster { stores = 1 }
    local app = c:app(files(UNIQUE))
    app:call('fill', 1, 3)
    c:run(3)
    local dump = app:keys ''
    app:push { ['tables.lua'] = "return require('flotilla.tables').define {}", ['procedures/find.lua'] = false }
    c:run(5)
    for key, value in pairs(dump) do app:put(key, value) end
    app:call('.tables', 'truncate', 't')
    c:run(3)
    assert.same({ 0, 0 }, { count(app, 't'), count(app, 't.x') })
  end)

  it('keeps an index in force when a plain write replaces the state', function()
    c = sim.cluster { stores = 1 }
    local app = c:app(files '')
    app:call('fill', 1, 3)
    c:run(3)
    local older = app:get(STATE)
    app:push(files(UNIQUE))
    local other = c:app(files "x = { 'b' }", 'other')
    c:run(5)
    for i, state in ipairs { older, other:get(STATE), 'no state' } do
      app:put(STATE, state)
      app:delete(keys.encode('t.x', 2))
      assert.same({ false, 1, 'ready' }, { put(app, 4, 1), app:call('find', 1), status(app)[1].stage })
      if i == 1 then app:call('.tables', 'rebuild', 't', 'x') else app:push { ['lib/change.lua'] = 'return ' .. i } end
      assert.same({ false, 1 }, { put(app, 4, 1), app:call('find', 1) })
      c:run(3)
      assert.equal(2, app:call('find', 2))
    end
  end)
end)
