-- The balance of leaders while replicas move. A leader whose replica moves hands over, which changes the counts.

local made_up = require 'spec.sim.made_up_capture'
local sim = require 'flotilla.sim'

describe('when three stores become eight', function()
  it('balance seldom sends a leader back, and the leaders are even in the end', function()
    local path, returns, seeds = os.tmpname(), 0, 6
    finally(function() os.remove(path) end)
    local file = assert(io.open(path, 'wb'))
    file:write((made_up { stores = 3, regions = 24 }:gsub('"leader":%d', '"leader":1')))
    file:close()
    for seed = 1, seeds do
      local c, has_left = sim.cluster { capture = path, seed = seed, params = { pd = { cooldown_ms = 10000 } } }, {}
      for zone in ('dabcd'):gmatch '.' do c:add { zone = zone, capacity = 4e12 } end
      c:settle(25)
      for _, p in ipairs(c:proposals { kind = 'transfer_leader' }) do
        local from = p.reason:match '^store (%d+) leads %d'
        if from and has_left[p.region .. ' ' .. p.to] then returns = returns + 1 end
        if from then has_left[p.region .. ' ' .. from] = true end
      end
      for _, store in ipairs(c:stores()) do assert.near(3, store.leaders, 1) end
      c:close()
    end
    assert(returns <= seeds, returns .. ' leaders have returned')
  end)
end)
