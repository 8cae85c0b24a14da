-- The shipped verbs against the node's table of commands.
local admin = require 'admin'

local function read(path)
  local file = assert(io.open(path))
  local text = file:read '*a'
  file:close()
  return text
end

local has_row = {}
for name in read 'runtime/node/commands/rows.inc':gmatch '\n[%u_]+%("(.-)"' do has_row[name] = true end

describe('a shipped verb', function()
  it('names a request that the node knows, and no role', function()
    for _, verb in ipairs(admin.verbs) do
      assert.is_true(has_row[verb.request], verb.name)
      assert.is_nil(rawget(verb, 'role'), verb.name)
    end
  end)

  it('sends only requests that the node knows', function()
    local count = 0
    for _, module in ipairs { 'lib.verbs.periodic', unpack(modules 'admin') } do
      local text = read('lua/' .. module:gsub('%.', '/') .. '.lua')
      for _, pattern in ipairs { "host%.call[(,] ?'(.-)'", "run = ask_%a+ '(.-)'" } do
        for name in text:gmatch(pattern) do
          assert.is_true(has_row[name], name)
          count = count + 1
        end
      end
    end
    assert.is_true(count > 10)
  end)

  it('has the right of its request in the help', function()
    local rights = { ['store.serve'] = { 'operate' }, ['region.at'] = { 'policy', 'operate' }, status = {}, ['audit.list'] = { 'audit' } }
    local function shown(verb)
      local help = admin.call('help', { verb = verb }, { call = function(name) return name == 'rights' and rights end })
      return { help.with_right, help.role }
    end
    assert.same({ 'operate', 'operator' }, shown 'store.undrain')
    assert.same({ 'policy or operate', 'operator' }, shown 'region.find')
    assert.same({ 'none', 'viewer' }, shown 'status')
    assert.same({ 'audit', 'auditor' }, shown 'audit.list')
  end)
end)

describe('a scan', function()
  -- Answers like a node with two keys in each region, and none in the second one.
  local pages = { [''] = { 'a', 'b', next = 'c' }, c = { next = 'e' }, e = { 'e', 'f', next = 'g' }, g = { 'g', 'h' } }
  local call = require 'lib.scan'.with_pages(function(_, arguments)
    local page = pages[arguments.from or ''] or error('NOT_FOUND: no', 0)
    return { rows = { unpack(page, 1, math.min(#page, arguments.limit or 100)) }, next = page.next }
  end)

  it('goes on in the next region until its range or its limit ends', function()
    assert.same({ 'a', 'b', 'e', 'f', 'g', 'h' }, call 'kv.scan')
    local range = { limit = 3 }
    assert.same({ 'a', 'b', 'e' }, call('cas.scan', range))
    assert.same({ limit = 3 }, range)
    assert.error_matches(function() call('kv.scan', { from = 'x' }) end, 'NOT_FOUND: no')
  end)

  it('returns fewer rows than the range has only if its limit asks for that', function()
    local count
    local scan = require 'lib.scan'.with_pages(function(_, arguments)
      local first, rows = tonumber(arguments.from or 1), {}
      for i = 1, math.min(arguments.limit, 1000, count - first + 1) do rows[i] = first + i - 1 end
      return { rows = rows, next = first + #rows <= count and tostring(first + #rows) or nil }
    end)
    count = 100
    assert.equal(100, #scan 'kv.scan')
    count = 1000
    assert.error_matches(function() scan 'kv.scan' end, 'more than 100 rows')
    assert.equal(1000, #scan('kv.scan', { limit = 5000 }))
    count = 1001
    assert.equal(1000, #scan('kv.scan', { limit = 1000 }))
    assert.error_matches(function() scan('kv.scan', { limit = 5000 }) end, 'more than 1000 rows')
  end)
end)

describe('flotilla audit list', function()
  local function count(default_limit, given)
    local shown
    require('admin.audit')[1].command.run({
      default_limit = function() return default_limit end,
      attempt = function(f) f() end,
      show_answer = function(_, records) shown = records end,
      call = function(_, arguments)
        local page, first = {}, (arguments.before or 1201) - 1
        for i = 1, math.min(arguments.limit, first) do page[i] = { number = first + 1 - i } end
        return page
      end,
    }, given)
    return #shown
  end

  it('gives a program all records, and a terminal the newest', function()
    assert.same({ 1200, 20, 3 }, { count('0', {}), count('100', {}), count('0', { limit = '3' }) })
  end)
end)

describe('a transaction in the console', function()
  it('commits nothing if the reason of an abort is nil', function()
    local sent = 0
    local function run(...)
      local results = { n = select('#', ...), ... }
      return require('lib.txn').run(function() sent = sent + 1 return {} end, function(tx)
        tx:put('half', 'done')
        return unpack(results, 1, results.n)
      end)
    end
    assert.error_matches(function() run(nil, nil) end, 'give one')
    assert.equal(0, sent)
    run(nil)
    assert.equal(1, sent)
  end)
end)
