-- Leader transfers by an administrator.
local small = require 'spec.sim.small'

-- A policy that proposes nothing, so that only the administrator transfers leaders. It declares the unused parameter
-- `rest_ms`: small.lua sets it, and a node refuses a policy that lacks a configured parameter.
local idle = [[
return { api = 1, name = 'pd', version = '1.0.0', kind = 'placement',
  params = { rest_ms = { type = 'number', default = 1, doc = 'the config has it' } }, plan = function() return {} end }
]]

describe('region.transfer_leader', function()
  it('is not repeated when the leadership returns at once', function()
    local c = small { stores = 3 }
    c:put('k', 'v')
    c:script('pd.lua', idle)
    local id = c:admin('region.split', { key = 'm' }).new_region
    c:run(3)
    local home = c:leaders('m')[1]
    for _ = 1, 12 do
      c:admin('region.transfer_leader', { id = id, store = home % 3 + 1 })
      c:admin('region.transfer_leader', { id = id, store = home })
      c:run(2.03) -- so that the transfers begin at other times between two ticks
      assert.same({ home }, c:leaders 'm')
    end
    c:close()
  end)

  it('works at once after another store has become the PD leader', function()
    local c = small { stores = 3 }
    c:put('k', 'v')
    c:script('pd.lua', idle)
    local id = c:admin('region.split', { key = 'm' }).new_region
    for _ = 1, 12 do
      local pd_leader, other_leader
      for _, region in ipairs(c:regions()) do
        if region.id == 1 then pd_leader = region.leader elseif region.id == id then other_leader = region.leader end
      end
      -- Both leaders move to the next of the three stores. The leader of region 1 is the PD leader, so the second
      -- transfer is handled by a PD leader that has just taken over.
      assert.equal('done', c:admin('region.transfer_leader', { id = 1, store = pd_leader % 3 + 1 }).outcome)
      assert.equal('done', c:admin('region.transfer_leader', { id = id, store = other_leader % 3 + 1 }).outcome)
    end
    c:close()
  end)
end)

describe('a move of the leader\'s replica', function()
  -- With one voter, the leadership must go to the new replica, which declines it in its first second.
  it('transfers the leadership to the new replica without a failed step', function()
    local c = small { stores = 3 }
    c:put('k', 'v')
    c:script('rules/away.lua', [[return { scope = { prefix = 'k' }, voters = 1 }]])
    c:settle()
    local from = c:regions('k')[1].leader
    local to = from % 3 + 1
    local earlier = #c:proposals { kind = 'transfer_leader' }
    c:script('rules/away.lua', ([[return { scope = { prefix = 'k' }, voters = 1,
      may_hold = function(store) return store.id == %d end }]]):format(to))
    c:settle()
    assert.equal(to, c:regions('k')[1].leader)
    local transfers = c:proposals { kind = 'transfer_leader' }
    assert.is_true(#transfers > earlier)
    for i = earlier + 1, #transfers do assert.matches('^done', transfers[i].outcome) end
    c:close()
  end)
end)

describe('a new PD leader', function()
  it('keeps the leaders of a draining store in their preferred zone', function()
    local c = require('flotilla.sim').cluster { stores = 4, -- stores 1 and 4 are in zone a
      rules = { near = "return { scope = { prefix = 'k' }, prefer_leader = function(store) return store.labels.zone == 'a' end }" } }
    for i = 1, 39 do c:split(('k%02d'):format(i)) end
    c:settle()
    if c:regions()[1].leader ~= 1 then c:admin('region.transfer_leader', { id = 1, store = 1 }) end
    c:run(3) -- until the PD leader knows who leads
    local since, led = c:now(), {}
    for _, region in ipairs(c:regions 'k') do led[region.id] = region.leader == 1 or nil end
    assert.is_not_nil(next(led))
    c:admin('store.drain', { id = 1 })
    c:wait(function() return #c:regions_on(1) == 0 end, 300)
    for _, transfer in ipairs(c:proposals { kind = 'transfer_leader', accepted = true }) do
      if transfer.at >= since and led[transfer.region] then assert.equal(4, transfer.to, transfer.reason) end
    end
    c:close()
  end)
end)
