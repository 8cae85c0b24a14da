-- For a policy, the keys of a hash or assertion namespace begin with their bucket, whether it has slots or not.
local sim = require 'flotilla.sim'
local small = require 'spec.sim.small'

-- Splits at the bucket after the one in which a region begins.
local POLICY = [[
local function bucket_of(key) return #key >= 6 and key:byte(5) * 256 + key:byte(6) or 0 end
return { api = 1, name = 'by_bucket', version = '1', kind = 'placement', plan = function(view)
  if not view.namespaces.spread then return end
  local prefix = string.char(0, 0, 0, view.namespaces.spread.id)
  local last = view:regions { start_key = prefix .. '\0\3', end_key = prefix .. '\0\4' } ()
  if not last or last.busy or bucket_of(last.start_key) >= 3 then return end
  return { { kind = 'split', region = last, key = prefix .. string.char(0, bucket_of(last.start_key) + 1), reason = 'next bucket' } }
end }
]]

describe('a policy that gives each bucket a region', function()
  for name, options in pairs {
    ['plain keys'] = { mode = 'hash:4' },
    ['a shard function'] = { mode = 'hash:4', shard = 'return function(key) return key end' },
    assertions = { mode = 'assertion:4' },
  } do
    it('does so in a namespace with ' .. name, function()
      local c = sim.cluster { stores = 3 }
      finally(function() c:close() end)
      c:script('pd.lua', POLICY)
      c:namespace('spread', options)
      c:run(30)
      local starts = {}
      for _, region in ipairs(c:regions(nil, 'spread')) do starts[#starts + 1] = region.start_key:sub(5) end
      assert.same({ '', '\0\1', '\0\2', '\0\3' }, starts)
    end)
  end
end)

describe('the shipped policies', function()
  it('split a large bucket between its slots', function()
    local c = small { stores = 3 }
    finally(function() c:close() end)
    c:namespace('spread', { mode = 'hash:1', shard = 'return function(key) return key end' })
    c:load { namespace = 'spread', keys = 1000, seconds = 10 }
    c:wait(function() return #c:regions('\0\0', 'spread') >= 4 end, 120, 'the bucket has four regions')
  end)

  it('split a bucket without slots only where a rule for its namespace allows it', function()
    local c = small { stores = 3 }
    finally(function() c:close() end)
    local head = "function(key) return key:match '^[^/]*' end"
    c:script('rules/everywhere.lua', ('return { split_key = %s }'):format(head))
    c:namespace('old', { mode = 'hash:1+0', shard = 'return ' .. head })
    for i = 1, 100 do c:put(('c%d/%d'):format(i % 10, i), ('x'):rep(1000), 'old') end
    c:run(30)
    assert.equal(1, #c:regions('\0\0', 'old'))
    c:script('rules/old.lua', ("return { scope = { namespace = 'old' }, split_key = %s }"):format(head))
    c:wait(function() return #c:regions('\0\0', 'old') >= 4 end, 120, 'the bucket has four regions')
    for i, region in ipairs(c:regions('\0\0', 'old')) do assert.matches(i == 1 and '^$' or '^c%d$', region.start_key:sub(7)) end
    for i = 1, 100 do assert.equal(1000, #c:get(('c%d/%d'):format(i % 10, i), 'old')) end
  end)
end)
