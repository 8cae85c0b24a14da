-- `repair_first`, `max_down_ms` and the leaders of groups at their edges. examples/placement/spec has the plain cases.
local made_up = require 'spec.sim.made_up_capture'
local sim = require 'flotilla.sim'

---@type Sim.Cluster
local c

local function open(stores, regions, rule, params)
  local path = os.tmpname()
  local file = assert(io.open(path, 'wb'))
  file:write(made_up { stores = stores, regions = regions })
  file:close()
  c = sim.cluster { capture = path, rules = { r = rule }, params = params or { placement = { max_down_ms = 20000 } } }
  os.remove(path)
  c:run(10)
end

describe('max_down_ms', function()
  after_each(function() c:close() end)

  it('lets no crowd of waiting regions hide one that does not wait', function()
    open(3, 1000, "return { scope = { from = 'user000002', to = 'user000998' }, max_down_ms = 1e7 }",
      { placement = { max_down_ms = 20000 }, repair = { regions_per_pass = 4 }, balance = { moves_max = 0 } })
    c:add { zone = 'c', capacity = 4e12 }
    c:kill(3)
    c:run(50)
    assert.equal(996, #c:regions_on(3))
  end)

  for _, fields in ipairs { '', 'min_per = { zone = { c = 1 } }', "learners = 'all'", 'learners = { zone = { c = 1 } }' } do
    it('waits until the store is drained ' .. fields, function()
      open(6, 6, ('return { max_down_ms = 1e7, %s }'):format(fields))
      c:settle()
      local count = #c:regions_on(3)
      c:kill(3)
      c:run(100)
      assert.equal(count, #c:regions_on(3))
      c:admin('store.drain', { id = 3 })
      c:wait(function() return #c:regions_on(3) == 0 end)
    end)
  end

  it('does not hold up the drain of another store', function()
    open(6, 12, 'return { max_down_ms = 1e7 }')
    c:kill(3)
    c:run(60)
    c:admin('store.drain', { id = 2 })
    c:wait(function() return #c:regions_on(2) == 0 end, 120)
  end)

  it('outlasts the PD leader, and holds for both halves of a split', function()
    c = sim.cluster { stores = 5, rules = { r = "return { scope = { prefix = 'k' }, max_down_ms = 2e5 }" } }
    c:settle(10)
    local region = c:regions('k')[1]
    local down = region.leader
    c:kill(down)
    c:run(100)
    c:split 'k5'
    local leader = c:regions()[1].leader
    c:stop(leader)
    c:start(leader)
    c:run(50)
    assert.equal(2, #c:regions_on(down))
    c:wait(function() return #c:regions_on(down) == 0 end, 90)
  end)
end)

describe('leaders', function()
  after_each(function() c:close() end)

  it('of a store that drains leave at once if no other store of the preferred zone can take over', function()
    open(3, 6, "return { prefer_leader = function(store) return store.labels.zone == 'c' end }")
    c:settle()
    c:add { zone = 'a', capacity = 4e12 }
    c:admin('store.drain', { id = 3 })
    c:run(10)
    assert.equal(0, c:stores()[3].leaders)
  end)

  it('of many groups of one region spread, and come to rest', function()
    open(3, 60, [[local rules = {}
      for i = 1, 12 do
        rules[i] = { name = 't' .. i, scope = { from = ('user%06d'):format(3 * i), to = ('user%06d'):format(3 * i + 1) }, together = true }
      end
      return rules]])
    c:settle()
    c:assert_at_rest(200)
    local leads = { 0, 0, 0 }
    for i = 1, 12 do
      local id = c:leaders(('user%06d'):format(3 * i))[1]
      leads[id] = leads[id] + 1
    end
    assert.same({ 4, 4, 4 }, leads)
  end)
end)
