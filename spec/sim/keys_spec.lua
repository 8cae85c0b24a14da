-- Keys of several parts (lua/app/keys.lua) in the LuaJIT client, in apps and in rules.
local ffi = require 'ffi'
local keys = require 'flotilla.keys'
local sim = require 'flotilla.sim'

local function from_hex(hex) return (hex:gsub('%x%x', function(pair) return string.char(tonumber(pair, 16)) end)) end

-- The vectors: `forms` has the part in each type that can hold it.
local valid, invalid = {}, {}
for line in io.lines 'spec/keys_vectors.txt' do
  local hex, kind, text = line:match '^(%x+) +(%a+) +(.*)'
  if kind == 'invalid' then
    invalid[#invalid + 1] = from_hex(hex)
  elseif kind then
    local forms = {}
    if kind ~= 'integer' then forms[1] = assert(loadstring('local inf = math.huge return ' .. text))() end
    local minus, digits = text:match '^%((%-?)(%d+)%)$'
    local magnitude = digits and assert(loadstring('return ' .. digits .. 'ULL'))()
    if minus == '' then forms[#forms + 1] = magnitude end
    if magnitude and (magnitude < 2ULL ^ 63 or minus == '-' and magnitude == 2ULL ^ 63) then
      forms[#forms + 1] = ffi.cast('int64_t', minus == '' and magnitude or -magnitude)
    end
    valid[#valid + 1] = { key = from_hex(hex), text = text, forms = forms }
  end
end

local function app_of(body)
  return sim.app { ['procedures/p.lua'] = "local keys = require 'flotilla.keys'\nreturn function(tx, ...)\n" .. body .. '\nend' }
end

describe('keys of several parts', function()
  it('agree with the vectors, whatever type a number has', function()
    assert.is_true(#valid > 80 and #invalid > 20)
    for _, v in ipairs(valid) do
      for _, form in ipairs(v.forms) do
        assert.equal(v.key, keys.encode(form), v.text)
        assert.is_true(keys.decode(v.key) == form, v.text)
      end
      assert.equal(v.text, keys.text(v.key))
    end
    for _, key in ipairs(invalid) do assert.error_matches(function() keys.decode(key) end, 'see its byte 1$') end
    assert.equal(keys.encode(0), keys.encode(-1 / math.huge))
    assert.same({ 'number', 'cdata' }, { type(keys.decode(keys.encode(2LL ^ 53))), type(keys.decode(keys.encode(2 ^ 53 + 2))) })
  end)

  it('are their parts one after the other, and in no range of other parts', function()
    for _, a in ipairs(valid) do
      local from, to = keys.range(a.forms[1])
      for _, b in ipairs(valid) do
        local key = keys.encode(b.forms[1], a.forms[1])
        assert(key == b.key .. a.key and keys.encode(keys.decode(key .. key .. key)) == key:rep(3))
        assert((a == b) == (from <= key and key < to) and keys.head(key:sub(1, -2), 1) == b.key and not keys.head(key:sub(1, -2), 2))
      end
    end
  end)

  it('sort numbers by value', function()
    math.randomseed(1)
    local numbers = {}
    for i = 1, 6000, 3 do
      local x = math.ldexp(math.random() - 0.5, i % 2 == 0 and math.random(0, 66) or math.random(-1074, 1023))
      numbers[i], numbers[i + 1], numbers[i + 2] = x, math.floor(x), x * (1 + 2 ^ -52)
    end
    table.sort(numbers)
    for i = 2, #numbers do
      local a, b = keys.encode(numbers[i - 1]), keys.encode(numbers[i])
      assert(a <= b and (a == b) == (numbers[i - 1] == numbers[i]) and tonumber(keys.decode(b)) == numbers[i])
    end
  end)

  it('decode only what encode makes', function()
    math.randomseed(1)
    local refused = 0
    for _ = 1, 10000 do
      local key = valid[math.random(#valid)].key .. valid[math.random(#valid)].key
      local at, byte = math.random(#key), ({ 0, 1, 255, math.random(0, 255) })[math.random(4)]
      key = key:sub(1, at - 1) .. string.char(byte) .. key:sub(at + math.random(2))
      local ok, result = pcall(function() return keys.encode(keys.decode(key)) end)
      assert(ok and result == key or not ok and result:find 'is not one that keys.encode', result)
      refused = refused + (ok and 0 or 1)
    end
    assert.is_true(refused > 1000 and refused < 9000)
  end)

  it('are the same in an app', function()
    local app = app_of [[
      local key, part = ...
      local exact = type(part) == 'number' and part % 1 == 0 and math.abs(part) <= 2 ^ 53 and i64(part) or part
      return keys.encode(part), keys.encode(exact), keys.encode(keys.decode(key)), keys.text(key)]]
    for _, v in ipairs(valid) do
      for _, form in ipairs(v.forms) do assert.same({ v.key, v.key, v.key, v.text }, { app:call('p', v.key, form) }) end
    end
  end)

  it("name the procedure's line, and what to do", function()
    for code, message in pairs {
      ["keys.encode('users', nil)"] = 'part 2 of the key is nil', ['keys.encode(1, 2, 3, 0 / 0)'] = 'part 4 of the key is NaN',
      ["keys.range { 'users' }"] = 'part 1 of the key is a table: .* or unpack', ['keys.range()'] = 'keys.range needs the first parts',
      ["keys.decode 'users/7'"] = "the key 'users/7' is not one", ['keys.decode(nil)'] = 'keys.decode takes a key',
    } do
      assert.error_matches(function() app_of(code):call 'p' end, 'procedures/p.lua:3: ' .. message)
    end
  end)
end)

describe('a rule', function()
  local function cluster(rule, params)
    local stores = {}
    for i, area in ipairs { 'us', 'us', 'us', 'eu', 'eu', 'eu' } do stores[i] = { zone = 'z' .. i, labels = { area = area } } end
    local c = sim.cluster { stores = stores, params = params }
    finally(function() c:close() end)
    c:namespace('shop', { mode = 'txn' })
    c:script('rules/r.lua', rule)
    return c
  end

  it('covers a table with its indexes, or a tenant in it', function()
    local c = cluster [[
      local function only(area) return function(store) return store.labels.area == area end end
      local eu = { { namespace = 'shop', table = 'users' },
        { namespace = 'shop', table = 'orders', tenant = u64 '9007199254740993', indexes = { 'by_date' } } }
      return { { name = 'eu', scope = eu, may_hold = only 'eu' },
        { name = 'us', scope = { namespace = 'shop' }, except = eu, may_hold = only 'us' } }]]
    c:settle()
    local tenant = 2LL ^ 53 + 1
    for area, list in pairs {
      eu = { { 'users' }, { 'users.by_email' }, { 'orders', tenant }, { 'orders.by_date', tenant } },
      us = { { 'user' }, { 'users2' }, { 'users-old' }, { 'orders', tenant - 1 }, { 'orders', tenant + 1 }, { 'orders.by_item', tenant } },
    } do
      for _, parts in ipairs(list) do
        local prefix = keys.encode(unpack(parts))
        assert.same({ area }, c:holders(prefix .. keys.encode(7), 'area', 'shop'), keys.text(prefix))
      end
    end
    local texts = {}
    for _, rule in ipairs(c:admin 'policy.rules') do texts[rule.name] = rule.scope end
    assert.equal([[shop, table ('users'); shop, table ('orders', 9007199254740993), indexes "by_date"]], texts.eu)
  end)

  it('keeps each tenant in one region, and knows the vectors', function()
    local checks = {}
    for i, v in ipairs(valid) do
      checks[i] = ('check(%q, %q)'):format(v.key, v.text):gsub('[\128-\255]', function(b) return '\\' .. b:byte() end)
    end
    local c = cluster([[
      local keys = require 'flotilla.keys'
      local function check(key, text) assert(keys.encode(keys.decode(key)) == key and keys.text(key) == text, text) end
      ]] .. table.concat(checks, '\n') .. [[
      return { scope = { namespace = 'shop', table = 'orders' }, split_key = function(key) return keys.head(key, 2) end }]],
      { split = { max_bytes = 4000 } })
    local tenants = { -2LL ^ 60 - 1, 1, 1.5, 'acme' }
    for i, tenant in ipairs(tenants) do
      for id = 1, 10 + 5 * i do c:put(keys.encode('orders', tenant, id), ('x'):rep(300), 'shop') end
    end
    c:settle()
    local ids = {}
    for _, tenant in ipairs(tenants) do
      local regions = c:regions(keys.encode('orders', tenant), 'shop')
      assert(#regions == 1 and not ids[regions[1].id], tostring(tenant))
      ids[regions[1].id] = true
    end
  end)

  it('is refused if its table is not clear', function()
    local c = cluster 'return {}'
    for scope, message in pairs {
      ["table = 't'"] = 'a scope with a table has its namespace', ["namespace = 's', table = 't', prefix = 'a'"] = 'and no keys',
      ["namespace = 's', tenant = false"] = 'needs its table', ["namespace = 's', table = 't', tenant = {}"] = 'tenant must be the first',
      ["namespace = 's', table = 't', indexes = { 'i' }"] = 'has all of them',
    } do
      c:script('rules/r.lua', 'return { scope = { ' .. scope .. ' } }')
      c:run(5)
      assert.matches(message, c:policy().last_error)
    end
  end)
end)
