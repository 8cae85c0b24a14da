-- Faulty scripts that are saved while a cluster runs. If a node refuses a script, the last good script stays in use. If
-- an accepted script fails later, the built-in policy takes over. Each decision names the policy that made it (`by`).
local small = require 'spec.sim.small'

describe('a script that is saved while the cluster runs', function()
  local c, good

  before_each(function()
    c = small { stores = 4, limits = { instructions = 2e6, memory_bytes = 4e6 } }
    good = c.scripts['pd.lua']
  end)
  after_each(function() c:close() end)

  -- Returns pd.lua with `code` at the beginning of plan().
  local function plan_with(code)
    -- %b() matches the parameter list, and %0 keeps the match; each % in `code` must be doubled
    local text, count = good:gsub('function pd%.plan%b()', '%0 ' .. code:gsub('%%', '%%%%'))
    assert.equal(1, count)
    return text
  end

  -- Waits until the policy `by` has made a proposal after the time `since`.
  local function wait_for_proposal(by, since, seconds)
    c:wait(function()
      for _, p in ipairs(c:proposals()) do
        if p.at > since and p.by:find(by, 1, true) then return true end
      end
    end, seconds or 60, by .. ' proposes something')
  end

  -- { what the script does, its code, the error }
  local refused = {
    { 'is no Lua', 'return {', "pd.lua:1: unexpected symbol near '<eof>'" },
    { 'uses a name that does not exist', 'do return vieuw.x end', 'vieuw' },
    { 'fails', 'do local none = nil; none() end', "attempt to call local 'none'" },
    { 'never ends', 'while true do end', 'the budget of 2000000 instructions is used up' },
    { 'grows without end', 'do local t = {} while true do t[#t + 1] = {} end end', 'not enough memory' },
  }
  for _, case in ipairs(refused) do
    it('and ' .. case[1] .. ' is refused, and the last good one stays in use', function()
      local before = c:policy()
      c:script('pd.lua', case[1] == 'is no Lua' and case[2] or plan_with(case[2]))
      c:run(1)
      local after = c:policy()
      assert.equal(before.digest, after.digest)
      assert.matches(case[3], after.last_error, 1, true)
      assert.matches('pd.lua:%d+', after.last_error)
      local refused_at = c:now()
      c:load { keys = 300, seconds = 5 } -- enough data for a split
      wait_for_proposal('policies', refused_at)
    end)
  end

  -- { what the script does, its code, the error }. This code runs only if the cluster has four stores. A node tries a
  -- new script on a small sample cluster, where the code does not run. So it accepts the script, which then fails.
  local failing = {
    { 'fails', "error 'no luck'", 'pd.lua:%d+: no luck' },
    { 'never ends', 'while true do end', 'the budget of 2000000 instructions is used up' },
    { 'grows without end', 'local t = {} while true do t[#t + 1] = {} end', 'not enough memory' },
  }
  for _, case in ipairs(failing) do
    it('and ' .. case[1] .. ' only in this cluster is replaced by the built-in policy until it is corrected', function()
      c:load { keys = 300, seconds = 5 }
      c:wait(function() return #c:regions() > 1 and c:is_healthy() end, 120)
      c:script('pd.lua', plan_with('if view.store_count == 4 then ' .. case[2] .. ' end'))
      c:run(6)
      assert.is_nil(c:policy().last_error)
      local all = c:decisions()
      local last = all[#all]
      assert.is_false(last.ok)
      assert.matches(case[3], last.error)
      -- the built-in policy repairs
      c:kill(2)
      wait_for_proposal('built-in, since the policies failed', c:now(), 120)
      -- once the script is corrected, it makes all decisions again
      c:script('pd.lua', good)
      local saved = c:now()
      c:wait(function() return #c:regions_on(2) == 0 and c:is_healthy() end, 200, 'it is repaired')
      for _, decision in ipairs(c:decisions()) do
        if decision.at > saved + 1 then assert.equal('policies', decision.by) end
      end
    end)
  end
end)
