local sim = require 'flotilla.sim'

it('splits a region for large writes, but not for as many small ones', function()
  local c, file = sim.cluster {}, assert(io.open 'passes/heavy_writes.lua')
  c:script('passes/heavy_writes.lua', file:read '*a')
  file:close()
  c:admin('policy.set', { name = 'passes.heavy_writes.max_bytes_per_s', value = '4KiB' })
  c:load { prefix = 'video/', keys = 20, rate = 3, seconds = 70, bytes = 10 }
  assert.equal(1, #c:regions 'video/')
  c:load { prefix = 'video/', keys = 20, rate = 3, seconds = 70, bytes = 3000 }
  assert.equal(2, #c:regions 'video/')
  c:close()
end)
