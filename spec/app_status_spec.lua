local status = require 'lib.app_status'

local function counts(procedure, more)
  local all = {
    namespace = 'shop', procedure = procedure, outcomes = {}, buckets = {}, runs = 0, over_regions = 0, waiters = 0, failing_timers = 0,
    run_seconds = 0, budget = 0, error = '', error_at_ms = 0,
  }
  for name, value in pairs(more) do all[name] = value end
  return all
end

-- `answers`: by store; a text is an error, and false means that the store is down.
local function host_of(answers)
  return {
    call = function(request, arguments)
      if request == 'store.procedures' then
        return type(answers[arguments.id]) == 'table' and answers[arguments.id] or error(answers[arguments.id])
      end
      local stores = { { id = 99, state = 'gateway' } }
      for id, answer in ipairs(answers) do stores[#stores + 1] = { id = id, state = answer and 'up' or 'down', last_heartbeat_ms = 0 } end
      return stores
    end,
  }
end

describe('app.status', function()
  it('adds up the stores, and keeps the newest error', function()
    local old, new = { namespace = 'shop', revision = 1 }, { namespace = 'shop', revision = 2 }
    local result = status({}, host_of {
      { apps = { new, new }, procedures = {
        counts('pay', { outcomes = { OK = 96, CALL_FAILED = 2, CONFLICT = 2 }, buckets = { 0, 0, 100 }, budget = 0.101, run_seconds = 0.4,
          error = 'new', error_at_ms = 9 }),
      } },
      { apps = { old }, procedures = {
        counts('pay', { outcomes = { CALL_REFUSED = 97, CALL_OVER_BUDGET = 3 }, buckets = { 0, 0, 0, 0, 100 }, waiters = 5,
          error = 'old', error_at_ms = 8 }),
        counts('', { outcomes = { NOT_FOUND = 1 } }),
      } },
      { apps = { new }, procedures = {} },
    })
    assert.same({ { namespace = 'shop', revision = 2, stores = { 1, 3 } }, { namespace = 'shop', revision = 1, stores = { 2 } } },
      result.apps)
    local unknown, pay = unpack(result.procedures)
    assert.same({ '(unknown)', 1 }, { unknown.procedure, unknown.failed })
    assert.same({ 200, 96, 99, 2, 3, 5 }, { pay.calls, pay.ok, pay.refused, pay.failed, pay.over_budget, pay.waiters })
    assert.same({ 0.004, 0.016, 2, 11, 'new' }, { pay.p50_ms, pay.p99_ms, pay.run_ms, pay.budget_percent, pay.last_error })
  end)

  it('names the stores that do not answer, but fails without the right', function()
    assert.same({ { store = 1, why = 'it sends no heartbeats' }, { store = 2, why = 'UNIMPLEMENTED: too old' } },
      status({}, host_of { false, 'UNIMPLEMENTED: too old' }).missing)
    assert.error_matches(function() status({}, host_of { 'PERMISSION_DENIED: no' }) end, 'PERMISSION_DENIED')
  end)
end)
