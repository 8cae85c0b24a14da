-- `quota list` joins the report of the quotas with the throttles, and `namespace limit` checks its arguments.
local verbs = {}
for _, verb in ipairs(require 'lib.verbs.quotas') do verbs[verb.name] = verb end

local function list(report, namespace)
  local answers = { ['policy.rules'] = { quotas = report }, ['namespace.list'] = { { id = 2 }, { id = 3 } } }
  return verbs['quota.list'].run({ namespace = namespace }, { call = function(request) return answers[request] end })
end

describe('quota list', function()
  it('is empty without quotas', function() assert.same({ namespaces = {}, users = {}, warnings = {} }, list(nil)) end)

  it('says how close each namespace and user is to its limits', function()
    local quotas = list { warn = 0.5, namespaces = {
      { namespace = 'a', file = 'f', bytes = 100, used_bytes = 49, used_ops_per_s = 1e6 },
      { namespace = 'b', file = 'f', bytes = 100 },
      { namespace = 'c', file = 'f', cores = 2, used_cores = 1 },
      { namespace = 'd', file = 'f', ops_per_s = 10, used_ops_per_s = 1, is_limited = true },
      { namespace = 'e', file = 'f', bytes = 100, used_bytes = 97, is_full = true, is_limited = true },
    }, users = {
      { connections = 4, used_connections = 1 }, { connections = 4, used_connections = 2 }, { connections = 4, used_connections = 4 },
    } }
    local function states(rows)
      for i, row in ipairs(rows) do rows[i] = row.state end
      return rows
    end
    assert.same({ 'ok', 'ok', 'near', 'limited', 'full' }, states(quotas.namespaces))
    assert.same({ 'ok', 'near', 'limited' }, states(quotas.users))
  end)

  it('shows a throttle that the report does not have yet, and leaves out those that have ended', function()
    local rows = list {
      namespaces = { { namespace = 'ended', ops_per_s = 5 }, { namespace = 'shop', file = 'f', ops_per_s = 50, cores = 2 } },
      throttles = { { id = 2, namespace = 'shop', ops_per_s = 70, cores = 1 }, { id = 3, namespace = 'new', weight = 0.1 },
        { id = 4, namespace = 'dropped', cores = 1 } },
    }.namespaces
    assert.same({ 2, 'new', 0.1 }, { #rows, rows[1].namespace, rows[1].weight })
    assert.same({ 50, 1, 1 }, { rows[2].ops_per_s, rows[2].cores, rows[2].weight })
  end)

  it('shows one namespace without the users', function()
    local quotas = list({ namespaces = { { namespace = 'a', file = 'f' }, { namespace = 'b', file = 'f' } }, users = { {} } }, 'b')
    assert.same({ 1, 'b', 0 }, { #quotas.namespaces, quotas.namespaces[1].namespace, #quotas.users })
  end)
end)

describe('namespace limit', function()
  local function request_for(arguments)
    local sent
    verbs['namespace.limit'].run(arguments, { call = function(_, request) sent = request return {} end })
    return sent
  end

  it('lasts an hour by default', function()
    assert.same({ name = 'a', cores = 1, duration = '1h' }, request_for { name = 'a', cores = 1 })
  end)

  it('lifts a throttle only on request', function()
    assert.same({ name = 'a', duration = '0' }, request_for { name = 'a', lift = true })
    assert.error_matches(function() request_for { name = 'a', duration = '1h' } end, 'give %-%-ops%-per%-s')
    assert.error_matches(function() request_for { name = 'a', cores = 1, duration = '0s' } end, '%-%-lift ends one')
    assert.error_matches(function() request_for { name = 'a', cores = 1, lift = true } end, 'leave out %-%-lift')
  end)
end)
