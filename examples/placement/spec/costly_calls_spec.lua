local world = require 'spec.world'

it('leads a region on the fast store once its calls are costly', function()
  local c = world('fra ams par', 'costly_calls', { params = { ['rules.costly_calls'] = { cpu_ms = '60us' } } })
  local app = c:app { ['procedures/work.lua'] = 'return function(tx, key) tx:add(key, 1) end' }
  c:split('report', 'app')
  c:settle()
  local first = c:leaders('report', nil, 'app')[1]
  local fast = first % 3 + 1
  c:admin('store.set', { id = fast, flags = { fast = true } })

  local function leader_after_calls(per_second) -- a simulated call takes 20 us
    for _ = 1, 100 do
      for _ = 1, per_second do app:call('work', 'report') end
      c:run(1)
    end
    return c:leaders('report', nil, 'app')[1]
  end
  assert.equal(first, leader_after_calls(1))
  assert.equal(fast, leader_after_calls(10))
  c:close()
end)
