-- The settings of an app belong to its namespace (runtime/script/app/app_settings.h).
local sim = require 'flotilla.sim'

local ID, EXACT, ROUNDED = 4000123412341231, '4000123412341231', '4.0001234123412e+15'
local FILES = {
  ['procedures/text.lua'] = "return function(tx, id) return '' .. id end",
  ['procedures/store.lua'] = "return function(tx, id) tx:put('account/' .. id, '') end",
  ['procedures/hashed.lua'] = "return function(tx, id) tx:put(require('flotilla.hash').sha256('' .. id), '') end",
  ['procedures/nulls.lua'] = [[return function() return json.encode(msgpack.decode '\146\1\192') end]],
  ['procedures/doubt.lua'] = 'return function(tx) return #tx:scan { prefix = nil } end',
  ['procedures/range.lua'] = "return function(tx) return #require('tables').t:range(tx, {}) end",
  ['tables.lua'] = "return require('flotilla.tables').define { t = { key = { 'id' }, fields = { id = 'integer' } } }",
}

local function list_of(settings)
  local list = { settings and { name = 'app.settings.lua', text = settings } or nil }
  for name, text in pairs(FILES) do list[#list + 1] = { name = name, text = text } end
  table.sort(list, function(a, b) return a.name < b.name end)
  return list
end

describe('the settings of a namespace', function()
  local c, app
  before_each(function()
    c = sim.cluster { stores = 1 }
    app = c:app(FILES)
  end)
  after_each(function() c:close() end)

  local function change(verb, arguments)
    local answer = c:admin(verb, arguments)
    c:run(2)
    return answer
  end
  local function push(namespace, settings) return change('app.push', { namespace = namespace, files = list_of(settings) }) end

  local function restore(namespace, files)
    c:namespace(namespace, { mode = 'txn' })
    change('app.import', { namespace = namespace, files = files })
    return setmetatable({ id = c:_namespace_id(namespace) }, { __index = app })
  end

  local function fails(text, of, ...) assert.matches(text, tostring(select(2, pcall(of.call, of, ...))), 1, true) end

  it('are on from the first push, in a file that earlier releases read, and that its author does not see', function()
    assert.same({ EXACT, '[1,null]' }, { app:call('text', ID), (app:call 'nulls') })
    local stored = c:admin('app.export', { namespace_id = app.id }).files
    assert.equal('app.settings.lua', stored[#stored].name)
    assert.same({ exact_numbers = true, lists_keep_nulls = true, explicit_ranges = true }, loadstring(stored[#stored].text)())
    assert.same(list_of(), c:admin('app.revision', { namespace = 'app' }).files)
    assert.equal(EXACT, restore('copy', stored):call('text', ID))
  end)

  it('let no client write the keys of a table with indexes, also after a restore', function()
    local row = require('flotilla.keys').encode('t', 1)
    local function write(namespace) return tostring(select(2, pcall(c.put, c, row, '', namespace))) end
    app:put(row, '')
    app:delete(row)
    app:push { ['tables.lua'] = FILES['tables.lua']:gsub(' } }$', ", indexes = { by_id = { 'id' } } } }") }
    restore('copy', c:admin('app.export', { namespace_id = app.id }).files)
    for _, namespace in ipairs { 'app', 'copy' } do assert.matches('FAILED_PRECONDITION', write(namespace)) end
  end)

  it('stay as they are where a push does not name them, also after a time without an app', function()
    push('app', 'return { exact_numbers = false }')
    assert.same({ ROUNDED, '[1,null]' }, { app:call('text', ID), (app:call 'nulls') })
    assert.same(list_of 'return { exact_numbers = false }', c:admin('app.revision', { namespace = 'app' }).files)
    change('app.rollback', { namespace = 'app', to = 0 })
    assert.equal('exact_numbers = false', push('app').kept_settings)
    assert.equal(ROUNDED, app:call('text', ID))
  end)

  it('change at a rollback only if the author of that revision has named them', function()
    push('app', 'return { exact_numbers = false }')
    push 'app'
    push('app', 'return { exact_numbers = true }')
    change('app.rollback', { namespace = 'app', to = 3 })
    assert.equal(EXACT, app:call('text', ID))
    change('app.rollback', { namespace = 'app', to = 2 })
    assert.equal(ROUNDED, app:call('text', ID))
    assert.equal('exact_numbers = false', change('app.rollback', { namespace = 'app', to = 1 }).kept_settings)
    assert.equal(ROUNDED, app:call('text', ID))
  end)

  it('do not depend on the message of a push', function()
    c:namespace('new', { mode = 'txn' })
    change('app.push', { namespace = 'new', files = list_of(), message = 'restored from a backup' })
    assert.is_false(c:admin('app.revision', { namespace = 'new' }).is_lenient)
  end)

  it('never come on by themselves for an app of an earlier release, whose mistakes fail from its next push on', function()
    local old = restore('old', list_of())
    local function keeps_its_keys()
      assert.equal(ROUNDED, old:call('text', ID))
      fails('exact_numbers = true', old, 'store', ID)
      fails('exact_numbers = true', old, 'hashed', ID)
      fails('lists_keep_nulls = true', old, 'nulls')
    end
    keeps_its_keys()
    assert.matches('warning: procedures/doubt.lua:1', tostring(old:trace 'doubt'))
    assert.is_true(c:admin('app.revision', { namespace = 'old' }).is_lenient)

    push 'old'
    keeps_its_keys()
    fails('prefix, from and to are all nil', old, 'doubt')
    fails('t:range has no value for id', old, 'range')
    assert.is_false(c:admin('app.revision', { namespace = 'old' }).is_lenient)

    push('old', 'return { exact_numbers = true }')
    change('app.rollback', { namespace = 'old', to = 1 })
    assert.same({ EXACT, 0 }, { old:call('text', ID), (old:call 'range') })
  end)

  it('are not lost by a push to a PD leader of an earlier release', function()
    local stored, sent = c:admin('app.export', { namespace_id = app.id }), nil
    local host = { call = function(name, arguments)
      if name == 'app.revision' then return stored end
      sent = arguments.files
    end }
    local verb = dofile('lua/lib/verbs/apps.lua')[1]
    verb.run({ namespace = 'app', files = list_of() }, host)
    assert.same(stored.files, sent)
    assert.error_matches(function() verb.run({ namespace = 'app', files = list_of 'return {}' }, host) end, 'finish the upgrade')
  end)
end)
