-- Who would be full or limited, as `flotilla policy preview` says it.
local limited = dofile 'cli/lua/limited.lua'

local function key(id, rest) return '\0\0\0' .. string.char(id) .. (rest or '') end

local function region(start_key, end_key, bytes)
  return { start_key = start_key, end_key = end_key, bytes = bytes, reads_per_s = 10, writes_per_s = 5 }
end

local function preview(quotas)
  local answers = {
    ['policy.list'] = { policies = { { kind = 'quota' } } },
    ['namespace.list'] = { { id = 1, name = 'blog' }, { id = 2, name = 'shop' }, { id = 3, name = 'wiki' }, { id = 4, name = 'zoo' } },
    ['region.list'] = { region('', key(2), 1), region(key(2), key(2, 'm'), 10), region(key(2, 'm'), key(3), 100),
      region(key(3), nil, 1000) },
    ['policy.rules'] = { quotas = quotas },
  }
  local function call(name) return answers[name] end
  local report = { ok = true, warnings = {}, problems = {} }
  limited.add(report, call, limited.uses(call), tostring)
  return report
end

describe('the preview of quotas', function()
  it('warns of use beyond a limit, and says when that includes neighbours', function()
    local report = preview { namespaces = { { namespace = 'blog', file = 'a.lua', bytes = 2 },
      { namespace = 'shop', file = 'a.lua', bytes = 110, ops_per_s = 20 }, { namespace = 'zoo', file = 'b.lua', bytes = 500 } } }
    assert.same({ 'namespace shop would be full: it has 110, and a.lua allows 110',
      'namespace shop would be limited: it has 30 operations per second, and a.lua allows 20',
      'namespace zoo may be full: with its neighbours it has 1000, and b.lua allows 500' }, report.warnings)
    assert.is_true(report.ok)
  end)

  it('fails if a function does', function()
    local report = preview { error = 'quotas/a.lua:1: oops' }
    assert.same({ false, 'a quota fails: quotas/a.lua:1: oops' }, { report.ok, report.problems[1].text })
  end)
end)
