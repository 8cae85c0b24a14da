-- Proposals carry the file that wants them (lua/lib/origin.lua).

local made_up = require 'spec.sim.made_up_capture'
local sim = require 'flotilla.sim'

-- Reports the file of each cause, and whether its splits count as needless.
local REPORTER = [[
return { doc = 'x', lasting_ms = 0, harm = function(_, now)
  local texts = {}
  for i, cause in ipairs(now.causes) do texts[i] = ('<%s%s>'):format(cause.file, cause.quiet_splits > 0 and ' quiet' or '') end
  return table.concat(texts)
end }]]
local OWN_PASS = [[
return { after = 'splits', run = function(round)
  local last = round.view:region(u64(6))
  if last.end_key == keys.INF then round:split_once(last, last.start_key .. 'x', 'rule eu wants a boundary there') end
end }]]

local c
after_each(function() c:close() end)

local function rule(fields) return ("return { scope = { namespace = 'default' }, %s }"):format(fields) end

local function reported()
  for _, row in ipairs(c:admin 'policy.guards') do
    if row.name == 'reporter' then return row.status end
  end
  return ''
end

local function start(files)
  local path = os.tmpname()
  local file = assert(io.open(path, 'w'))
  file:write(made_up { stores = 6, regions = 6 })
  file:close()
  c = sim.cluster { capture = path }
  os.remove(path)
  files['guards/reporter.lua'] = REPORTER
  for name, text in pairs(files) do c:script(name, text) end
end

local TO_2 = 'function(store) return store.id == 2 end'

for _, case in ipairs {
  { '<rules/a.lua>', 'may_lead', a = 'may_lead = ' .. TO_2, b = 'merge = false' },
  { '<rules/b.lua>', 'may_hold', a = 'may_hold = function() return true end', b = 'may_hold = function(store) return store.id > 2 end' },
  { '<rules/a.lua, rules/b.lua>', 'two preferences', a = 'prefer_leader = ' .. TO_2, b = 'prefer_leader = ' .. TO_2 },
  { '<rules/a.lua>', 'a preference beside scatter', a = 'prefer_leader = ' .. TO_2, b = 'scatter = true' },
  { '<rules/b.lua>', 'together', a = 'merge = false', b = 'together = true' },
  { '<rules/a.lua quiet>', 'max_bytes', a = 'split = { max_bytes = 2 ^ 20 }', b = 'merge = false' },
  { '<rules/a.lua>', 'split_at', a = "split_at = function() return { 'zzz' } end", b = 'merge = false' },
} do
  it('a proposal names the rule behind ' .. case[2], function()
    start { ['rules/a.lua'] = rule(case.a), ['rules/b.lua'] = rule(case.b) }
    for _ = 1, 12 do
      if not reported():find(case[1], 1, true) then c:run(10) end
    end
    assert.matches(case[1], reported(), 1, true)
  end)
end

it('a proposal for a member of a family names the rule', function()
  start { ['rules/a.lua'] = "return { scope = { namespace = 'def*' }, together = true }" }
  c:run(60)
  assert.matches('<rules/a.lua>', reported(), 1, true)
end)

it('a proposal names its pass, whatever its reason says', function()
  start { ['passes/mine.lua'] = OWN_PASS }
  c:run(40)
  assert.matches('<passes/mine.lua quiet>', reported(), 1, true)
end)
