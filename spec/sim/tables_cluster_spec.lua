-- Tables on simulated clusters: every index agrees with its rows, whatever happens to revisions, stores and regions.
--
--   SEED=100 TABLE_SEEDS=50 busted --run=sim spec/sim/tables_cluster_spec.lua
local keys = require 'flotilla.keys'
local msgpack = require 'flotilla.sim_msgpack'
local sim = require 'flotilla.sim'

local INDEXES = {
  by_email = "by_email = { 'email', unique = true }", by_city = "by_city = { 'city' }",
  by_city_and_age = "by_city = { 'city', 'age' }", by_age = "by_age = { 'age' }",
}

local PROCEDURES = {
  ['procedures/write.lua'] = [[
    return function(tx, method, ...)
      local has_tables, db = pcall(require, 'tables')
      if not has_tables then return 'no tables' end
      local ok, problem = pcall(db.users[method], db.users, tx, ...)
      return ok and 'done' or problem.code == 'ALREADY_EXISTS' and problem.field or error(problem)
    end]],
  -- The same, when the call may write only `room` more bytes. It catches the error of that limit too.
  ['procedures/cramped.lua'] = [[
    return function(tx, room, ...)
      local left, filler = 2 * 2 ^ 20 - 65 - room, ('x'):rep(2 ^ 10):rep(2 ^ 6) -- procedures.write_bytes, less the first write of a key
      while left > 0 do
        assert(pcall(tx.put, tx, 'x', filler:sub(1, left)), 'the limit has changed')
        left = left - #filler
      end
      tx:delete 'x'
      local ok, outcome = pcall(require 'procedures.write', tx, ...)
      return ok and outcome or outcome.code == 'TOO_LARGE' and 'no room' or error(outcome)
    end]],
  ['procedures/slow.lua'] = [[
    return function(tx, row)
      require('tables').users:insert(tx, row)
      for i = 1, 5000 do tx:get('\255' .. i) end
    end]],
  ['procedures/keep.lua'] = [[
    return function(tx, id)
      local users = require('tables').users
      users:get(tx, id)
      for i = 1, 5000 do tx:get('\255' .. i) end
      return users:update(tx, id, {}, {})
    end]],
  ['procedures/old.lua'] = [[
    return function(tx, row)
      require('tables').users:insert(tx, row)
      return require('tables').users.by_city == nil
    end]],
  -- All keys at one moment, and what the indexes return.
  ['procedures/look.lua'] = [[
    return { read_only = true, run = function(tx)
      local has_tables, db = pcall(require, 'tables')
      local items, read = tx:scan(), {}
      for _, item in ipairs(items) do item.expires = tx:expiry(item.key) end
      for _, name in ipairs(has_tables and { 'by_email', 'by_city', 'by_age' } or {}) do
        if db.users[name] and db.users[name]:is_ready(tx) then read[name] = db.users[name]:range(tx, { all = true }) end
      end
      return items, read
    end }]],
}

-- Returns the files of a revision with these indexes; nil: without tables.
local function revision(names)
  local files, lines = {}, {}
  for name, text in pairs(PROCEDURES) do files[name] = text end
  for i, name in ipairs(names or {}) do lines[i] = INDEXES[name] end
  files['tables.lua'] = names and ([[return require('flotilla.tables').define { users = { key = { 'id' },
    fields = { id = 'integer', email = 'string', city = 'string?', age = 'integer' }, indexes = { %s } } }]])
    :format(table.concat(lines, ', '))
  return files
end

