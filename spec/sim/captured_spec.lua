-- Clusters that start from a capture.

local made_up = require 'spec.sim.made_up_capture'
local replay = require 'lib.replay'
local sim = require 'flotilla.sim'

describe('a cluster from a capture', function()
  local path
  before_each(function() path = os.tmpname() end)
  after_each(function() os.remove(path) end)

  local function open(text, options)
    local file = assert(io.open(path, 'wb'))
    file:write(text)
    file:close()
    options = options or {}
    options.capture = path
    return sim.cluster(options)
  end

  local function outline(c)
    local all = {}
    for _, s in ipairs(c:stores()) do all[#all + 1] = { s.id, s.state, s.up, s.labels, s.flags, s.regions, s.leaders, s.capacity_bytes } end
    for _, r in ipairs(c:regions()) do all[#all + 1] = { r.id, r.start_key, r.end_key, r.leader, r.bytes, r.replicas, #r.peers } end
    return all
  end

  it('has the stores, regions, load, scripts and parameters of the real one, but no values', function()
    local real = sim.cluster { stores = 6, params = { balance = { tolerance = 0.25 } },
      rules = { eu = "return { scope = { prefix = 'eu/' }, may_hold = function(s) return s.labels.zone ~= 'a' end }" } }
    real:namespace('five', { replicas = 5 })
    real:put('eu/1', 'the-value-4711')
    for i = 1, 40 do real:split(('\255%02d'):format(i) .. ('x'):rep(3000)) end -- several pages, and keys that are no text
    real:admin('store.set', { id = 2, flags = { weight = 2, rack = 'old' } })
    real:load { prefix = 'eu/', keys = 10, reads = 1, rate = 10, seconds = math.huge, background = true }
    real:settle()
    real:kill(6)
    real:run(20)
    real:capture(path)
    assert.is_nil(require('flotilla.sim.folder').read(path):find('the-value-4711', 1, true))
    local c = sim.cluster { capture = path }
    assert.same(outline(real), outline(c))
    assert.near(real:regions('eu/')[1].reads_per_s, c:regions('eu/')[1].reads_per_s, 0.1)
    assert.same(real:policy().policies, c:policy().policies)
    real:close()
    c:settle()
    c:assert_rules_hold()
    assert.same({ 2, 3, 5 }, c:holders 'eu/')
    assert.same({ 1, 2, 3, 4, 5 }, c:holders('', nil, 'five'))
    c:close()
  end)

  for what, change in pairs {
    ['a store joins'] = function(c) c:admin('region.move', { id = 1, from = 2, to = c:add {} }) end,
    ['a policy is pushed'] = function(c)
      c:admin('policy.push', { files = { { name = 'rules/new.lua', text = 'return { voters = 3 }' } }, params = {} })
    end,
    ['a parameter is set'] = function(c) c:admin('policy.set', { name = 'balance.tolerance', value = 0.5 }) end,
  } do
    it(('is whole although %s between two pages'):format(what), function()
      local real, pages = sim.cluster { stores = 3, rules = { old = 'return { voters = 3 }' } }, 0
      real:settle(20)
      local c = open(replay.capture(function(...)
        pages = pages + 1
        if pages == 3 then
          change(real)
          real:settle(20)
        end
        return real:ask(...)
      end, error))
      assert.same({ outline(real), real:policy().policies }, { outline(c), c:policy().policies })
      c:settle()
      assert.equal(real:ask('policy.rules').rules[1].name, c:ask('policy.rules').rules[1].name)
      real:close()
      c:close()
    end)
  end

  it('loses, gains and drains stores', function()
    local c = open(made_up { stores = 6, regions = 60 })
    c:assert_at_rest()
    c:kill(1)
    c:settle()
    assert.same({ 30, 0 }, { c:moves(), #c:regions_on(1) })
    assert.error_matches(function() c:assert_moves_at_most(29) end, '30 moves, but at most 29.*store 1 in a: down')
    c:start(1)
    assert.equal(7, c:add { zone = 'd' })
    c:admin('store.drain', { id = 2 })
    c:admin('store.set', { id = 3, flags = { leaders = false } })
    c:settle()
    assert.same({ 1, 3, 4, 5, 6, 7 }, c:holders())
    assert.same({ 1, 4, 5, 6, 7 }, c:leaders())
    c:admin('store.remove', { id = 2 })
    c:close()
  end)

  it('uses stores that had not reported their disks yet', function()
    local c = open((made_up { stores = 6, regions = 12 }:gsub('_bytes":%de12', '_bytes":0')))
    c:admin('store.drain', { id = 1 })
    c:settle()
    assert.same({}, c:regions_on(1))
    c:close()
  end)

  it('answers the requests that need no node, and refuses the others', function()
    local c = open(made_up { stores = 6, regions = 12 })
    c:ask('region.transfer', { id = 4, store = 2 })
    c:run(1)
    c:ask('region.move', { id = 4, from = 1, to = 4 })
    assert.same({ 2, 4 }, { c:ask('region.show', { id = 4 }).leader, c:ask('plan.last').proposals[1].to })
    for _, name in ipairs { 'region.cancel', 'region.release', 'store.serve' } do c:ask(name, { id = 4 }) end
    assert.error_matches(function() c:put('a', 'b') end, 'needs real nodes')
    assert.error_matches(function() c:split 'a' end, 'needs real nodes')
    c:close()
  end)

  it('says why a region is where it is', function()
    local c = open(made_up { stores = 6, regions = 12 },
      { rules = { eu = "return { scope = { prefix = 'user' }, may_hold = function(s) return s.labels.host ~= 'h6' end }" } })
    c:settle()
    assert.matches('rule eu', tostring(c:why(4)))
    assert.is_string(c:why(4).stores[2].reasons[1])
    assert.error_matches(function() c:why(999) end, 'REGION_NOT_FOUND')
    c:close()
  end)

  it('shows the keys of a namespace with slots as a node does', function()
    local c = open((made_up { stores = 3, regions = 2 }:gsub('strong', 'hash:4+4'):gsub('user000002', '\\u0000\\u0021')))
    assert.equal('\0\0\0\1\0\2\129', c:regions()[2].start_key) -- slot 1 of bucket 2
    c:close()
  end)

  it('keeps bytes and load through splits and merges', function()
    local function sums(params)
      local c, bytes, reads = open(made_up { stores = 6, regions = 12, busy_each = 2 }, { params = params }), 0, 0
      c:settle()
      local regions = c:regions()
      for _, r in ipairs(regions) do bytes, reads = bytes + r.bytes, reads + r.reads_per_s end
      c:close()
      return { #regions, bytes / 2 ^ 20, math.floor(reads + 0.5) }
    end
    assert.same({ 12, 576, 51 }, sums {})
    assert.same({ 96, 576, 51 }, sums { split = { max_bytes = 8 * 2 ^ 20 } })
    assert.same({ 576, 51 }, { select(2, unpack(sums { split = { max_bytes = 2 ^ 32 } })) })
    assert.is_true(sums({ split = { max_bytes = 2 ^ 32 } })[1] <= 2)
  end)

  it('has any size, and loads scripts while it runs', function()
    local c = open(made_up { stores = 90, regions = 10100 }, { params = { balance = { lead_tolerance = 1 } } })
    c:script('rules/few.lua', "return { scope = { prefix = 'user01005' }, may_hold = function(s) return s.labels.zone == 'b' end }")
    c:run(20)
    c:assert_rules_hold()
    assert.same({ 'b' }, c:holders('user01005', 'zone'))
    c:script('rules/few.lua', 'return {')
    assert.error_matches(function() c:close() end, 'the policy is refused: rules/few.lua:1:')
  end)

  it('names the line that is damaged', function()
    local text = made_up { stores = 3, regions = 3 }
    open('\239\187\191' .. text:gsub('\n', '\r\n') .. ' \r\n'):close()
    for _, case in ipairs {
      { '^.*', '', 'its first line is not' }, { '^', '\255\254', 'UTF-16' }, { '"version":1', '"version":2', 'unknown version' },
      { '{"type":"end".*', '', 'line 8: the lines after it are missing' }, { '"regions":3', '"regions":4', 'line 9: this must be' },
      { '"keys":1e5', '"keys":-1', 'line 6: "keys"' }, { '%[1,2,3%]', '[1,2,9]', 'line 6: "voters"' }, { '"h2"', '"h2', 'line 4: ' },
      { '%[1,2,3%]', '[1,2,2]', 'line 6: region 1 is malformed' }, { 'user000003', 'a', 'line 7: the next line must' },
      { '"region","id":2', '"region","id":1', 'line 7: "id"' }, { '"store","id":2', '"store","id":1', 'line 4: "id"' },
      { '"bytes"', '"byts"', 'line 6: there is no field "byts"' }, { '"store",', '%0"state":"drained",', 'line 3: "state"' },
      { '\n', '\n{"type":"file","name":"../a.lua","text":""}\n', 'begins with two dots' },
      { '\n', '\n{"type":"file","name":"' .. ('a'):rep(300) .. '","text":""}\n', 'too long' },
    } do
      assert.error_matches(function() open((text:gsub(case[1], case[2], 1))) end, case[3], 1, true)
    end
  end)
end)
