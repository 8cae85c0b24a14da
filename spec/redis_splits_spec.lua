-- Where the pass `splits` cuts a group of Redis keys.
local pass = require 'passes.splits'
local redis_splits = require 'lib.redis_splits'

local NAMESPACE, LIMITS = '\0\0\0\2', { max_bytes = 1000, max_ops = 100, min_bytes = 0, settle_ms = 0 }

-- Returns the key at which the pass splits a region that is too large, or why it does not.
local function cut(given)
  local region = {
    start_key = NAMESPACE .. (given.from or ''), end_key = given.to and NAMESPACE .. given.to or keys.INF,
    middle_key = NAMESPACE .. (given.middle or 'bull:mail:events') .. '\0\0001:a:b', samples = {},
    bytes = given.bytes or 8000, reads_per_s = 0, writes_per_s = given.ops or 0, age_ms = 1, contention = 0,
  }
  local function none() return {} end
  local view, key, why = { namespaces = { { id = 2, mode = given.mode or 'redis:600' } } }, nil, nil
  function view.regions() return coroutine.wrap(function() coroutine.yield(region) end) end
  local rules = { boundaries = none, list = none, at = function() return { prefs = { split_key = { given.rule } } } end }
  function rules.split_key(_, ...) return redis_splits.between_keys(view, ...) end
  pass.run({
    view = view, stores = { rules = rules }, result = { max = 1, has = function() end }, is_full = function() end,
    limits = function() return LIMITS end, take = function(_, _, proposal, reason) key, why = proposal and proposal.key, reason end,
  }, LIMITS)
  return key and key:sub(5) or why
end

describe('a group of Redis keys', function()
  it('gets a region of its own, and stays whole', function()
    assert.equal('bull:mail:', cut {})
    assert.equal('bull:mail;', cut { from = 'bull:mail:' })
    assert.matches('^one group of Redis keys', cut { from = 'bull:mail:', to = 'bull:mail;' })
  end)

  it('ends at the second colon or with a hash tag', function()
    assert.equal('bull:{mail}', cut { middle = 'bull:{mail}:events' })
    assert.equal('{mail}', cut { middle = '{mail}events' })
    assert.equal('a:b:', cut { middle = 'a:b:{c}d' })
    assert.equal('user:7', cut { middle = 'user:7' })
  end)

  it('is cut if it is huge, busy, or split already', function()
    assert.equal('bull:mail:events', cut { from = 'bull:mail:', to = 'bull:mail;', bytes = 8001 })
    assert.equal('bull:mail:events', cut { from = 'bull:mail:', to = 'bull:mail;', ops = 101 })
    assert.equal('bull:mail:events', cut { from = 'bull:mail:1' })
    assert.equal('bull:mail:events', cut { to = 'bull:mail:wait' })
  end)

  it('leaves the choice to a rule with split_key', function()
    assert.equal('bull:mail:events', cut { rule = { name = 'tenants' } })
  end)

  it('means nothing in other namespaces', function()
    assert.equal('bull:mail:events\0\0001:a:b', cut { mode = 'txn:600' })
  end)
end)
