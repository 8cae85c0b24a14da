-- Dry runs, and the merges and drains that rely on them.
local sim = require 'flotilla.sim'

describe('six stores in three zones', function()
  local c, left, right

  local function twin(id) return (id + 2) % 6 + 1 end -- the other store of its zone
  local function calm() c:wait(c.is_healthy) end

  -- Makes the regions `left` and `right`.
  local function start(rule)
    local stores = {}
    for i = 1, 6 do stores[i] = { zone = ({ 'c', 'a', 'b' })[i % 3 + 1] } end
    c = sim.cluster { stores = stores, rules = { own = rule }, params = { merge = { merges_max = 0 } } }
    c:put('n', 'kept')
    left, right = c:split('g').id, c:split('m').id
    c:settle(20)
  end

  local function show(id) return c:admin('region.show', { id = id }) end

  -- Moves `right` off all stores of `left`.
  local function separate()
    for _, peer in ipairs(show(left).peers) do
      pcall(c.admin, c, 'region.move', { id = right, from = peer.store, to = twin(peer.store) })
      calm()
    end
  end

  local function merge()
    local state = {}
    local function step()
      state = c:admin('region.merge_step', { id = left, boundary = state.boundary })
      return state.merged
    end
    c:wait(step, 120)
    assert.truthy(step()) -- as after a lost answer
    assert.same({ 2, 'kept' }, { #c:regions(), c:get 'n' })
  end

  after_each(function() c:close() end)

  it('give each dry run the verdict of the real verb, and record no proposal for it', function()
    start 'return { may_hold = function(s) return s.id ~= 6 end }'
    c:admin('policy.pause')
    local verdicts = { [true] = 0, [false] = 0 }
    for i = 1, 36 do
      local a, b = i % 6 + 1, math.ceil(i / 6)
      for _, call in ipairs {
        { 'region.move', { id = right, from = a, to = b } }, { 'region.transfer_leader', { id = right, store = a } },
        { 'region.split', { key = 'a' .. a } }, { 'region.cancel', { id = right } },
      } do
        calm()
        local verb, arguments, proposals = call[1], call[2], #c:proposals {}
        arguments.dry_run = true
        local would, why_not = pcall(c.admin, c, verb, arguments)
        assert.equal(proposals, #c:proposals {})
        arguments.dry_run = nil
        local did, why = pcall(c.admin, c, verb, arguments)
        assert.equal(did or why:match '%u%u+: .*', would or why_not:match '%u%u+: .*')
        verdicts[did] = verdicts[did] + 1
        if did then c:run(2) end
      end
    end
    assert.is_true(verdicts[true] > 10 and verdicts[false] > 10)
    local forced = c:admin('region.move', { id = left, to = 6, force = true, dry_run = true })
    assert.matches('rule own', forced.overrides)
    assert.is_nil(show(left).forced)
  end)

  it('merge regions that share no store, within a rule that isolates zones', function()
    start "return { isolate = 'zone' }"
    c:admin('policy.pause')
    separate()
    local moves = c:moves()
    assert.matches('^move region', c:admin('region.merge', { id = left, dry_run = true }).would[3].what)
    assert.error_matches(function() c:admin('region.merge', { id = left }) end, '`flotilla region merge %d+` aligns')
    merge()
    assert.equal(moves + 3, c:moves())
    c:assert_rules_hold()
  end)

  it('keep balance from both regions of a merge', function()
    start()
    c:admin('policy.pause')
    separate()
    c:admin('region.release', { id = right })
    c:admin('policy.resume')
    c:admin('region.merge_step', { id = left })
    local text = require('lib.replay').capture(function(...) return c:ask(...) end, error)
    for _, id in ipairs { left, right } do assert.matches('"region","id":' .. id .. ',[^\n]*"cooldown_ms"', text) end
    merge()
  end)

  it('merge regions with learners, which return', function()
    start 'return { learners = 1 }'
    merge()
    c:wait(function() return #show(left).peers == 4 end)
  end)

  it('move nothing for a merge that a rule forbids, or with another neighbour', function()
    start "return { scope = { prefix = 'x' }, isolate = 'zone' }"
    local moves = c:moves()
    assert.error_matches(function() c:admin('region.merge_step', { id = right }) end, 'the scope of a rule')
    assert.error_matches(function() c:ask('region.merge', { id = 1, right = right }) end, 'another neighbour')
    assert.equal(moves, c:moves())
  end)

  it('report no merge if another region has taken the neighbour', function()
    start()
    c:admin('policy.pause')
    separate()
    local boundary = c:admin('region.merge_step', { id = left }).boundary
    calm()
    local between = c:split('i').id
    c:wait(function() return c:admin('region.merge_step', { id = between }).merged end, 120)
    assert.error_matches(function() c:admin('region.merge_step', { id = left, boundary = boundary }) end, 'split meanwhile')
  end)

  it('drain a zone', function()
    start()
    local found = c:admin('store.drain', { label = 'zone=b', dry_run = true })
    assert.same({ { 2, 5 }, 3, 0, 'up' }, { found.stores, found.replicas, found.stuck, c:stores()[2].state })
    c:admin('store.drain', { label = 'zone=b' })
    c:settle(20)
    assert.same({ 'a', 'c' }, c:holders('', 'zone'))
    assert.equal(3, c:admin('store.drain', { label = 'zone=a', dry_run = true }).stuck)
  end)

  it('name the rule that keeps a drain from ending', function()
    start "return { isolate = 'zone' }"
    assert.equal(0, c:admin('store.drain', { id = 2, dry_run = true }).stuck)
    assert.matches('take 3 of the replicas.*rule own', c:admin('store.drain', { label = 'zone=b', dry_run = true }).note)
  end)
end)
