-- One rule for a family of namespaces, on whole clusters. spec/family_rules_spec.lua has the checks and the table.
local sim = require 'flotilla.sim'

local us, eu = { labels = { area = 'us' } }, { labels = { area = 'eu' } }
local IN_EU = "may_hold = function(store) return store.labels.area == 'eu' end"
local IN_US = IN_EU:gsub('eu', 'us')
local BROKEN = "return { before = 'repairs', run = function(round) assert(round.view.store_count < 6, 'oops') end }"
local ALWAYS = "return { doc = 'all', lasting_ms = '20s', harm = function() return 'it is new' end }"

local c
after_each(function() c:close() end)

local function rule(namespace, fields) return ('return { scope = { namespace = %q }, %s }'):format(namespace, fields) end

-- All other keys are on the stores 1 to 3, so a new namespace begins where it must not stay.
local function open(rules)
  rules.home = "return { prefer_replica = function(store) return store.labels.area == 'us' end }"
  c = sim.cluster { stores = { us, us, us, eu, eu, eu }, rules = rules }
end

local function rows(name)
  local found = {}
  for _, row in ipairs(c:admin 'policy.rules') do found[#found + 1] = row.name == name and row or nil end
  return unpack(found)
end

local function areas(namespace) return table.concat(c:holders(nil, 'area', namespace), ' ') end

local function alerts()
  local texts = {}
  for i, alert in ipairs(c:admin 'cluster.alerts') do texts[i] = alert.text end
  return table.concat(texts, '\n')
end

local function last_error()
  local text
  for _, decision in ipairs(c:decisions()) do text = decision.error ~= '' and decision.error or text end
  return text
end

-- Creates a namespace, and waits as a restore and `namespace create --wait` do.
local function create(name, options)
  local arguments = { name = name, replicas = options and options.replicas, restoring = options and options.restoring }
  local id = c:admin('namespace.create', arguments).id
  c:wait(function() return not c:admin('policy.pending', { namespace = id }).waits_for end, 60, 'the rules hold for ' .. name)
end

describe('a hard rule for a family', function()
  it('holds for namespaces that are created, restored or created again later', function()
    open { tenants = rule('tenant-*', IN_EU) }
    c:run(6)
    assert.same({ 'tenant-* (no namespace yet)', 'holds', '' }, { rows('tenants').scope, rows('tenants').status, alerts() })
    for _, name in ipairs { 'tenant-a', 'shop', 'restoring-tenant-b-0123abcd' } do
      create(name)
      assert.equal(name == 'shop' and 'us' or 'eu', areas(name))
    end
    assert.equal('tenant-* (2 namespaces)', rows('tenants').scope)
    c:admin('namespace.drop', { name = 'tenant-a' })
    c:run(10)
    create 'tenant-a'
    assert.equal('eu', areas 'tenant-a')

    local region = c:regions(nil, 'tenant-a')[1].id
    assert.error_matches(function() c:admin('region.move', { id = region, to = 1 }) end, 'rule tenants forbids a voter on store 1')
    assert.matches('tenants %(tenant%-%*%) holds; it sets may_hold for tenant%-a, in%s+rules/tenants.lua', tostring(c:why(region)))
    c:admin('region.move', { id = region, from = 4, to = 1, force = true })
    c:run(10)
    assert.matches(('overridden for 1 region (region %d in tenant-a)'):format(region), rows('tenants').status, 1, true)
  end)

  it('covers a new namespace under a new PD leader while plans fail, as a rule that names it does', function()
    open { tenants = rule('tenant-*', IN_EU), named = rule('named', IN_EU) }
    c:run(6)
    c:script('passes/broken.lua', BROKEN)
    c:run(6)
    assert.matches('oops', last_error())
    c:kill(c:regions()[1].leader)
    c:run(10)
    c:namespace 'tenant-a'
    c:namespace 'named'
    c:run(10)
    for name, of_rule in pairs { ['tenant-a'] = 'tenants', named = 'named' } do
      local region = c:regions(nil, name)[1]
      assert.matches('^does not hold yet for 1 region', rows(of_rule).status)
      assert.is_truthy(c:admin('policy.pending').waits_for)
      assert.matches(('%s .* DOES NOT HOLD'):format(of_rule), tostring(c:why(region)))
    end
    assert.matches('oops', last_error())
  end)

  it('names a member for which it cannot hold, and still makes the others wait', function()
    open { tenants = rule('tenant-*', IN_EU) }
    create('tenant-big', { replicas = 5 })
    create 'tenant-a'
    assert.equal('eu', areas 'tenant-a')
    local holding, failing = rows 'tenants'
    assert.equal('holds', holding.status)
    assert.matches('^cannot hold.*rules/tenants.lua:1: for tenant%-big: 5 voters are needed', failing.status)
    assert.matches('Rule tenants cannot hold.*for tenant%-big', alerts())
  end)

  it('is not replaced in a rollback by one that has fewer future members', function()
    local function push(pattern, trial_ms)
      local files = { { name = 'rules/tenants.lua', text = rule(pattern, IN_EU) }, trial_ms and { name = 'guards/x.lua', text = ALWAYS } }
      table.sort(files, function(a, b) return a.name < b.name end)
      c:admin('policy.push', { files = files, params = {}, trial_ms = trial_ms })
      c:run(5)
    end
    c = sim.cluster { stores = { eu, eu, eu, us } }
    c:namespace 'tenant-a'
    for _, case in ipairs { { trial = 'tenant-?' }, { trial = 'tenant-*', is_kept = true } } do
      push 'tenant-?'
      push(case.trial, 60000)
      c:wait(function() return c:ask('policy.rules').rolled_back end, 100)
      c:run(10)
      assert.equal(case.trial .. ' (1 namespace)', rows('tenants').scope)
      assert.equal(case.is_kept, c:ask('policy.rules').held and true)
    end
  end)

  local TENANTS = { name = 'rules/tenants.lua', text = rule('tenant-*', IN_EU) }
  for case, earlier in pairs { ['the same rule'] = { TENANTS }, ['no rules'] = {} } do
    it('covers new namespaces after an automatic rollback to ' .. case .. ', also under a new PD leader', function()
      c = sim.cluster { stores = { us, us, us, eu, eu, eu } }
      c:admin('policy.push', { files = { { name = 'lib/unused.lua', text = 'return {}' }, earlier[1] }, params = {} })
      c:run(10)
      c:admin('policy.push', { params = {}, files = { { name = 'passes/broken.lua', text = BROKEN },
        { name = 'rules/home.lua', text = "return { except = { namespace = 'tenant-*' }, " .. IN_US .. ' }' }, TENANTS } })
      c:wait(function() return c:ask('policy.rules').rolled_back end, 200)
      for _, name in ipairs { 'tenant-a', 'shop', 'tenant-b' } do
        c:namespace(name)
        c:wait(function() return areas(name) == (name == 'shop' and 'us' or 'eu') end, 60, name .. ' is in its area')
        local leader = c:regions()[1].leader
        c:kill(leader)
        c:run(5)
        c:start(leader)
      end
      c:run(15)
      assert.matches('oops', last_error())
      assert.matches('an automatic rollback keeps the hard rules', c:ask('policy.rules').held)
      assert.same({ 'eu', 'us', 'holds' }, { areas 'tenant-a', areas 'shop', rows('tenants').status })
      local saved = {} -- by a backup
      for i, file in ipairs(c:admin('backup.read_policy').files) do saved[i] = file.name end
      assert.same({ 'lib/unused.lua', 'rules/home.lua', 'rules/tenants.lua' }, saved)
    end)
  end

  it('covers a new member at once, and leaves no regions behind when members go', function()
    c = sim.cluster { stores = 3, params = { merge = { cooldown_ms = 1000 } }, rules = { tenants = rule('tenant-*', 'voters = 3') } }
    c:run(6)
    for i = 1, 6 do
      c:namespace('tenant-' .. i)
      c:run(0.5) -- a creation starts a plan
      assert.equal(i, rows('tenants').members)
      c:run(3)
    end
    assert.equal(8, #c:admin 'region.list')
    for i = 2, 5 do c:admin('namespace.drop', { name = 'tenant-' .. i }) end
    c:wait(function() return #c:admin 'region.list' == 5 end, 300, 'the dropped ones share a region')
    c:assert_rules_hold()
  end)
end)

it('members stay on their reserved stores through random creations, drops, crashes and failing pushes', function()
  local files = { { name = 'rules/tenants.lua', text = rule('tenant-*', 'exclusive = true, ' .. IN_EU) } }
  local exists = {}
  c = sim.cluster { stores = { us, us, us, eu, eu, eu } }
  math.randomseed(c.seed)
  local function create_or_drop()
    local name = ('%s-%d'):format(math.random(3) == 1 and 'shop' or 'tenant', math.random(6))
    if exists[name] then c:admin('namespace.drop', { name = name }) else c:namespace(name) end
    exists[name] = not exists[name] or nil
  end
  local function crash()
    local store = math.random(6)
    c:kill(store)
    c:run(math.random(5))
    c:start(store)
  end
  for phase = 1, 3 do -- the second one is rolled back, and its rules are retained
    c:admin('policy.push', { files = phase == 2 and { { name = 'passes/broken.lua', text = BROKEN }, files[1] } or files, params = {} })
    if phase == 2 then c:wait(function() return c:ask('policy.rules').held end, 120, 'the rules are retained') end
    for _ = 1, 6 do
      (math.random(4) == 1 and crash or create_or_drop)()
      c:run(math.random(5))
    end
    for name in pairs(exists) do
      c:wait(function() return areas(name) == (name:find '^tenant' and 'eu' or 'us') end, 120, name .. ' is in its area')
    end
  end
  assert.matches('oops', last_error())
  c:wait(function() return not c:admin('policy.pending').waits_for end, 60, 'the rules hold')
end)

describe('a soft rule for a family', function()
  it('gives each member its own regions, and names one for which it is not met', function()
    c = sim.cluster { stores = 3 }
    for _, name in ipairs { 'tenant-a', 'tenant-b', 'tenant-c' } do c:namespace(name) end
    c:script('rules/tenants.lua', rule('tenant-*', "max_leaders = 1, split_at = function() return { 'h', 'p' } end"))
    c:settle()
    for _, name in ipairs { 'tenant-a', 'tenant-b', 'tenant-c' } do
      assert.equal(3, #c:regions(nil, name))
      assert.same({ 1, 2, 3 }, c:leaders(nil, nil, name))
    end
    assert.equal('holds', rows('tenants').status)
    c:split('x', 'tenant-b')
    c:run(10)
    assert.matches('^not met: rules/tenants.lua:1: max_leaders for tenant%-b: store %d leads 2', rows('tenants').status)
  end)
end)

it('a plan with 1,000 members stays within a tenth of its budget', function()
  local lines = { '{"type":"capture","version":1}', '{"type":"namespace","id":1,"name":"default","mode":"strong"}' }
  local function add(format, ...) lines[#lines + 1] = format:format(...) end
  local function bytes_of(n) return math.floor(n / 100), n % 100 + 2 end -- of an id; JSON has no bytes above 127
  for n = 1, 999 do
    local high, low = bytes_of(n)
    add('{"type":"namespace","id":%d,"name":"tenant-%d","mode":"strong"}', 256 * high + low, n)
  end
  for id = 1, 3 do add('{"type":"store","id":%d,"labels":{"area":"eu"},"capacity_bytes":4e12,"available_bytes":3e12}', id) end
  for n = 0, 999 do
    add('{"type":"region","id":%d,"leader":%d,"voters":[1,2,3],"age_ms":1e8,"start_key":"\\u0000\\u0000\\u%04x\\u%04x"}',
      n + 1, n % 3 + 1, bytes_of(n))
  end
  add '{"type":"end","regions":1000}\n'
  local path = os.tmpname()
  local file = assert(io.open(path, 'wb'))
  file:write(table.concat(lines, '\n'))
  file:close()
  c = sim.cluster { capture = path, limits = { instructions = 5e7 / 10 },
    rules = { tenants = rule('tenant-*', 'max_leaders = 2, ' .. IN_EU) } }
  os.remove(path)
  c:run(6)
  c:assert_rules_hold()
  assert.equal('tenant-* (999 namespaces)', rows('tenants').scope)
end)
