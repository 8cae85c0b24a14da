-- Replays the recorded hours of a capture for the policy in force and for a new one, and compares the two.

local cause_of = require 'lib.cause'
local count_below = require('lib.replay.curve').count_below
local guard_report = require 'lib.guards.report'
local measure = require 'lib.replay.measure'
local plan_error = require('forecast').plan_error
local players = require 'lib.replay.player'
local printed = require 'lib.printed'

local comparison = {}

local SLICE_MS = 10000 -- of virtual time, between two looks at the progress
local GROWTH_MAX, REGIONS_SPARED = 10, 2000 -- a replay ends at so many times today's regions, plus so many

---@class kv.Stage where replays run
---@field open fun(is_new: boolean)  begins one, for the new policy or the one in force
---@field show fun(status: string)
---@field now fun(): number          real time in ms
---@field deadline number
---@field has_new boolean            there is a new policy

---@class kv.Run
---@field player kv.Player
---@field scopes { name: string, bounds: string[] }[]
---@field harms string[]
---@field sources kv.HarmSources
---@field silences string[]  of guards that give no verdict
---@field failure? string  of a plan
---@field printed string[]  by the policy

---@alias kv.CauseRow { kind: string, rule: string?, scope: string?, example: string, in_force: integer, new: integer }

---@class kv.Comparison
---@field from_ms number
---@field ms number         that were played
---@field wanted_ms number
---@field recorded kv.ChangeCounts
---@field in_force kv.Played
---@field new? kv.Played
---@field differences kv.CauseRow[]  the largest first

--- Plays until `ms`, or until the real time is `deadline`.
---@param day kv.Day
---@param stage kv.Stage
---@param is_new boolean
---@param ms number
---@param deadline number
---@return kv.Run
local function play(day, stage, is_new, ms, deadline)
  stage.open(is_new)
  local player, shown, failure, paused = players.new(day), nil, nil, nil
  local output = printed.new()
  local function is_late() return stage.now() >= deadline end
  repeat
    local progress = player:run(math.min(SLICE_MS, ms - player.ms), deadline < math.huge and is_late or nil)
    output:add(day.call 'replay.printed', player.ms / 1000)
    local status = ('replay of the %s: %d %%'):format(is_new and 'new policy' or 'policy in force', math.floor(100 * player.ms / ms))
    if status ~= shown then stage.show(status) end
    shown, paused, failure = status, paused or progress.paused[1], failure or progress.failed > 0 and plan_error(day.call) or nil
  until player.ms >= ms or is_late() or #player.tracks > GROWTH_MAX * day.regions + REGIONS_SPARED
  local harms, silences, sources = guard_report.warnings(day.call('policy.rules').guards)
  if paused then harms[#harms + 1] = ('region %s goes back and forth: %s'):format(tostring(paused.id), paused.why) end
  return { player = player, scopes = day.call 'replay.scopes', harms = harms, silences = silences, failure = failure,
    sources = sources, printed = output.lines }
end

--- Returns the name of the narrowest rule whose scope has a key.
---@param runs kv.Run[]
---@param key string
---@return string?
local function scope_of(runs, key)
  local name, from, to
  for _, run in ipairs(runs) do
    for _, scope in ipairs(run.scopes) do
      local at = count_below(scope.bounds, key .. '\0')
      local first, last = scope.bounds[at], scope.bounds[at + 1] or '\255'
      if at % 2 == 1 and (not name or first >= from and last <= to) then name, from, to = scope.name, first, last end
    end
  end
  return name
end

--- Counts the changes of both policies by their causes. A rule can also prevent changes, or make a pass cause them. So
--- those that no rule wants are counted for each scope.
---@param runs kv.Run[]  in force, new
---@param ms number
---@return kv.CauseRow[]
local function differences_of(runs, ms)
  local rows, by_name, different = {}, {}, {}
  for i, side in ipairs { 'in_force', 'new' } do
    for _, change in ipairs(runs[i].player.changes) do
      if change.ms > ms then break end
      local cause, is_rule = cause_of(change.reason, change.file)
      local kind, scope = measure.COUNT_OF[change.kind], not is_rule and scope_of(runs, change.start_key) or nil
      local name = table.concat({ kind, cause, scope }, '\n')
      if not by_name[name] then
        by_name[name] = { kind = kind, rule = is_rule and cause:match ' (.*)' or nil, scope = scope, example = change.reason,
          in_force = 0, new = 0 }
        rows[#rows + 1] = by_name[name]
      end
      by_name[name][side] = by_name[name][side] + 1
    end
  end
  for _, row in ipairs(rows) do different[#different + 1] = row.new ~= row.in_force and row or nil end
  table.sort(different, function(a, b) return math.abs(a.new - a.in_force) > math.abs(b.new - b.in_force) end)
  return different
end

--- The new policy plays first, for half of the real time. Both are compared as far as both have come.
---@param day kv.Day
---@param wanted_ms number  its length, and that of later hours which are missing
---@param stage kv.Stage
---@return kv.Comparison
---@return kv.Run  of the policy that is previewed
function comparison.run(day, wanted_ms, stage)
  local new = stage.has_new and play(day, stage, true, day:length_ms(), (stage.now() + stage.deadline) / 2) or nil
  local old = play(day, stage, false, new and new.player.ms or day:length_ms(), stage.deadline)
  local ms = old.player.ms
  local result = { from_ms = day.loads[1].at_ms, ms = ms, wanted_ms = wanted_ms, in_force = measure.total(old.player, ms),
    new = new and measure.total(new.player, ms), differences = new and differences_of({ old, new }, ms) or {} }
  result.recorded = result.in_force.recorded
  for _, played in ipairs { result.in_force, result.new } do played.recorded = nil end
  return result, new or old
end

return comparison