-- Pushes like a command that is killed at once: nothing waits, and nothing is called.
local function push_and_leave(c, names)
  local list = {}
  for name, text in pairs(revision(names)) do list[#list + 1] = { name = name, text = text } end
  table.sort(list, function(a, b) return a.name < b.name end)
  return pcall(c.ask, c, 'app.push', { namespace = 'app', files = list })
end

-- Checks the indexes that are ready against the rows, and returns the rows by id and the stages by index.
local function audit(app)
  local items, read = app:call 'look'
  local rows, found, indexes, stages = {}, {}, {}, {}
  for _, item in ipairs(items) do
    local first = keys.decode(keys.head(item.key, 1)) -- the spare key of an entry has other bytes after its parts
    if first == 'users' then
      rows[select(2, keys.decode(item.key))] = msgpack.unpack('\145' .. item.value)
    elseif first == '.tables' then
      indexes = msgpack.unpack('\145' .. item.value).indexes
    elseif first ~= '.jobs' then
      found[first] = found[first] or {}
      found[first][item.key] = item
    end
  end
  for name, index in pairs(indexes) do
    local entries, wanted, order = found['users.' .. name] or {}, {}, {}
    stages[name], found['users.' .. name] = index.stage, nil
    for id, row in pairs(index.stage == 'ready' and rows or {}) do
      local key = keys.encode('users.' .. name)
      for _, field in ipairs(index.fields) do key = key .. keys.encode(row[field] or false) end
      key = index.unique and key or key .. keys.encode(id)
      assert.is_nil(wanted[key], 'a unique value is there twice: ' .. keys.text(key))
      assert.equal(keys.encode(id), entries[key] and entries[key].value, 'the entry of a row: ' .. keys.text(key))
      wanted[key], order[#order + 1] = row, key
    end
    for key, item in pairs(index.stage == 'ready' and entries or {}) do
      assert.is_true(wanted[key] ~= nil or item.expires ~= nil, 'an entry without a row: ' .. keys.text(key))
    end
    table.sort(order)
    for i, key in ipairs(order) do order[i] = wanted[key] end
    assert.same(read[name] and order, read[name])
  end
  assert.is_nil(next(found), 'entries of an index that the state lacks')
  return rows, stages
end

local function wait_for_stages(c, app, wanted)
  c:wait(function() return pcall(assert.same, wanted, select(2, audit(app))) end, 120, 'the indexes reach their stages')
end

local function insert(app, first, last)
  for id = first, last do
    assert.equal('done', app:call('write', 'insert', { id = id, email = 'e' .. id, city = 'c' .. id % 3, age = id }))
  end
end

describe('tables on a cluster', function()
  local c
  after_each(function() c:close() end)

  local function calls_over_regions()
    for _, row in ipairs(c:admin('app.status', { namespace = 'app' }).procedures) do
      if row.procedure == 'write' then return row.over_regions end
    end
  end

  it('keep a call in the region of its row, also after calls that have left it', function()
    c = sim.cluster { stores = 3 }
    local app = c:app(revision { 'by_city' })
    c:split(keys.encode 'users', 'app')
    c:split(keys.encode 'users.by_city', 'app')
    c:settle()
    insert(app, 1, 10)
    local before = calls_over_regions()
    for age = 1, 20 do app:call('write', 'update', 1, { age = age }) end
    assert.same({ 10, 10 }, { before, calls_over_regions() })
  end)

  it('build an index without the command, but only when all regions have the revision', function()
    c = sim.cluster { stores = 3 }
    local app = c:app(revision {})
    insert(app, 1, 20)
    assert(push_and_leave(c, { 'by_email' }))
    wait_for_stages(c, app, { by_email = 'ready' })
    assert(push_and_leave(c, nil))
    wait_for_stages(c, app, {})
    assert.equal(20, #audit(app))
  end)

  it('miss no row that a rollback writes before the index is dropped', function()
    c = sim.cluster { stores = 3 }
    local app = c:app(revision {})
    c:split(keys.encode 'users', 'app')
    app:push(revision { 'by_city' })
    local id, is_over = 0, false
    local writer = app:callers(1, function()
      while not is_over do
        id = id + 1
        insert(app, id, id)
        app:run(0.1)
      end
    end)
    for round = 1, 12 do
      c:ask('app.rollback', { namespace = 'app', to = 1 })
      c:run(0.2 * round)
      c:ask('app.rollback', { namespace = 'app', to = 2 })
      c:run(3)
      audit(app)
    end
    is_over = true
    writer:wait()
    wait_for_stages(c, app, { by_city = 'ready' })
  end)

  it('let timers wait, and not fail, while a command reads a namespace without an app', function()
    c = sim.cluster { stores = 3 }
    local app = c:app { ['procedures/later.lua'] = "return function(tx, i) if i then tx:schedule('k' .. i, 10000 + i, 'later') end end" }
    for i = 1, 20 do app:call('later', i) end
    c:ask('app.rollback', { namespace = 'app', to = 0 })
    c:run(9.5)
    local ends = c:now() + 1
    app:callers(10, function()
      while c:now() < ends do app:call('.table_report', 'status') end
    end):wait()
    local timers = c:admin('app.timers', { namespace = 'app' }).timers
    for i = 1, 20 do assert.same({ true, 0 }, { timers[i].due_in_s < 0, timers[i].failures }) end
    c:ask('app.rollback', { namespace = 'app', to = 1 })
    c:wait(function() return not c:admin('app.timers', { namespace = 'app' }).timers[1] end)
  end)

  -- Starts six stores without a policy. Region 1 has the states, and is on the stores 1 to 3. Returns an app without indexes.
  local function start_fixed(lease_reads)
    c = sim.cluster { stores = 6, lease_reads = lease_reads }
    c:admin('policy.pause', { repairs = true })
    return c:app(revision {})
  end

  local function lead(id, store)
    c:wait(function()
      pcall(c.ask, c, 'region.transfer', { id = id, store = store })
      return c:ask('region.show', { id = id }).leader == store
    end)
  end

  -- Makes a region for the keys from `key` on, and moves it to the stores 4 to 6. Store 4 leads.
  local function place(key)
    local id = c:split(key, 'app').id
    for from = 1, 3 do
      c:wait(function() return pcall(c.ask, c, 'region.move', { id = id, from = from, to = from + 3, force = true }) end)
    end
    c:wait(function() return #c:regions_on(3) == #c:regions() - 1 end)
    lead(id, 4)
    return id
  end

  it('build no index while a push is partly in force', function()
    local app = start_fixed()
    place('\255')
    insert(app, 1, 3)
    c:kill(5)
    c:kill(6)
    assert(push_and_leave(c, { 'by_email' }))
    c:run(20)
    insert(app, 4, 4)
    assert.equal('email', app:call('write', 'insert', { id = 5, email = 'e4', age = 1 }))
    assert.equal('waiting', app:call('.table_report', 'status').indexes[1].stage)
    c:start(5)
    wait_for_stages(c, app, { by_email = 'ready' })
  end)

  it('miss no row of a call that began before the push, and ends after the build', function()
    local app = start_fixed()
    c:split(keys.encode 'users', 'app')
    place('\255')
    insert(app, 1, 3)
    local slow = app:start('slow', { id = 4, email = 'e4', age = 1 })
    c:run(0.5)
    app:push(revision { 'by_city' })
    c:wait(function() return app:call('.table_report', 'status').indexes[1].stage == 'ready' end)
    assert.is_false(slow.ended)
    slow:wait()
    assert.equal(4, #audit(app))
  end)

  it('revive no expired row whose unique value another has taken during the call', function()
    local app = start_fixed()
    app:push(revision { 'by_email' })
    c:split(keys.encode 'users', 'app')
    c:split(keys.encode('users', 2), 'app')
    c:split(keys.encode 'users.by_email', 'app')
    place('\255')
    app:call('write', 'insert', { id = 1, email = 'e', age = 1 }, { ttl_ms = 300 })
    local slow = app:start('keep', 1)
    repeat app:run(0.1) until app:call('write', 'insert', { id = 2, email = 'e', age = 1 }) == 'done'
    assert.is_false(slow.ended)
    assert.is_nil(slow:wait())
    assert.is_nil(audit(app)[1])
  end)

  it('miss no row of a store that still runs the old revision under its lease', function()
    local app = start_fixed(--[[ lease_reads ]] true)
    local states = place(keys.encode '.jobs')
    local rows = c:split(keys.encode 'users', 'app').id
    insert(app, 1, 2)
    lead(states, 5)
    lead(rows, 5)
    c:partition({ 4 }, { 1, 2, 3, 5, 6 })
    assert(push_and_leave(c, { 'by_city' }))
    wait_for_stages(c, app, { by_city = 'ready' })
    for store = 1, 3 do c:kill(store) end -- so store 4 does not learn of the push
    c:heal()
    c:partition({ 6 }, { 5 })
    insert(app, 3, 3) -- so only store 4 can follow store 5
    c:kill(5)
    assert.is_true(app:call('old', { id = 4, email = 'e4', age = 1 }))
    for store = 1, 3 do c:start(store) end
    assert.equal(4, #audit(app))
  end)

  local first = tonumber(os.getenv 'SEED') or 1
  for seed = first, first + (tonumber(os.getenv 'TABLE_SEEDS') or 3) - 1 do
    it('agree with a model through pushes, rollbacks, kills and splits: seed ' .. seed, function()
      math.randomseed(seed)
      local random = math.random
      local CALLERS, ids_each, emails = random(2, 5), random(3, 25), random(20, 400)
      local function any(list) return list[random(#list)] end
      local function some_indexes()
        local names = {}
        for _, name in ipairs { 'by_email', any { 'by_city', 'by_city_and_age' }, 'by_age' } do
          if random(3) > 1 then names[#names + 1] = name end
        end
        return random(8) > 1 and names or nil
      end
      c = sim.cluster { stores = 4, seed = seed }
      local app = c:app(revision(some_indexes() or {}))
      app.timeout = 300

      -- Each caller owns some ids, so it knows their rows. A row that expires may be there or not.
      local model, expires, is_over, writes, cramped = {}, {}, false, 0, 0
      local function call(...)
        if random(6) > 1 then return app:call('write', ...) end
        local ok, outcome = pcall(app.call, app, 'cramped', random(400), ...)
        if ok and outcome ~= 'no room' then return outcome end
        assert(ok or outcome:find 'the call writes more than', outcome)
        cramped = cramped + 1
      end
      local function write(id)
        local row = { id = id, email = 'e' .. random(emails), city = any { 'a', 'b', 'c', false } or nil, age = random(9) }
        local method = any { 'insert', 'insert', 'put', 'update', 'update', 'delete' }
        local expiry = random(8) == 1 and { ttl_ms = random(4000) } or nil
        local field = any { 'email', 'age', 'age' }
        local outcome = call(method, unpack(({ delete = { id }, update = { id, { [field] = row[field] } } })[method] or { row, expiry }))
        if not outcome or outcome == 'no tables' then return end
        if method == 'insert' and not expires[id] then assert.equal(model[id] ~= nil, outcome == 'id') end
        if outcome ~= 'done' then return end
        writes = writes + 1
        if method ~= 'update' then
          model[id], expires[id] = method ~= 'delete' and row or nil, method ~= 'delete' and expiry
        elseif model[id] then
          model[id][field] = row[field]
        end
      end
      local callers = app:callers(CALLERS + 1, function(number)
        while not is_over do
          if number <= CALLERS then write(number + CALLERS * random(ids_each)) else audit(app) end
          app:run(random() * (number <= CALLERS and 0.4 or 1.5))
        end
      end)

      local stores, repair = c:stores(), nil
      local function break_store(how)
        local store = any(stores).id
        if repair then return end
        if how == 'kill' then c:kill(store) else c:cut(store) end
        repair = function() return how == 'kill' and c:start(store) or c:heal() end
      end
      for _ = 1, 30 do
        any {
          function() push_and_leave(c, some_indexes()) end,
          function() push_and_leave(c, some_indexes()) end,
          function() pcall(c.ask, c, 'app.rollback', { namespace = 'app', to = random(3) }) end,
          function()
            local key = any { keys.encode('users', random(CALLERS * ids_each)), keys.encode('users.by_city', 'b'), keys.encode 'users',
              keys.encode('users.by_email', 'e' .. random(emails)), keys.encode 'users.by_age', keys.encode '.tables' }
            pcall(c.ask, c, 'region.split', { key = key, namespace = 'app' })
          end,
          function() app:start('.tables', 'rebuild', 'users', any { 'by_email', 'by_city', 'by_age' }) end,
          function() break_store(any { 'kill', 'cut' }) end,
          function()
            if repair then repair() end
            repair = nil
          end,
        }()
        c:run(any { 0.05, 0.5, 1, 2, 5 })
      end
      if repair then repair() end
      app:push(revision { 'by_city', 'by_age' })
      wait_for_stages(c, app, { by_city = 'ready', by_age = 'ready' })
      is_over = true
      callers:wait()
      c:run(6)
      for id in pairs(model) do model[id] = not expires[id] and model[id] or nil end
      assert.same(model, (audit(app)))
      assert.is_true(writes > 50, 'too few writes')
      assert.is_true(cramped > 0, 'no write has met a limit')
    end)
  end
end)
