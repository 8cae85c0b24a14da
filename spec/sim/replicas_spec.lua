-- Each region gets the number of replicas that its namespace requires. A faulty policy cannot leave it with fewer: the
-- placement driver refuses such proposals.
local small = require 'spec.sim.small'

-- A policy that tries to remove replicas of healthy regions. It proposes a move without a target store, then to make
-- the replica a learner, and then to remove it.
local greedy = [[
return { api = 1, name = 'pd', version = '1.0.0', kind = 'placement',
  params = { rest_ms = { type = 'number', default = 1, doc = 'the config has it' } }, plan = function(view)
  local proposals = {}
  local function add(kind, region, from) proposals[#proposals + 1] = { kind = kind, region = region, from = from, reason = 'fewer' } end
  for region in view:regions { quorum = true } do
    for _, peer in ipairs(region.peers) do
      if not peer.leader and not region.busy then
        if peer.learner then add('remove', region, peer.store)
        elseif region.from then add('swap', region, region.from)
        else add('move', region, peer.store) end
        break
      end
    end
  end
  return proposals
end }
]]

local function voters(region)
  local count = 0
  for _, peer in ipairs(region.peers) do count = count + (peer.role == 'voter' and 1 or 0) end
  return count
end

describe('a region', function()
  it('keeps the configured replicas, unless an administrator uses force', function()
    local c = small { stores = 4 }
    c:load { keys = 200, seconds = 10 }
    c:settle()
    c:script('pd.lua', greedy)
    c:run(120)
    for _, region in ipairs(c:regions()) do assert.equal(3, voters(region)) end
    local refused = c:proposals { kind = 'move', accepted = false }
    assert.is_true(#refused > 0, c:describe())
    assert.matches('2 replicas would be left, 3 are required', refused[#refused].verdict)

    -- an administrator removes the replica of a follower: first without force, then with it
    local region = c:regions()[1]
    local from
    for _, peer in ipairs(region.peers) do from = peer.store ~= region.leader and peer.store or from end
    assert.has_error(function() c:admin('region.move', { id = region.id, from = from }) end)
    c:admin('region.move', { id = region.id, from = from, force = true })
    c:wait(function() return voters(c:regions()[1]) == 2 end, 60, 'a replica has gone')
    local forced = c:proposals { kind = 'move', accepted = true }
    assert.matches('with force', forced[#forced].reason)
    c:close()
  end)

  it('gets the number of replicas of its namespace', function()
    local c = small { stores = 5 }
    -- Returns, as text, how many voters these regions have: region 1, and the region of the key `k` in each namespace.
    local function voter_counts()
      local found = { voters(c:admin('region.show', { id = 1 })) }
      for _, name in ipairs { 'default', 'accounts', 'later' } do
        found[#found + 1] = voters(c:ask('region.at', { namespace = name, key = 'k' }))
      end
      return table.concat(found, ' ')
    end
    local function wait_for_counts(expected)
      c:wait(function() return c:is_healthy() and voter_counts() == expected end, 300, expected)
    end
    c:admin('namespace.create', { name = 'accounts', replicas = 5 })
    c:admin('namespace.create', { name = 'later' })
    wait_for_counts '5 3 5 3'
    c:kill(5) -- store 5 may be the PD leader; its successor must know the numbers of replicas too
    c:run(20)
    c:start(5)
    wait_for_counts '5 3 5 3'
    c:admin('namespace.alter', { name = 'accounts', replicas = 1 })
    wait_for_counts '3 3 1 3'
    c:admin('namespace.alter', { name = 'accounts', replicas = 0 }) -- 0: the default
    wait_for_counts '3 3 3 3'
    c:close()
  end)
end)

it('a drain ends although its store was about to get the only replica of a region', function()
  local c = small { stores = 3, params = { repair = { replicas = 1 }, balance = { moves_max = 0 } } }
  local id = c:split('k').id
  c:settle()
  local shipped = c.scripts['passes/steps.lua']
  c:script('passes/steps.lua', [[-- flotilla: passes/steps.lua
    return { name = 'steps', run = function(round) -- as the shipped one, but it transfers no leader
      for region in round.view:regions { moving = true } do
        local step = require('move').step(region, round.stores, { patience_ms = math.huge }, 0)
        round.result:add(region, step and step.kind ~= 'transfer_leader' and step or nil, 'waits')
      end
    end }]])
  local from = c:leaders('k')[1]
  local to = from % 3 + 1
  c:admin('region.move', { id = id, from = from, to = to })
  c:wait(function() return voters(c:regions('k')[1]) == 2 end)
  c:admin('store.drain', { id = to })
  c:script('passes/steps.lua', shipped)
  c:wait(function() return #c:regions_on(to) == 0 end, 30, 'the store is empty')
  assert.same({ from }, c:holders 'k')
  c:close()
end)
