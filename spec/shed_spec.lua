local shed = require 'lib.shed'

describe('the cut of a region whose requests go to its first keys', function()
  local function region(sample_count)
    local samples = {}
    for i = 1, sample_count do samples[i] = ('k%02d'):format(i) end
    return { start_key = 'k00', middle_key = 'k99', samples = samples }
  end

  it('gives the small part to the first piece', function()
    assert.same({ 'k09', 0.25 }, { shed.cut(region(32), 0.5, 0.25) })
  end)

  it('counts the missing samples for the first key', function()
    assert.same({ 'k01', 0.25 }, { shed.cut(region(24), 0.5, 0.25) })
  end)
end)

-- Store 1 leads a busy region, which also has replicas on 2 and 3. Store 5 is to lead it, and is in the zone of store 2.
describe('a trade of three stores in a scattered scope', function()
  local ZONES = { 'a', 'b', 'c', 'a', 'b', 'c' }
  local stores, shares

  before_each(function()
    stores, shares = {}, {}
    for id in ipairs(ZONES) do stores[id], shares[id] = { id = id }, { leaders = 2, regions = 6 } end
  end)

  -- The first of the stores leads.
  local function piece(name, reads, ...)
    local made = { name = name, reads = reads, writes = 0, leader = stores[...], holds = {}, peers = {}, movable = true,
      scatter = {}, shares = shares }
    for i, id in ipairs { ... } do made.holds[stores[id]], made.peers[i] = {}, stores[id] end
    return made
  end

  -- Returns the steps as text, if store 5 has these regions. A replica may move only within its zone.
  local function trade(share)
    local search = setmetatable({ ranks = 0, share_of = function() return share end, may_take_lead = function() return true end,
      may_take_replica = function(_, _, from, to) return ZONES[from.id] == ZONES[to.id] end }, shed)
    local step, texts = search:trade_of_three(piece('busy', 100, 1, 2, 3), stores[1], stores[5]), {}
    while step do
      texts[#texts + 1] = step.piece.name .. (step.from and (' moves %d -> %d'):format(step.from.id, step.to.id) or '')
        .. (step.leads and (' led by %d'):format(step.to.id) or '')
      step = step.back
    end
    return table.concat(texts, ', ')
  end

  it('gives a leader back to the giver, and a replica to the third store', function()
    assert.equal('busy moves 2 -> 5 led by 5, idle led by 1, held moves 5 -> 2',
      trade { piece('far', 1, 5, 4, 6), piece('held', 1, 4, 5, 6), piece('idle', 1, 5, 1, 6) })
  end)

  it('gives nothing back to a store with the larger share', function()
    local share = { piece('held', 1, 4, 5, 6), piece('idle', 1, 5, 1, 6) }
    shares[1].leaders = 3
    assert.equal('busy moves 2 -> 5 led by 5, held moves 5 -> 2', trade(share))
    shares[2].regions = 7
    assert.equal('busy moves 2 -> 5 led by 5', trade(share))
    shares[1].leaders = 2
    assert.equal('busy moves 2 -> 5 led by 5, idle led by 1', trade(share))
  end)

  it('is not made if a share would suffer, or if the region that comes back is as busy', function()
    assert.equal('', trade { piece('held', 1, 4, 5, 6) })
    assert.equal('', trade { piece('idle', 1, 5, 1, 6) })
    assert.equal('', trade { piece('held', 1, 4, 5, 6), piece('idle', 100, 5, 1, 6) })
  end)
end)
