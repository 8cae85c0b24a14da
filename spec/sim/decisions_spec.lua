-- The decisions of a whole cluster: they outlive its PD leader, and can be filtered.
local sim = require 'flotilla.sim'

describe('decisions', function()
  local c
  after_each(function() c:close() end)

  -- Returns what administrators have proposed, the newest first.
  local function listed(filter)
    local words = {}
    filter.by = filter.by or 'spec'
    for i, row in ipairs(c:admin('policy.decisions', filter)) do words[i] = row.kind end
    return table.concat(words, ' ')
  end

  it('outlive a handover of the PD leadership, and a crash of all stores', function()
    c = sim.cluster()
    c:admin('region.split', { key = 'm' })
    c:admin('region.transfer_leader', { id = 1, store = c:regions()[1].leader % 3 + 1 })
    assert.equal('transfer_leader split', listed {})
    for id = 1, 3 do c:kill(id) end
    for id = 1, 3 do c:start(id) end
    c:run(20)
    assert.equal('transfer_leader split', listed {})
  end)

  it('are filtered', function()
    c = sim.cluster()
    local right = c:admin('region.split', { key = 'm' }).new_region
    c:run(30)
    pcall(c.admin, c, 'region.move', { id = right, from = 2, to = 77 })
    assert.equal('move split', listed {})
    assert.equal('split', listed { region = 1 })
    assert.equal('split', listed { kind = 'split', limit = 1 })
    assert.equal('move', listed { store = 2 })
    assert.equal('move', listed { store = 77 })
    assert.equal('move', listed { refused = true })
    assert.equal('move', listed { since = '10s' })
    assert.equal('', listed { by = 'rules' })
    assert.equal('', listed { region = 1, refused = true })
  end)
end)
