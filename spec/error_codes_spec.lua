local admin = require 'admin'
local error_codes = require 'lib.error_codes'
local verb_host = require 'lib.verb_host'

describe('host.try', function()
  ---@param message any
  ---@return kv.Host
  local function failing_with(message) return verb_host({ call = function() error(message, 0) end }, admin.call) end

  it('returns all results of a function that succeeds', function()
    assert.same({ true, 1, nil, 3 }, { failing_with('').try(function(x) return x, nil, 3 end, 1) })
  end)

  it('returns the error of a request or a verb unchanged, and its code', function()
    local message = 'REGION_NOT_FOUND: there is no region 7'
    local host = failing_with(message)
    assert.same({ false, message, 'REGION_NOT_FOUND' }, { host.try(host.call, 'region.show') })
    assert.same({ false, message, 'REGION_NOT_FOUND' }, { host.try(host.verb, 'region.show', { id = 7 }) })
    assert.has_error(function() host.call 'region.show' end, message)
  end)

  it('has no code for a bug, or for an error that is no string', function()
    for _, message in ipairs { 'verbs/x.lua:3: attempt to index a nil value', {} } do
      local host = failing_with(message)
      assert.same({ false, message }, { host.try(host.call, 'status') })
    end
  end)
end)

describe('error_codes.read', function()
  it('skips the places that Lua has put before the code', function()
    assert.same({ 'TOO_LARGE', 'a: b' }, { error_codes.read 'verbs/my verb.lua:3: lib/db.lua:12: TOO_LARGE: a: b' })
  end)

  it('skips the name of the request', function()
    assert.equal('REGION_NOT_FOUND', (error_codes.read 'region.show: REGION_NOT_FOUND: there is no region 7'))
  end)

  it('takes no code from the reason', function()
    assert.equal('CALL_FAILED', (error_codes.read 'CALL_FAILED: procedures/x.lua:3: CONFLICT: sold out'))
    assert.is_nil((error_codes.read 'the key "PERMISSION_DENIED: x" is too long'))
  end)
end)
