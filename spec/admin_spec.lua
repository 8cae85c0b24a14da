local admin = require 'admin'
local args = require 'lib.args'
local console = require 'console'

-- Returns a `host` for admin verbs (lua/admin.lua). It records each call(name, arguments), and returns answers[name].
local function recorder(answers)
  local calls = {}
  return {
    calls = calls,
    call = function(name, arguments)
      calls[#calls + 1] = { name, arguments }
      return answers and answers[name]
    end,
  }
end

describe('args.check', function()
  local schema = {
    { name = 'name', type = 'string', required = true, doc = 'what it is called' },
    { name = 'limit', type = 'integer', default = 10, min = 1, max = 100, doc = 'how many' },
    { name = 'share', type = 'number', max = 1 },
    { name = 'mode', type = 'string', choices = { 'a', 'b' }, doc = 'which' },
    { name = 'deep', type = 'boolean', doc = 'all of it' },
    { name = 'id', type = 'u64', doc = 'the region' },
    { name = 'stores', type = 'ids', doc = 'some' },
    { name = 'key', type = 'bytes', doc = 'whose region' },
  }

  it('fills in defaults', function() assert.same({ name = 'x', limit = 10 }, args.check(schema, { name = 'x' })) end)

  it('reads what a command line writes', function()
    local values = args.check(schema, { name = 'x', limit = '7', deep = 'false', id = '18446744073709551615' })
    assert.equal(7, values.limit)
    assert.is_false(values.deep)
    assert.equal(u64('18446744073709551615'), values.id)
    assert.same({ u64(2), u64(13) }, args.check(schema, { name = 'x', stores = '2, 13' }).stores)
    assert.same({ u64(2) }, args.check(schema, { name = 'x', stores = 2 }).stores)
  end)

  it('converts numbers to text', function()
    for text, given in pairs { ['5'] = 5, ['9007199254740992'] = 2 ^ 53, ['18446744073709551615'] = u64 '18446744073709551615',
      ['1.5'] = 1.5, ['true'] = true, ['007'] = '007' } do
      local values = args.check(schema, { name = given, key = given })
      assert.same({ name = text, key = text, limit = 10 }, values)
    end
  end)

  for _, case in ipairs {
    { {}, 'name is missing: what it is called' },
    { { name = 'x', key = print }, 'key must be text, not ' .. tostring(print) },
    { { name = 'x', limit = 0 }, 'limit must be at least 1' },
    { { name = 'x', limit = 101 }, 'limit must be at most 100' },
    { { name = 'x', limit = 1.5 }, 'limit must be a whole number, not 1.5' },
    { { name = 'x', share = 'nan' }, 'share must be a number, not nan' },
    { { name = 'x', mode = 'c' }, 'mode must be one of: a, b' },
    { { name = 'x', deep = 'maybe' }, 'deep must be true or false, not maybe' },
    { { name = 'x', id = 'seven' }, 'id must be a whole number, not seven' },
    { { name = 'x', stores = '2,x' }, 'stores must be comma-separated whole numbers, not 2,x' },
    { { name = 'x', force = true }, "there is no argument 'force'" },
    { { nam = 'x' }, "there is no argument 'nam'" },
  } do
    it('says: ' .. case[2], function()
      local values, why = args.check(schema, case[1])
      assert.is_nil(values)
      assert.equal(case[2], why)
    end)
  end
end)

-- Returns a mock `host` for admin verbs: a node with `count` regions, which lists at most 100 of them in each call.
-- A start key is the id of namespace 1 (4 bytes), followed by `size` bytes. `size` must be a multiple of 6.
local function node_with(count, size)
  -- the start key of region i + 1; nil before the first region and after the last
  local function key(i) return i > 0 and i < count and '\0\0\0\1' .. ('k%05d'):format(i):rep(size / 6) or nil end
  return { call = function(name, arguments)
    local rows = {} -- the answer to region.list, or the routes in the answer to any other call
    for i = 0, count - 1 do
      local start = key(i) or ''
      if #rows < math.min(arguments.limit, 100) and (not arguments.after or start > arguments.after) then
        rows[#rows + 1] = { id = i + 1, start_key = start, end_key = key(i + 1) }
      end
    end
    return name == 'region.list' and rows or { version = 7, route_count = count, routes = rows }
  end }
end

describe('admin', function()
  it('has a complete schema for every verb, and no name twice', function()
    local seen = {}
    local roles = { viewer = true, operator = true, author = true, auditor = true, admin = true }
    for _, verb in ipairs(admin.verbs) do
      assert.is_nil(seen[verb.name], verb.name)
      seen[verb.name] = true
      assert.truthy(verb.name:match('^[%l_.]+$'), verb.name)
      assert.is_true(roles[verb.role], verb.name)
      assert.truthy(#verb.doc > 0 and verb.example:find(verb.name, 1, true), verb.name)
      assert.is_function(verb.run)
      for _, option in ipairs(verb.args) do
        assert.truthy(option.name and option.type and #option.doc > 0, verb.name)
      end
    end
    for _, name in ipairs { 'status', 'namespace.create', 'policy.reload', 'log.level', 'metrics', 'region.show' } do
      assert.is_true(seen[name], name)
    end
  end)

  it('checks arguments before it asks the node', function()
    local host = recorder()
    assert.has_error(function() admin.call('namespace.create', {}, host) end)
    assert.has_error(function() admin.call('log.tail', { lines = 0 }, host) end)
    assert.has_error(function() admin.call('no.such', {}, host) end, "there is no verb 'no.such': see help")
    assert.same({}, host.calls)
  end)

  it('knows the names that verbs had up to version 0.1', function()
    local host = recorder { ['region.at'] = { id = 7 }, ['store.serve'] = { id = 3 }, ['net.cut'] = { cut = 0 } }
    for old, new in pairs { ['region.at'] = 'region.find', ['store.serve'] = 'store.undrain', ['net.cut'] = 'fault.partition' } do
      local arguments = { key = old == 'region.at' and 'k' or nil, id = old == 'store.serve' and 3 or nil }
      assert.same(admin.call(new, arguments, host), admin.call(old, arguments, host))
      assert.equal(new, admin.help(old).verb)
    end
    local globals = console.globals(host)
    assert.same({ id = 3 }, globals.admin.store.serve { id = 3 })
    assert.same({ id = 3 }, globals.admin.store.undrain { id = 3 })
  end)

  it('sends default values to the node', function()
    local host = recorder { ['namespace.create'] = { id = 1 } }
    assert.same({ id = 1 }, admin.call('namespace.create', { name = 'orders' }, host))
    assert.same({ { 'namespace.create', { name = 'orders', mode = 'strong', merge = '', shard = '' } } }, host.calls)
  end)

  it('shows start and end keys as NAMESPACE:KEY', function()
    local host = recorder { ['region.list'] = {
      { id = 1, start_key = '', end_key = '\0\0\0\1m', leader = 2, peers = { { store = 1 }, { store = 2 } } },
      { id = 9, start_key = '\0\0\0\1m', leader = 2 },
    } }
    local rows = admin.call('region.list', {}, host)
    assert.same({ '', '1:m', { 1, 2 } }, { rows[1].start_key, rows[1].end_key, rows[1].stores })
    assert.same({ '1:m', '', {} }, { rows[2].start_key, rows[2].end_key, rows[2].stores })
  end)

  it('names the learners of a region', function()
    local voter, learner = { store = 1, role = 'voter' }, { store = 2, role = 'learner' }
    local rows = admin.call('region.list', {}, recorder { ['region.list'] = {
      { id = 1, start_key = '', end_key = 'm', peers = { voter, learner } }, { id = 2, start_key = 'm', peers = { voter } },
    } })
    assert.same({ { 1, 2 }, { 2 } }, { rows[1].stores, rows[1].learners })
    assert.is_nil(rows[2].learners)
  end)

  it('lists the arguments of a verb that got an unknown one', function()
    assert.has_error(function() admin.call('store.remove', { di = 2 }, recorder()) end,
      "store.remove: there is no argument 'di'; use: id, force, dry_run")
  end)

  it('suggests force only if that helps', function()
    local refusal = 'FAILED_PRECONDITION: rule eu forbids a voter on store 1'
    local function move(forced)
      admin.call('region.move', { id = 2, to = 1 }, { call = function(name, given)
        return name == 'region.try' and given.force and forced or error(refusal, 0)
      end })
    end
    assert.error_matches(function() move { accepted = true, region = 2, overrides = 'rule eu' } end, 'store 1; --force', 1, true)
    assert.has_error(function() move { accepted = false, code = 'FAILED_PRECONDITION', why = 'store 1 is down' } end, refusal)
    assert.has_error(function() move { accepted = true, region = 2 } end, refusal)
  end)

  it('gathers regions from the pages of a node', function()
    local rows = admin.call('region.list', {}, node_with(250, 6))
    assert.same({ 250, '', '1:k00249' }, { #rows, rows[1].start_key, rows[250].start_key })
    assert.equal(120, #admin.call('region.list', { limit = 120 }, node_with(250, 6)))
  end)

  for verb, rows_of in pairs {
    ['region.list'] = function(answer) return answer end, ['catalog.show'] = function(answer) return answer.routes end,
  } do
    it('returns as many rows as fit, and the others after the last start key: ' .. verb, function()
      -- 700 regions with keys of 4 KB: too much for one result
      local node, seen, after = node_with(700, 4080), 0, nil
      repeat
        local rows = rows_of(admin.call(verb, { after = after }, node))
        assert.is_true(#rows < 200)
        for i, row in ipairs(rows) do assert.equal(seen + i, row.id) end
        seen, after = seen + #rows, rows[#rows].start_key
      until rows[#rows].end_key == ''
      assert.equal(700, seen)
    end)
  end

  it('finds one store among all', function()
    local host = recorder { ['store.list'] = { { id = 1 }, { id = 3, address = 'here' } } }
    assert.equal('here', admin.call('store.show', { id = '3' }, host).address)
    assert.has_error(function() admin.call('store.show', { id = 2 }, host) end, 'there is no store 2: see store.list')
  end)

  it('shows for every proposal who made it and why, the verdict, and the result', function()
    local host = recorder { ['policy.decisions'] = {
      { id = 9, at_ms = 86400000 + 3723000, by = 'policies', ok = true, left_out = 2, proposals = {
        { kind = 'move', region = 7, from = 1, to = 4, reason = 'it drains', accepted = true, code = 'OK', verdict = 'accepted',
          outcome = 'done after 3.2 s' },
        { kind = 'split', region = 8, key = '\0\0\0\1m', reason = 'large', accepted = true, code = 'OK', verdict = 'accepted',
          outcome = '' },
        { kind = 'merge', region = 9, reason = 'small', accepted = false, code = 'ERR_X', verdict = 'no', outcome = '' },
      } },
      { id = 8, at_ms = 0, by = 'policies', ok = false, code = 'ERR_Y', error = 'split.lua:7: no\nstack traceback:', notes = '',
        proposals = {} },
      { id = 7, at_ms = 0, by = 'policies', ok = true, notes = 'all is well', proposals = {} },
    } }
    local rows = admin.call('policy.decisions', {}, host)
    local function line(i)
      local r = rows[i]
      return table.concat({ r.time, r.by, r.what, r.reason, r.result }, ' | ')
    end
    assert.equal('01:02:03 | policies | move 7 from 1 to 4 | it drains | done after 3.2 s', line(1))
    assert.equal('01:02:03 | policies | split 8 at 1:m | large | under way', line(2))
    assert.equal('01:02:03 | policies | merge 9 | small | ERR_X: no', line(3))
    assert.equal('01:02:03 | policies | 2 more |  | not kept', line(4))
    assert.equal('00:00:00 | policies | plan | the policies failed | ERR_Y: split.lua:7: no', line(5))
    assert.equal('00:00:00 | policies | nothing | all is well | OK', line(6))
    assert.same({ 'merge', 9, 'ERR_X', 'no' }, { rows[3].kind, rows[3].region, rows[3].code, rows[3].verdict })
    assert.equal(6, #rows)
  end)

  it('describes a verb', function()
    local help = admin.help('log.tail')
    assert.equal('operator', help.role)
    assert.equal('lines', help.arguments[1].name)
    assert.equal(#admin.verbs, #admin.help())
  end)
end)

describe('console', function()
  it('takes the arguments of a verb in order, by name, or mixed', function()
    local store = console.globals({ call = function(_, arguments) return arguments end }).admin.store
    assert.same({ id = u64(2) }, store.drain(2))
    assert.same({ id = u64(2), force = true }, store.remove { 2, force = true })
    assert.same({ id = u64(2), flags = { weight = 2 } }, store.set(2, { weight = 2 }))
    assert.has_error(function() store.remove(2, true, false, 3) end, 'too many arguments: admin.store.remove(id [, force] [, dry_run])')
  end)

  it('expands shorthands, but never runs a verb for one', function()
    local globals = {} -- a copy, as in a session
    for name, value in pairs(console.globals(recorder())) do globals[name] = value end
    local function expand(text) return console.expand(text, globals) end
    assert.equal('help()', expand ' help\n')
    assert.equal('help "store.drain"', expand 'help store drain')
    assert.equal('help "admin.cluster.finalize"', expand 'admin.cluster.finalize')
    assert.equal('admin.cluster.finalize()', globals.help 'admin.cluster.finalize'.call)
    assert.has_error(function() expand 'flotilla store drain 2' end, 'the console takes Lua: admin.store.drain([id] [, label] [, dry_run])')
    assert.has_error(function() expand 'kv.put(1)' end, 'kv has no put, only: get, scan')
    globals.plan = 5
    for _, text in ipairs { 'plan', 'stores()', 'help "kv"', 'x = help', 'region and 1', '' } do
      assert.equal(text, expand(text))
    end
  end)

  it('has every verb under admin', function()
    local host = recorder { ['namespace.list'] = { 'n' } }
    local globals = console.globals(host)
    assert.same({ 'n' }, globals.admin.namespace.list())
    assert.same({ 'n' }, globals.namespaces())
    for _, verb in ipairs(admin.verbs) do
      local at = globals.admin
      for word in verb.name:gmatch('[^.]+') do at = at[word] end
      assert.is_function(at)
    end
  end)

  it('sends the range of a scan, or only its start key', function()
    local host = recorder()
    local globals = console.globals(host)
    globals.kv.scan { from = 'a', to = 'b', limit = 5 }
    globals.kv.scan 'c'
    globals.cas.get('k', 'ns')
    assert.same({
      { 'kv.scan', { from = 'a', to = 'b', limit = 5 } },
      { 'kv.scan', { from = 'c' } },
      { 'cas.get', { key = 'k', namespace = 'ns' } },
    }, host.calls)
  end)

  it('has a help that fits on 80 columns', function()
    local call_width, doc_width = 0, 0
    for _, row in ipairs(console.globals(recorder()).help()) do
      call_width, doc_width = math.max(call_width, #row.call), math.max(doc_width, #row.doc)
    end
    assert.is_true(call_width + 2 + doc_width <= 80, call_width + 2 + doc_width)
  end)

  it('has help for a group of calls, for verbs and for their aliases', function()
    local help = console.globals(recorder()).help
    assert.same({ 4, 'assertions.find(subject [, namespace])' }, { #help 'assertions', help('assertions')[1].call })
    assert.equal('status', help('status').verb)
    assert.equal('region.find', help('region.at').verb)
    assert.has_error(function() help 'nonsense' end, "there is no verb 'nonsense': see help")
  end)

  it('returns all regions, or says how to get the next ones', function()
    local globals = console.globals(node_with(1200, 6))
    local rows, more = globals.regions()
    assert.same({ 1000, "there are more: regions(\"1:k00999\")" }, { #rows, more })
    rows, more = globals.regions '1:k00999'
    assert.same({ 200, 1001 }, { #rows, rows[1].id })
    assert.is_nil(more)
  end)

  it('finds assertions, and shows one by its row', function()
    local host = recorder {
      ['assertion.query'] = { rows = { { n = 1 }, { n = 2 } }, ids = { '01aa', '01bb' }, missing = 0, more = false },
      ['assertion.show'] = { id = '01bb' },
    }
    local assertions = console.globals(host).assertions
    assert.equal(2, #assertions.find 'sensor:7')
    assertions.find('sensor:8', 'facts')
    assertions.find { predicate = 'is', namespace = 'facts' }
    assert.same({ id = '01bb' }, assertions.show(2))
    assertions.show '01cc'
    assert.same({
      { 'assertion.query', { subject = 'sensor:7' } },
      { 'assertion.query', { subject = 'sensor:8', namespace = 'facts' } },
      { 'assertion.query', { predicate = 'is', namespace = 'facts' } },
      { 'assertion.show', { id = '01bb', namespace = 'facts' } },
      { 'assertion.show', { id = '01cc', namespace = 'facts' } },
    }, host.calls)
    assert.has_error(function() assertions.show(3) end, 'the last find has no row 3')
    assert.has_error(function() assertions.find {} end,
      "subject or predicate is missing: use assertions.find 'SUBJECT', or assertions.find{predicate='TEXT'}")
  end)

  it('says if assertions are missing in a result', function()
    local answer = { rows = {}, ids = {}, missing = 3, more = true }
    local find = console.globals(recorder { ['assertion.query'] = answer }).assertions.find
    assert.equal('incomplete: 3 shards did not answer', (select(2, find 's')))
    answer.missing = 0
    assert.equal('there are more: raise the limit (at most 1000)', (select(2, find 's')))
  end)

  it('completes names, fields, verbs, arguments and topics', function()
    local globals = console.globals(recorder())
    -- Returns the completions of the line, joined by spaces, and the offset in the line at which they begin.
    local function words(line)
      local start, found = console.complete(line, globals)
      return table.concat(found, ' '), start
    end
    assert.equal('status(', (words('sta')))
    assert.equal('get( scan(', (words('print(kv.')))
    assert.equal('create(', (words('admin.namespace.cr')))
    assert.equal('lines = ', (words('admin.log.tail{li')))
    assert.equal('key = ', (words('admin.region.at{ke'))) -- an alias of region.find
    assert.equal('', (words('ke')))
    assert.equal('log.level log.tail', (words("help 'log.")))
    assert.equal('', (words('nothing.at.all')))
    local _, start = words('x = stat')
    assert.equal(4, start)
  end)
end)

describe('a readable key', function()
  it('has the number of its namespace, and the module still has its earlier name too', function()
    assert.equal('1:k5', require 'lib.readable_key'('\0\0\0\1k5'))
    assert.equal(require 'lib.readable_key', require 'lib.border')
  end)
end)
