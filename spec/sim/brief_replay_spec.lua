-- The replay that a push adds to its preview (cli/lua/preview.lua), with a made-up node and a made-up clock.

local core = require 'flotilla.simcore'
local made_up_day = require 'spec.sim.made_up_day'
local shipped = require 'flotilla.sim.shipped'

local DAY = made_up_day { stores = 6, regions = 12, minutes = 10, load = function(n, minute)
  return { writes_per_s = n > 1 and minute < 9 and 7 or 0 }
end }
local HEAD, HISTORY, REGIONS = DAY:match '^(.-)({"type":"layout".-)({"type":"region".*)'

local now, replay, statuses, costs

local primitives = {}

-- Each recorded line is a page.
function primitives.call(request)
  if request.verb ~= 'policy.capture' then return {} end
  local cursor = request.arguments.cursor
  if not cursor.at then return { is_first = true, text = HEAD, cursor = { at = 1 } } end
  local line = (cursor.history_ms or 0) > 0 and HISTORY:match('.-\n', cursor.at)
  if not line then return { text = REGIONS } end
  if costs.is_lost then return nil, 'UNAVAILABLE' end
  now = now + (costs.page_ms or 0)
  return { text = line, cursor = { at = cursor.at + #line } }
end

function primitives.open_replay(options)
  if replay then replay.core:close() end
  replay = { core = assert(core.replay(options)), plans = 0, plan_ms = options.at_ms and costs.plan_ms or 0 }
end

function primitives.call_replay(request)
  if not request.is_quiet then statuses[#statuses + 1] = request.status end
  if not request.name then return end
  local answer, code = replay.core:call(request.name, request.arguments)
  if request.name == 'replay.run' then now, replay.plans = now + (answer.plans - replay.plans) * replay.plan_ms, answer.plans end
  return answer, code
end

local function call(name, arguments)
  local value, code = assert(primitives[name], arguments.text)(arguments)
  return { code = code and 3 or 0, value = value }
end

local function preview(given_costs, rule)
  now, statuses, costs = 0, {}, given_costs
  local modules, globals = { posix = { now = function() return now end } }, setmetatable({ host = { call = call } }, { __index = _G })
  function globals.require(name)
    modules[name] = modules[name] or name:find '^lib%.' and shipped(name) or setfenv(loadfile('cli/lua/' .. name .. '.lua'), globals)()
    return modules[name]
  end
  return globals.require('preview').run { replay = 'brief', files = { { name = 'rules/new.lua', text = rule or 'return { voters = 3 }' } } }
end

describe('the replay of a push', function()
  after_each(function() replay = replay and replay.core:close() and nil end)

  it('shows its progress', function()
    assert.equal(600000, preview {}.replay.ms)
    assert.matches('replay of the new policy: 50 %%', table.concat(statuses, '\n'))
  end)

  it('plays what a slow link has brought in time', function()
    local played = preview { page_ms = 1000 }.replay
    assert.is_true(now <= 10000, now)
    assert.same({ 60000, 600000 }, { played.ms, played.wanted_ms })
  end)

  it('only warns if the recorded load does not arrive', function()
    for _, link in ipairs { { is_lost = true }, { page_ms = 6000 } } do
      local report = preview(link)
      assert.is_true(report.ok and now <= 10000)
      assert.matches('could not be replayed', report.warnings[1])
    end
  end)

  it('counts a plan that fails as harm, which only --strict refuses', function()
    local report = preview({ plan_ms = 900 }, 'return { prefer_leader = function(_, _, at) assert(at.region.writes_per_s ~= 7) end }')
    assert.is_true(report.ok)
    assert.matches('in the replay, a plan fails:', report.harms[1])
    assert.matches('in the replay, a plan fails:', table.concat(report.warnings))
  end)

  it('ends in time if plans are slow and follow each other closely', function()
    assert.is_table(preview({ plan_ms = 900 }, 'return { voters = 5 }').replay)
    assert.is_true(now <= 10000, now)
  end)
end)
