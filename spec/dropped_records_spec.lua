-- The Idempotency-Key records of a dropped namespace stay under its hard rules until they have expired.
local dropped = require 'lib.rules.dropped'
local files = require 'lib.rules.files'
local hard = require 'lib.rules.hard'
local scopes = require 'lib.rules.scopes'

local DAY_MS, HOME = 24 * 3600 * 1000, 2
local STORES = {} -- 1 to 3 are in Europe
for id = 1, 6 do STORES[id] = { id = u64(id), usable = true, shown = { id = id, labels = {}, flags = {} } } end

local function in_eu(store) return store.id <= 3 end

-- Returns the table after `saved`. `ids`: those of the namespaces that exist, by name.
local function next_table(saved, rule, ids, now, replicas, others)
  local namespaces = { default = { id = 1, replicas = 3 }, ['http-idempotency-records'] = { id = HOME, replicas = 3 } }
  for name, id in pairs(ids) do namespaces[name] = { id = id, replicas = replicas or 3, mode = 'txn' } end
  local rules = files.check({ ['rules.eu'] = rule, ['rules.others'] = others }, function() return 7 end)
  return hard.tabulate(rules, u64(2), STORES, namespaces, dropped.find(saved, rules, namespaces, now))
end

-- Returns the names of the rules that cover a key.
local function rules_at(saved, id, key)
  local segments, names = hard.read(saved).segments, {}
  for i, row in ipairs(segments[scopes.find(segments, scopes.encode(id, key))].rules) do names[i] = row.name end
  return table.concat(names, ', ')
end

local function rules_of_record(saved, id, key) return rules_at(saved, HOME, scopes.encode(id, key)) end

describe('the records of a dropped namespace', function()
  it('keep the rule of their keys for two days, also if the name is used again', function()
    local rule = { scope = { namespace = 'shop', prefix = 'eu/' }, may_hold = in_eu }
    local saved = next_table(nil, rule, { shop = 3 }, 0)
    for day, ids in ipairs { {}, { shop = 4 } } do
      saved = next_table(saved, rule, ids, day * DAY_MS)
      assert.same({ 'eu', '', '' }, { rules_of_record(saved, 3, 'eu/1'), rules_of_record(saved, 3, 'us/1'), rules_at(saved, 3, 'eu/1') })
    end
    for day = 3, 4 do
      saved = next_table(saved, rule, { shop = 4 }, day * DAY_MS)
      assert.same({ '', 'eu' }, { rules_of_record(saved, 3, 'eu/1'), rules_of_record(saved, 4, 'eu/1') })
      assert.is_nil(saved.dropped)
    end
  end)

  it('have a time of their own in a family, and may stay on its exclusive stores', function()
    local rule = { scope = { namespace = 'eu-*' }, may_hold = in_eu, exclusive = true }
    local saved = next_table(nil, rule, { ['eu-a'] = 3, ['eu-b'] = 4 }, 0)
    saved = next_table(saved, rule, { ['eu-b'] = 4 }, 0)
    saved = next_table(saved, rule, {}, DAY_MS)
    assert.same({ 'eu', 'eu' }, { rules_of_record(saved, 3, 'k'), rules_of_record(saved, 4, 'k') })
    saved = next_table(saved, rule, {}, 2 * DAY_MS)
    assert.same({ 'eu (exclusive)', 'eu' }, { rules_of_record(saved, 3, 'k'), rules_of_record(saved, 4, 'k') })
  end)

  it('get no rule that their keys did not have', function()
    local rule = { scope = { namespace = 'shop' }, may_hold = in_eu }
    local saved = next_table(next_table(nil, rule, { shop = 3, logs = 4 }, 0), rule, { shop = 3 }, 0)
    assert.same('', rules_of_record(saved, 4, 'k'))
    assert.is_nil(saved.dropped)
  end)
end)

describe('records that stop following their rules', function()
  local rule, ids = { scope = { namespace = 'shop', prefix = 'eu/' }, may_hold = in_eu }, { shop = 3, logs = 4 }
  local many = { scope = {}, may_hold = in_eu }
  for i = 1, 1001 do many.scope[i] = { namespace = 'logs', prefix = ('%04d/'):format(i) } end

  for cause, change in pairs { ['fewer replicas'] = { 1 }, ['too many ranges'] = { 3, many } } do
    it('keep them for two days, and get no new values: ' .. cause, function()
      local saved = next_table(nil, rule, ids, 0)
      assert.is_nil(saved.unfollowed)
      for day, expected in ipairs { 'eu', 'eu', '', '' } do
        saved = next_table(saved, rule, ids, day * DAY_MS, unpack(change))
        assert.same({ expected, 3 }, { rules_of_record(saved, 3, 'eu/1'), saved.unfollowed[1] })
      end
    end)
  end

  it('do not stop a rule that holds only with fewer replicas', function()
    local narrow = { scope = rule.scope, may_hold = function(store) return store.id == 1 end }
    local saved = next_table(nil, narrow, ids, 0)
    assert.is_string(saved.rules[1].problem)
    assert.is_nil(next_table(saved, narrow, ids, 0, 1).rules[1].problem)
  end)
end)
