-- The thresholds of guards, on made-up facts. spec/sim/verdicts_spec.lua has whole trials.
local causes = require 'lib.guards.causes'
local report = require 'lib.guards.report'

local RULE = { name = 'rule r', is_rule = true, moved_bytes = 1, moved_ops_per_s = 500, splits = 0, merges = 0, at_ms = 0 }

local function with(facts, changes)
  local copy = {}
  for _, some in ipairs { facts, changes } do
    for name, value in pairs(some) do copy[name] = value end
  end
  return copy
end

describe('the guard of latency', function()
  local harm = require('guards.latency').harm
  local calm = { p99_ms = 20, ops_per_s = 100, usable = 3, sync_ms = 1, calm_ms = 600000, causes = { RULE } }

  --- Each zone is { reads per second, was_ms, is_ms }.
  local function facts(zones)
    local scope = { ops_per_s = 0, zones = {}, slowed_by = RULE }
    for name, zone in pairs(zones) do
      scope.ops_per_s = scope.ops_per_s + zone[1]
      scope.zones[name] = { ops_per_s = zone[1], reads_per_s = zone[1], effect = { read = { was_ms = zone[2], is_ms = zone[3] } } }
    end
    return with(calm, { scopes = { cluster = scope } })
  end

  local function objects(zones) return harm(calm, facts(zones)) ~= nil end

  it('needs a rise by half, and by 20 ms', function()
    assert.same({ true, false, false }, { objects { a = { 9, 40, 60 } }, objects { a = { 9, 1, 20 } }, objects { a = { 9, 100, 149 } } })
  end)

  it('objects for one zone, unless it is a stray or the others gain', function()
    assert.is_true(objects { a = { 90, 1, 1 }, b = { 10, 1, 100 } })
    assert.is_false(objects { a = { 98, 1, 1 }, b = { 2, 1, 100 } })
    assert.is_false(objects { a = { 90, 100, 1 }, b = { 10, 1, 100 } })
  end)

  it('accepts stores that are slower by the price of more redundancy', function()
    assert.is_nil((harm(calm, with(calm, { p99_ms = 100, redundancy_ms = 70 }))))
    assert.matches('p99', (harm(calm, with(calm, { p99_ms = 200, redundancy_ms = 70 }))))
  end)

  it('accepts slower stores if the callers gain, but not if they only seem to follow the leader', function()
    local now = with(facts { a = { 100, 100, 1 } }, { p99_ms = 100 })
    assert.is_nil((harm(facts { a = { 100, 0, 0 } }, now)))
    assert.matches('p99', (harm(facts { b = { 100, 0, 0 } }, now)))
  end)
end)

describe('the guard of disks', function()
  local harm = require('guards.disks').harm
  local before = { bytes = 100, stores = { a = { usable = true, free = 0.6, bytes = 30 }, b = { usable = true, free = 0.9, bytes = 70 } } }
  local function now(bytes, b)
    return { bytes = bytes, causes = { RULE }, stores = { a = { usable = true, free = 0.12, bytes = 70 }, b = b or before.stores.b } }
  end

  it('objects to moves that fill one, but not to new data or a failure', function()
    assert.same({ 'the disk of store a is 88 % full, and was 40 % full', RULE }, { harm(before, now(100)) })
    assert.is_nil((harm(before, now(230))))
    assert.is_nil((harm(before, now(100, { usable = false, free = 0.9, bytes = 0 }))))
  end)
end)

describe('the guard of refusals', function()
  local harm = require('guards.refusals').harm
  local before = { at_ms = 0, scopes = { cluster = { ops_per_s = 1000, refused_per_s = 0 } } }
  local now = { at_ms = 1, calm_ms = 1, causes = { RULE }, changed = { ['quotas/etl.lua'] = 'added' }, quotas = {},
    scopes = { cluster = { ops_per_s = 600, refused_per_s = 400 } } }

  it('blames overload on moves only if less is served, and no store or quota explains it', function()
    assert.matches('^stores refuse 400', (harm(before, now)))
    for _, other in ipairs { { scopes = { cluster = { ops_per_s = 1000, refused_per_s = 900 } } }, { calm_ms = 0 }, { causes = {} },
      { quotas = { namespaces = { { namespace = 'shop', is_limited = true } } } } } do
      assert.is_nil((harm(before, with(now, other))))
    end
  end)

  it('objects to a new limit below the connections that a user has', function()
    local function users(file) return with(now, { causes = {}, quotas = { users = { { user = 'etl', file = file, connections = 2,
      used_connections = 9 } } } }) end
    assert.matches('^user etl has 9 connections', (harm(before, users 'quotas/etl.lua')))
    assert.is_nil((harm(before, users 'quotas/old.lua')))
  end)
end)

describe('a new guard', function()
  it('gives no verdict on the facts of an earlier lib/guards.lua', function()
    local facts = { at_ms = 0, bytes = 0, p99_ms = 0, stores = { a = {} }, causes = { RULE } }
    for _, name in ipairs { 'disks', 'goals', 'latency', 'redundancy', 'refusals', 'repairs', 'splits' } do
      assert.is_nil((require('guards.' .. name).harm(facts, facts)))
    end
  end)

  it("only warns under --strict, but a user's guard with its name does not", function()
    local function refuses(row)
      local harms, _, mild = report.warnings { guards = { row } }
      return report.refuses(harms, mild)
    end
    assert.is_false(refuses { name = 'latency', found = 'slow', only_warns = true })
    assert.is_true(refuses { name = 'latency', found = 'slow' })
    assert.same({ 'guard latency: slow' }, (report.warnings { guards = { { name = 'latency', suspects = 'slow', only_warns = true } } }))
  end)
end)

describe('the tally', function()
  local function returns_after(changes)
    local now = { at_ms = 0, stores = { ['1'] = { usable = true } } }
    local tally = causes.new(now)
    for i, change in ipairs(changes) do
      changes[i] = with({ kind = 'transfer_leader', reason = 'x', region = 7, from = 1, to = 2, ops_per_s = 0 }, change)
    end
    causes.count(tally, changes, now)
    return causes.explain(tally, now).causes[1].returns[1]
  end

  it('has a cause for each decision of a pass, named by its reason', function()
    local now = { at_ms = 0, stores = {} }
    local tally, split = causes.new(now), { kind = 'split', file = 'passes/mine.lua', from = 0, ops_per_s = 0, bytes = 0 }
    causes.count(tally, { with(split, { reason = 'region 7 is odd' }), with(split, { reason = 'too large; 9 keys' }) }, now)
    local list = causes.explain(tally, now).causes
    assert.same({ 'region # is odd', 'too large', 'passes/mine.lua' }, { list[1].name, list[2].name, list[2].file })
  end)

  it('counts only the returns that the placement driver has detected, under the same load', function()
    assert.is_nil(returns_after { { to = 2 }, { to = 1 }, { to = 2 }, { to = 1 } })
    assert.equal(3, returns_after { { returns = 1 }, { returns = 2 }, { returns = 3 } })
    assert.equal(1, returns_after { { returns = 1 }, { returns = 2 }, { returns = 1 } })
    assert.equal(1, returns_after { { returns = 1 }, { returns = 2, zone = 'a' }, { returns = 3, zone = 'a' } })
  end)
end)
