-- Writes to a new namespace wait for its hard rules. The load `residency` of `flotilla sim` searches the disks under faults.
local sim = require 'flotilla.sim'

local function us(zone) return { labels = { area = 'us', zone = zone } } end
local eu, par = { labels = { area = 'eu', zone = 'fra' } }, { labels = { area = 'eu', zone = 'par' } }
local IN_EU = "may_hold = function(store) return store.labels.area == 'eu' end"

local c
after_each(function() c:close() end)

-- All other keys are on the stores 1 to 3, so a new namespace begins where it must not stay.
local function open(fields)
  c = sim.cluster { stores = { us 'nyc', us 'sfo', us 'chi', eu, eu, par }, rules = {
    tenants = ("return { scope = { namespace = 'tenant-*' }, %s }"):format(fields),
    home = "return { prefer_replica = function(store) return store.labels.area == 'us' end }",
  } }
  c:run(6)
end

local function waiting()
  local by_name = {}
  for _, ns in ipairs(c:admin 'namespace.waiting') do by_name[ns.name] = ns end
  return by_name
end

local function areas(namespace) return table.concat(c:holders(nil, 'area', namespace), ' ') end

local function restart_all()
  for store = 1, 6 do c:kill(store) end
  for store = 1, 6 do c:start(store) end
  c:run(15)
end

describe('a new namespace', function()
  it('takes its first write when it has moved; one that no rule names does not wait for a plan', function()
    open(IN_EU)
    c:admin('namespace.create', { name = 'shop' })
    assert.same({}, waiting())
    c:admin('namespace.create', { name = 'tenant-a' })
    assert.is_false(waiting()['tenant-a'].is_stuck)
    c:put('k', 'v', 'tenant-a')
    assert.equal('eu', areas 'tenant-a')
    assert.same({}, waiting())
  end)

  it('still waits after a restart of all stores, and says what to do', function()
    open(IN_EU)
    c:admin('policy.pause', { repairs = true })
    c:namespace 'tenant-a'
    c:namespace('old', { origin = 'tenant-gone' })
    restart_all()
    for _, name in ipairs { 'tenant-a', 'old' } do
      assert.error_matches(function() c:put('k', 'v', name) end, 'FAILED_PRECONDITION')
      assert.matches('rule tenants forbids store %d.*run flotilla policy resume', waiting()[name].reason)
    end
    c:admin 'policy.resume'
    c:wait(function() return not next(waiting()) end, 60, 'both are admitted')
    c:put('k', 'v', 'old')
    assert.equal('eu', areas 'old')
  end)

  it('waits for the split at a prefix even on allowed stores, because both halves get the recorded replies', function()
    c = sim.cluster { stores = { eu, eu, par }, rules = {
      tenants = ("return { scope = { namespace = 'tenant-*', prefix = 'eu/' }, %s }"):format(IN_EU),
    } }
    c:run(6)
    c:admin('policy.pause', { repairs = true })
    c:admin('namespace.create', { name = 'tenant-a' })
    c:run(10)
    assert.matches('has yet to be split for rule tenants', waiting()['tenant-a'].reason)
    assert.equal(1, c:admin('policy.rules')[1].misplaced) -- a push waits for these
    c:admin 'policy.resume'
    c:wait(function() return not next(waiting()) end, 60, 'it is admitted')
    assert.equal(3, #c:regions(nil, 'tenant-a'))
  end)

  it('does not wait for replicas or zones that are missing', function()
    for _, fields in ipairs { IN_EU .. ', voters = 5', IN_EU .. ", isolate = 'zone'",
      IN_EU .. ', min_per = { zone = { ams = 1 } }', "isolate = 'rack'" } do
      open(fields)
      c:namespace 'tenant-a'
      c:wait(function() return not next(waiting()) end, 60)
      c:put('k', 'v', 'tenant-a')
      assert.equal(fields:find 'may_hold' and 'eu' or 'us', areas 'tenant-a')
      assert.matches('^cannot hold', c:admin('policy.rules')[2].status)
      c:close()
    end
  end)

  for _, has_rows in ipairs { false, true } do
    it('takes no voter from the namespaces in whose region it begins, if they ' .. (has_rows and 'have rows' or 'are empty'), function()
      c = sim.cluster { stores = { us 'nyc', eu, par } }
      c:namespace 'shop'
      if has_rows then c:put('k', 'v', 'shop') end
      c:script('rules/all.lua', ('return { %s }'):format(IN_EU))
      c:run(10)
      c:namespace 'tenant-a'
      c:wait(function() return not next(waiting()) end, 60, 'it is admitted')
      c:put('k', 'v', 'tenant-a')
      c:run(120)
      assert.equal('eu', areas 'tenant-a')
      for _, name in ipairs { 'default', 'shop' } do assert.equal(3, #c:regions(nil, name)[1].peers) end
    end)
  end

  it('moves before the rows that a rule moves, also those of the region in which it begins', function()
    c = sim.cluster { stores = { us 'nyc', us 'nyc', us 'nyc' }, params = { repair = { moves_max = 1 } } }
    for i = 10, 29 do c:put('k' .. i, 'v') end
    for i = 10, 29 do c:split('k' .. i) end
    c:admin('policy.pause', { repairs = true })
    for _, store in ipairs { eu, eu, par } do c:add(store) end
    c:script('rules/all.lua', ('return { %s }'):format(IN_EU))
    c:run(10)
    c:namespace 'tenant-a'
    c:admin 'policy.resume'
    c:wait(function() return not next(waiting()) end, 600, 'it is admitted')
    assert.equal('eu', areas 'tenant-a')
    assert.is_not.equal('eu', table.concat(c:holders('k29', 'area'), ' '))
    assert.is_true(c:moves() <= 21, c:moves() .. ' of more than 60 replicas have moved')
  end)

  it('is stuck while a replica has no allowed store; an admission outlasts restarts', function()
    open 'may_hold = function(store) return store.id == 6 end'
    c:namespace 'tenant-a'
    c:wait(function() return waiting()['tenant-a'].is_stuck end, 60)
    c:run(2)
    assert.error_matches(function() c:put('k', 'v', 'tenant-a') end, 'FAILED_PRECONDITION')
    assert.matches('3 voters are needed, but only 1 usable stores are allowed: add', waiting()['tenant-a'].reason)
    c:admin('namespace.admit', { name = 'tenant-a' })
    restart_all()
    c:put('k', 'v', 'tenant-a')
    assert.is_true(c:admin('namespace.misplaced', { name = 'tenant-a' }).is_stuck)
  end)

  it('does not wait for a rule that comes after it', function()
    c = sim.cluster { stores = { us 'nyc', us 'nyc', us 'nyc' } }
    c:namespace 'tenant-a'
    c:script('rules/tenants.lua', ("return { scope = { namespace = 'tenant-*' }, %s }"):format(IN_EU))
    c:run(10)
    c:put('k', 'v', 'tenant-a')
  end)
end)
