-- Tests flotilla.sim itself: time, random numbers, networks and failures.
local sim = require 'flotilla.sim'
local small = require 'spec.sim.small'

-- Runs a cluster with this seed. Returns its description and the hash of its events.
local function run_cluster(seed)
  local c = small { seed = seed, stores = 4 }
  c:load { keys = 600, seconds = 10, reads = 0.3 }
  c:kill(2)
  c:run(60)
  c:start(2)
  c:run(30)
  local description, hash = c:describe(), c:hash()
  c:close()
  return description, hash
end

describe('flotilla.sim', function()
  it('repeats every event for the same seed, and not for another seed', function()
    local description, hash = run_cluster(7)
    local description_again, hash_again = run_cluster(7)
    assert.equal(description, description_again)
    assert.equal(hash, hash_again)
    assert.not_equal(hash, (select(2, run_cluster(8))))
  end)

  it('partitions a network: the majority continues, the minority answers nothing', function()
    local c = sim.cluster { stores = 5 }
    c:put('k', 'before')
    local holders = {}
    for _, peer in ipairs(c:regions()[1].peers) do holders[#holders + 1] = peer.store end
    local alone, others = { holders[1] }, {}
    for id = 1, 5 do
      if id ~= holders[1] then others[#others + 1] = id end
    end
    -- one replica is cut off: the other two are a majority
    c:partition(alone, others)
    c:run(10)
    c:put('k', 'after')
    assert.not_equal(holders[1], c:regions()[1].leader)
    -- now these two are cut off from each other too
    c:partition({ holders[2] }, { holders[3] })
    c:run(10)
    assert.has_error(function() c:put('k', 'nobody can decide') end)
    c:heal()
    c:run(10)
    assert.is_truthy(c:get 'k')
    c:close()
  end)

  it('describes the cluster when a wait times out', function()
    local c = sim.cluster()
    local ok, why = pcall(c.wait, c, function() return false end, 5, 'a miracle')
    assert.is_false(ok)
    assert.matches('a miracle: not within 5 s\nat %d+ s\n  store 1 in a: up, 1 regions, leads', why)
    assert.has_error(function() c:run '10m' end, 'c:run() takes a number of seconds, not "10m"')
    assert.has_error(function() c:kill(9) end, 'there is no store 9')
    assert.has_error(function() c:admin('store.drain', { id = 17 }) end)
    assert.is_nil(c:get 'nothing')
    c:close()
    assert.has_error(function() c:run(1) end, 'the cluster is closed')
  end)
end)
