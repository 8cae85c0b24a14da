-- A folder with one changed script of an earlier release, among today's shipped ones. The copies come from the history.
local sim = require 'flotilla.sim'

local commits = {}
for line in io.lines 'releases.txt' do
  local release, commit = line:match '^([%d.]+) +(%x+)'
  if release then commits[release] = commit end
end

local function released(release, file)
  local git = assert(io.popen(('git show %s:lua/%s 2>/dev/null'):format(commits[release], file)))
  local text = git:read '*a'
  git:close()
  return text ~= '' and text or nil
end

if not released('0.1', 'pd.lua') then return pending 'the releases are not in the history of this clone' end

---@type Sim.Cluster
local c

-- Nodes get only the copy and the rules. Any folder without scripts will do as `policies`.
local function start(file, text, rules)
  local stores = { { zone = 'a' }, { zone = 'b' }, { zone = 'c' }, { zone = 'a' }, { zone = 'b' } }
  c = sim.cluster { policies = 'proto', stores = stores, rules = rules, params = {
    pd = { rest_ms = 5000 }, placement = { max_down_ms = 15000, weigh_bytes = 20000 }, split = { max_bytes = 20000, min_bytes = 2000 },
  } }
  c:script(file, text)
  c:run(3)
  assert.is_nil(c:policy().last_error)
end

local FILES = { 'balance.lua', 'merge.lua', 'move.lua', 'placement.lua', 'repair.lua', 'split.lua', 'lib/answer.lua',
  'lib/args.lua', 'lib/round.lua', 'lib/values.lua' }

for _, release in ipairs { '0.1', '0.2' } do
  describe('a copy from ' .. release, function()
    after_each(function() c:close() end)

    for _, file in ipairs(FILES) do
      it(('of %s splits, obeys a hard rule and a flag, repairs, explains and pauses'):format(file), function()
        start(file, released(release, file), { r = "return { scope = { prefix = 'r' }, may_hold = function(s) return s.id ~= 1 end }" })
        c:load { prefix = 'k', keys = 200, bytes = 300, seconds = 2 }
        c:wait(function() return #c:regions 'k' > 2 and #c:regions_on(5) > 0 and c:holders('r')[1] ~= 1 and c:is_healthy() end, 200)
        c:admin('store.set', { id = 3, flags = { leaders = false } })
        c:wait(function() return not table.concat(c:leaders ''):find '3' end, 60)
        c:kill(2)
        c:wait(function() return #c:regions_on(2) == 0 and c:is_healthy() end, 200)
        assert.matches('region', tostring(c:why(c:regions('k')[1])))
        c:admin('policy.pause')
        c:run(3)
        c:assert_policy_works()
      end)
    end

    it('of placement.lua keeps its change, and follows flags and preferences', function()
      local text, count = released(release, 'placement.lua'):gsub('or store%.closed or', "%0 store.id == u64(5) and 'mine' or")
      assert.equal(1, count)
      local rule = "return { scope = { prefix = 'r' }, prefer_leader = function(s) return s.id == 4 and 1 or 0 end }"
      start('placement.lua', text, { r = rule })
      local since = #c:proposals { kind = 'move', to = 5 }
      c:admin('store.set', { id = 3, flags = { leaders = false } })
      c:load { prefix = 'k', keys = 200, bytes = 300, seconds = 2 }
      c:settle()
      assert.equal(since, #c:proposals { kind = 'move', to = 5 })
      assert.same({ 4 }, c:leaders 'r')
      for _, region in ipairs(c:regions()) do assert.not_equal(3, region.leader) end
    end)
  end)
end
