-- Splits, merges and leader transfers by an administrator: a repeat succeeds, and a change of the PD leader is no error.
local small = require 'spec.sim.small'

describe('a change of a region', function()
  ---@type Sim.Cluster
  local c

  before_each(function()
    c = small { stores = 3, params = { merge = { merges_max = 0 } } }
    c:namespace('users', { mode = 'hash' })
    c:settle()
    c:admin('policy.pause')
    c:split 'a'
  end)
  after_each(function() c:close() end)

  local function leader_of(id) return c:admin('region.show', { id = id }).leader end

  -- Begins to transfer the leadership of region 1, and lets some time pass, so that it ends during the next command.
  local function depose(round)
    c:run(2 + round * 0.13)
    c:admin('region.transfer_leader', { id = 1, store = leader_of(1) % 3 + 1, wait_ms = 0 })
    c:run(round % 4 * 0.01)
  end

  it('gives a split at a boundary the result of the split that has made it', function()
    local first = c:admin('region.split', { key = 'm' })
    local regions, proposals = #c:regions(), #c:proposals {}
    assert.same(first, c:admin('region.split', { key = 'm' }))
    local dry_run = c:admin('region.split', { key = 'm', dry_run = true })
    assert.equal(('do nothing: region %d begins there'):format(first.new_region), dry_run.would)
    assert.same({ regions, proposals }, { #c:regions(), #c:proposals {} })
  end)

  it('answers a split during which the PD leader changes', function()
    for round = 1, 12 do
      local key = ('k%02d'):format(round)
      depose(round)
      local result = c:admin('region.split', { key = key })
      assert.same({ 'done', result.new_region }, { result.outcome, c:split(key).id })
    end
  end)

  it('cuts only once in a hash namespace', function()
    c:split('', 'users')
    for round = 1, 12 do
      local before = #c:admin 'region.list'
      depose(round)
      assert.equal('done', c:admin('region.split', { key = 'k' .. round, namespace = 'users' }).outcome)
      c:run(3)
      assert.equal(before + 1, #c:admin 'region.list')
    end
  end)

  it('answers a merge during which the PD leader changes, and merges only one neighbour', function()
    local id, long = c:split('a').id, ('k'):rep(100)
    for round = 1, 13 do c:split(('%s%02d'):format(long, round)) end
    for round = 1, 12 do
      local before = #c:admin 'region.list'
      depose(round)
      assert.same({ region = id, accepted = true, outcome = 'done' }, c:admin('region.merge', { id = id }))
      c:run(3)
      assert.equal(before - 1, #c:admin 'region.list')
    end
  end)

  it('answers a leader transfer during which the PD leader changes', function()
    local id = c:split('a').id
    for round = 1, 12 do
      local to = leader_of(id) % 3 + 1
      depose(round)
      assert.same({ region = id, accepted = true, outcome = 'done' }, c:admin('region.transfer_leader', { id = id, store = to }))
      c:run(2)
      assert.equal(to, leader_of(id))
    end
  end)
end)

it('a namespace whose large writes delay another one gets its own region, and keeps it', function()
  local c = small { stores = 3, params = { split = { max_bytes = 2 ^ 26 }, merge = { cooldown_ms = 0 } } }
  finally(function() c:close() end)
  c:namespace 'blobs'
  c:settle()
  local function regions_after(bytes)
    c:load { keys = 10, rate = 200, seconds = 15, background = true }
    c:load { namespace = 'blobs', keys = 2, rate = 13, seconds = 15, bytes = bytes }
    c:run(120)
    return #c:regions()
  end
  assert.equal(1, regions_after(100))
  assert.equal(2, regions_after(70000))
  assert.not_equal(c:regions('user')[1].id, c:regions('user', 'blobs')[1].id)
end)
