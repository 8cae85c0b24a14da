local sim = require 'flotilla.sim'

it('drains a store that stays slow, but not one that recovers', function()
  local c = sim.cluster { stores = 4 }
  c:script('jobs/slow_store.lua', io.open('jobs/slow_store.lua'):read '*a':gsub('30 %* 60', '60')) -- a minute is enough here
  c:settle()
  c:load { prefix = 'k', rate = 2, seconds = math.huge, background = true }
  local store = c:holders('k')[1]
  local function job_after(seconds, sync_ms)
    c:slow(store, sync_ms)
    c:run(seconds)
    return c:job 'slow_store'
  end
  assert.equal(('store %d is slow'):format(store), job_after(30, 300))
  assert.equal('0 slow stores, 4 others', job_after(70, nil))
  assert.equal(('store %d is slow'):format(store), job_after(30, 300))
  assert.equal(('began to drain store %d'):format(store), job_after(70, 300))
  assert.equal(('store %d is draining'):format(store), job_after(5, 300))
  c:close()
end)
