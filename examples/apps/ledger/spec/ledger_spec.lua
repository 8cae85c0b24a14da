local keys = require 'flotilla.keys'
local sim = require 'flotilla.sim'

local function open(app)
  app:call('open', 'bank', true)
  for _, name in ipairs { 'ada', 'bob' } do app:call('open', name) end
  assert(app:call('transfer', 'deposit', 'bank', 'ada', 150))
  return app
end

describe('a ledger', function()
  local app
  before_each(function() app = open(sim.app '.') end)

  it('changes nothing if it refuses', function()
    local before = app:keys()
    assert.same({ nil, 'not enough money' }, { app:call('transfer', 'a', 'ada', 'bob', 151) })
    assert.same({ nil, 'there is no account eve' }, { app:call('transfer', 'a', 'ada', 'eve', 1) })
    assert.same({ nil, 'this transfer was made already' }, { app:call('transfer', 'deposit', 'bank', 'bob', 1) })
    for _, cents in ipairs { -1, 0, 0.5, '1' } do assert.is_nil((app:call('transfer', 'a', 'ada', 'bob', cents))) end
    assert.error_matches(function() app:call('open', 'ada') end, 'accounts')
    assert.same(before, app:keys())
  end)

  it('lists the newest entries first, in pages', function()
    for i = 1, 110 do app:call('transfer', 'rent ' .. i, 'ada', 'bob', 1) end
    local page, cursor = app:call('statement', 'ada')
    assert.same({ account = 'ada', number = 111, transfer = 'rent 110', cents = -1, balance = 40 }, page[1])
    assert.equal('deposit', app:call('statement', 'ada', cursor)[11].transfer)
  end)

  it('loses no cent of a large balance', function()
    app:call('transfer', 'a', 'bank', 'bob', 2 ^ 53)
    app:call('transfer', 'b', 'bank', 'bob', 1)
    assert.equal('9007199254740993LL', tostring(app:call('statement', 'bob')[1].balance))
  end)
end)

it('pays each invoice once, while callers race, the accounts are apart and a leader dies', function()
  local c = sim.cluster { stores = 3 }
  local app = open(c:app '.')
  c:split(keys.encode('accounts', 'bob'), 'app')
  local payers = app:callers(3, function()
    for invoice = 1, 20 do app:call('transfer', 'invoice ' .. invoice, 'ada', 'bob', 5) end
  end)
  c:run(0.05)
  c:kill(c:leaders(keys.encode('accounts', 'ada'), nil, 'app')[1])
  payers:wait()
  assert.same({ 50, 100 }, { app:call('statement', 'ada')[1].balance, app:call('statement', 'bob')[1].balance })
  c:close()
end)
