-- Groups and soft rules must not fight other passes, and must fit into the budget of a plan. These clusters are captures.
local made_up = require 'spec.sim.made_up_capture'
local sim = require 'flotilla.sim'

local CAPACITY = 4e12 -- of the stores of a made-up capture

---@type Sim.Cluster
local c

local function open(stores, regions, options)
  options.capture = os.tmpname()
  local file = assert(io.open(options.capture, 'wb'))
  file:write(made_up { stores = stores, regions = regions })
  file:close()
  c = sim.cluster(options)
  os.remove(options.capture)
end

--- Returns a rule file with `count` scopes of `size` regions, from region 2 on. `skip` leaves out the first regions of each.
local function scopes(name, count, size, fields, skip)
  return ([[local rules, name, count, size, skip = {}, %q, %d, %d, %d
    local function key(n) return ('user%%06d'):format(2 + n) end
    for t = 1, count do rules[t] = { name = name .. t, scope = { from = key((t - 1) * size + skip), to = key(t * size) }, %s } end
    return rules]]):format(name, count, size, skip or 0, fields)
end

describe('groups come to rest', function()
  after_each(function() c:close() end)

  it('if each is one region, and other leaders are pinned to a store', function()
    open(3, 25, { rules = { t = scopes('t', 12, 1, 'together = true'),
      pinned = "return { scope = { from = 'user000014' }, prefer_leader = function(store) return store.id == 1 end }" } })
    c:settle()
    c:assert_at_rest(200)
    for id = 2, 13 do assert.not_equal(1, c:admin('region.show', { id = id }).leader) end
  end)

  it('if a narrower rule takes regions out of them', function()
    open(3, 18, { rules = { t = scopes('t', 2, 8, 'together = true'), i = scopes('i', 2, 8, 'together = false, balance = false', 2) } })
    c:add { zone = 'a', capacity = CAPACITY }
    c:settle()
    c:assert_at_rest(200)
  end)

  it('with a copy of passes/preferences.lua that knows no shifts', function()
    open(3, 22, { rules = { t = scopes('t', 2, 10, 'together = true') },
      params = { balance = { moves_max = 1 }, prefer = { lasting_ms = 0 } } })
    local shipped = require('flotilla.sim.folder').read 'lua/passes/preferences.lua'
    local earlier, count = shipped:gsub('groups%.follow%(round%)', '')
    assert.equal(1, count)
    c:script('passes/preferences.lua', earlier)
    c:settle()
    c:add { zone = 'a', capacity = CAPACITY }
    c:settle()
  end)
end)

it('groups take turns if they have more regions than a plan weighs', function()
  local fixed = "return { scope = { to = 'user000018' }, balance = false }" -- the first four
  open(3, 34, { rules = { t = scopes('t', 8, 4, 'together = true'), fixed = fixed } })
  local smaller, count = require('flotilla.sim.folder').read('lua/lib/groups.lua'):gsub('REGIONS_MAX = 256, 8000', 'REGIONS_MAX = 256, 16')
  assert.equal(1, count)
  c:script('lib/groups.lua', smaller)
  c:settle()
  local new = c:add { zone = 'a', capacity = CAPACITY }
  c:settle()
  assert.is_true(#c:regions_on(new) >= 16)
  c:close()
end)

describe('a plan stays within a quarter of its budget', function()
  local limits = { instructions = 5e7 / 4 }
  after_each(function() c:close() end)

  it('if many stores could take all but the last region of large groups', function()
    open(3, 402, { limits = limits, params = { pd = { cooldown_ms = 0 }, balance = { lead_tolerance = 1 } }, rules = {
      t = scopes('t', 4, 100, 'together = true'), cap = 'return { max_replicas = function(store) return store.id > 3 and 99 end }' } })
    c:settle(15)
    for i = 1, 27 do c:add { zone = string.char(97 + i % 3), capacity = CAPACITY } end
    c:run(6)
    c:assert_policy_works()
  end)

  it('with many rules that have `apart_from`', function()
    open(3, 1002, { limits = limits, params = { balance = { moves_max = 0 } },
      rules = { t = scopes('t', 1000, 1, "apart_from = 'z'"), z = "return { scope = { from = 'user001002' } }" } })
    c:run(2)
    c:assert_policy_works()
    local rules = c:ask('policy.rules').rules
    assert.matches('apart_from', rules[#rules - 1].unmet)
  end)
end)
