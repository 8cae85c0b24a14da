-- A simulated cluster of 200 stores: it spreads its regions, and loses the store of the PD leader. It takes minutes.
--
--   busted --run=sim spec/large        STORES (200), REGIONS (60)
local sim = require 'flotilla.sim'

local STORES, REGIONS = tonumber(os.getenv 'STORES') or 200, tonumber(os.getenv 'REGIONS') or 60

it(('runs %d stores'):format(STORES), function()
  local stores = {}
  for i = 1, STORES do stores[i] = { zone = 'z' .. i % 5 } end
  local params = { pd = { cooldown_ms = 2000 }, placement = { max_down_ms = 15000 } } -- to save time
  local c, cpu, began = sim.cluster { stores = stores, params = params }, 0, 0
  local function step(what)
    print(('%-32s %6.0f s in the cluster, %6.1f s of CPU'):format(what, c:now() - began, os.clock() - cpu))
    io.stdout:flush()
    cpu, began = os.clock(), c:now()
  end
  local function most_replicas()
    local most = 0
    for _, store in ipairs(c:stores()) do most = math.max(most, store.regions) end
    return most
  end
  step 'start'
  for i = 2, REGIONS do c:split(('key%05d'):format(i)) end
  step(('%d regions'):format(REGIONS))
  c:wait(function() return most_replicas() <= math.ceil(3 * REGIONS / STORES) + 2 and c:is_healthy() end, 600)
  step 'balanced'
  local lost = c:regions()[1].leader -- the PD leader
  c:kill(lost)
  c:wait(function() return #c:regions_on(lost) == 0 and c:is_healthy() end, 900)
  step 'the PD leader is replaced'
  c:assert_policy_works()
end)
