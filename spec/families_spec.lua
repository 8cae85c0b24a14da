local families = require 'lib.families'

-- Returns all texts of up to `length` of these characters.
local function texts(characters, length)
  local all = { '' }
  for _, text in ipairs(all) do
    for c in (#text < length and characters or ''):gmatch '.' do all[#all + 1] = text .. c end
  end
  return all
end

local function as_lua(pattern) return '^' .. pattern:gsub('.', { ['*'] = '.*', ['?'] = '.', ['-'] = '%-' }) .. '$' end

describe('a pattern', function()
  it('lists its members in the order of their names', function()
    local namespaces = { default = {}, ['tenant-b'] = {}, ['tenant-a'] = {}, ['tenant-'] = {}, tenants = {}, ['my-tenant-a'] = {} }
    assert.same({ 'tenant-', 'tenant-a', 'tenant-b' }, families.members('tenant-*', namespaces))
    assert.same({ 'tenant-a', 'tenant-b' }, families.members('tenant-?', namespaces))
    assert.same({ 'tenants' }, families.members('tenants', namespaces))
    assert.same({}, families.members('tenant', namespaces))
  end)

  it("leaves out Flotilla's own namespaces", function()
    local namespaces = { default = {}, ['http-idempotency'] = {}, ['http-idempotency-records'] = {}, ['restoring-a-0123abcd'] = {} }
    assert.same({ 'default' }, families.members('*', namespaces))
    assert.is_true(families.matches('http-idempotency', 'http-idempotency'))
  end)

  it('is refused if no name can match it', function()
    assert.is_nil(families.why_invalid 'tenant_?-*')
    assert.is_nil(families.why_invalid 'tenant-a')
    assert.matches('a glob, not a Lua pattern', families.why_invalid '^tenant%-%d+')
    for pattern, odd in pairs { ['tenant-.*'] = '"."', ['Tenant-*'] = '"T"', ['t[0-9]*'] = '"["', ['a *'] = 'a space' } do
      assert.matches('no namespace has ' .. odd, families.why_invalid(pattern), 1, true)
    end
    assert.matches('at most 64', families.why_invalid(('a'):rep(64) .. '*'))
  end)

  it('is narrower than one that has all its names, and more', function()
    assert.is_true(families.is_narrower('tenant-eu-*', 'tenant-*'))
    assert.is_true(families.is_narrower('tenant-a', 'tenant-?'))
    assert.is_false(families.is_narrower('tenant-*', 'tenant-*'))
    assert.is_false(families.is_narrower('*-eu', 'tenant-*'))
  end)

  it('matches, overlaps and contains as its names say', function()
    local patterns, names, members = texts('a-*?', 3), texts('a-b', 4), {}
    for _, pattern in ipairs(patterns) do
      members[pattern] = {}
      for _, name in ipairs(names) do
        members[pattern][name] = name:find(as_lua(pattern)) and true
        assert(families.matches(pattern, name) == (members[pattern][name] or false), pattern .. ' ' .. name)
      end
    end
    for _, a in ipairs(patterns) do
      for _, b in ipairs(patterns) do
        local some, all = false, true
        for name in pairs(members[a]) do some, all = some or members[b][name] or false, all and members[b][name] end
        assert(families.overlap(a, b) == some and (all or not families.is_narrower(a, b)), a .. ' ' .. b)
        assert(not some or families.matches(a, families.common(a, b)) and families.matches(b, families.common(a, b)), a .. ' ' .. b)
      end
    end
  end)

  it('does not backtrack', function() assert.is_false(families.matches(('*a'):rep(31) .. 'b', ('a'):rep(64))) end)
end)
