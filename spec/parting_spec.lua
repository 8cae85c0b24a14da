-- When a turn of lib/parting.lua ends, and when nothing waits for it. spec/sim/counts_spec.lua has the order of the turns.
local answer = require 'lib.answer'
local parting = require 'lib.parting'

describe('a turn of apart_from', function()
  local shared, yielding, named

  before_each(function()
    shared = {}
    yielding = { id = u64(2), peers = {}, related = { yields = true, moves = {} } }
    named = { id = u64(3), peers = {}, related = { moves = {} } }
  end)

  -- Makes a plan in which these regions want to move to store 9. Returns those that may, and whether balance waits.
  local function plan(seconds, regions, is_full)
    local round, taken = { shared = shared, result = answer.new(16), view = { now = 1000 * seconds }, stores = { rules = {} } }, {}
    function round.view.region(_, id) return id == yielding.id and yielding or named end
    function round.stores.rules.at(_, region) return { prefs = region } end
    function round.take(_, ...) return round.result:add(...) end
    for _, region in ipairs(regions) do
      taken[#taken + 1] = parting.take(round, region, { to = u64(9), reason = 'apart' }, 10000) and region or nil
    end
    parting.advance(round, not is_full)
    return { taken, parting.why_balance_waits(round) ~= nil }
  end

  it('lasts while its move is under way', function()
    assert.same({ {}, true }, plan(0, { named, yielding }))
    assert.same({ { yielding }, true }, plan(10, { named, yielding }))
    yielding.to = u64(9)
    for seconds = 15, 100, 5 do assert.same({ {}, true }, plan(seconds, { named })) end
    yielding.to, yielding.peers = nil, { { store = u64(9) } }
    for seconds = 105, 110, 5 do assert.same({ {}, true }, plan(seconds, { named })) end
    assert.same({ { named }, true }, plan(115, { named }))
    assert.same({ {}, true }, plan(140, {}))
    assert.same({ {}, false }, plan(145, {}))
  end)

  it('holds nothing back if its moves keep failing', function()
    plan(0, { yielding })
    for seconds = 10, 125, 5 do assert.same({ { yielding }, true }, plan(seconds, { named, yielding })) end
    assert.same({ { named, yielding }, false }, plan(130, { named, yielding }))
  end)

  it('is not lost while other moves leave no room', function()
    plan(0, { yielding })
    plan(30, {}, --[[ is_full ]] true)
    assert.same({ { yielding }, true }, plan(35, { yielding }))
  end)

  it('does not hold balance back if `moves` slows it down', function()
    yielding.related.moves = { {} }
    assert.same({ {}, false }, plan(0, { yielding }))
  end)
end)
