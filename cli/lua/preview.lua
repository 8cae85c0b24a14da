-- `flotilla policy capture` and `policy preview`. A preview captures the cluster, and replays it in this process.

local cli = require 'cli'
local comparison = require 'comparison'
local days = require 'lib.replay.day'
local forecast = require 'forecast'
local guard_report = require 'lib.guards.report'
local latencies = require 'latencies'
local limited = require 'limited'
local parse_value = require 'param_value'
local posix = require 'posix'
local replay = require 'lib.replay'

local preview = { text = require 'forecast_text' }

local HOUR_MS = 3600000
local EFFORT_MAX = 100000
-- A brief replay ends within ten seconds, with its download. It takes as many of the last hours as are likely to fit.
local BRIEF = { real_ms = 8500, fetch_ms = 4000, least_ms = 300000, most_ms = 6 * HOUR_MS, region_hours = 2000, regions_max = 10000 }

---@class kv.Candidate
---@field files? { name: string, text: string }[] default: the scripts in force
---@field params? table<string, table> laid over those in force
---@field all_params? table<string, table> instead of those in force
---@field lose? string[] as the options of the command
---@field drain? string[]
---@field add? string[]
---@field from? string
---@field effort? number
---@field request? { name: string, arguments: table } as if an administrator had sent it
---@field replay? number|'brief' also plays so many ms of the recorded load

---@type kv.ReplayCall
local function call(name, arguments, moves)
  return cli.primitive('call_replay', { name = name, arguments = arguments, status = moves and ('preview: %d moves'):format(moves) or '' })
end

--- Parses 'zone=b,rack=2'.
---@param option string
---@param text string
---@return table<string, string>
local function labels_of(option, text)
  local labels = {}
  for word in (text .. ','):gmatch '(.-),' do
    local name, value = word:match '^([^=]+)=(.+)'
    if not name then cli.usage('--%s: "%s" is not a label, such as zone=b', option, word) end
    if labels[name] then cli.usage('--%s: a store has only one "%s"; repeat the option for more stores', option, name) end
    labels[name] = value
  end
  return labels
end

--- Appends to `ids` the stores with this id, or with all these labels. Fails if there is none.
---@param option string
---@param text string
---@param ids any[]
local function find_stores(option, text, ids)
  local known, labels = #ids, text:find '%D' and labels_of(option, text)
  for _, store in ipairs(call 'store.list') do
    local matches = store.state ~= 'removed' and (labels or tostring(store.id) == text)
    for name, value in pairs(labels or {}) do matches = matches and store.labels[name] == value end
    if matches then ids[#ids + 1] = store.id end
  end
  if #ids == known then cli.fail(cli.USAGE, '--%s: no store matches "%s"; see `flotilla store list`', option, text) end
end

---@param candidate kv.Candidate
---@return kv.WhatIf
local function what_if_of(candidate)
  local what_if = { lose = {}, drain = {}, add = {} }
  for _, option in ipairs { 'lose', 'drain' } do
    for _, text in ipairs(candidate[option] or {}) do
      for part in (text .. ','):gmatch(text:find '=' and '(.*),' or '(.-),') do find_stores(option, part, what_if[option]) end
    end
  end
  for i, text in ipairs(candidate.add or {}) do
    what_if.add[i] = labels_of('add', text)
    what_if.add[i].host = what_if.add[i].host or ('new' .. i)
  end
  return { lose = what_if.lose, drain = what_if.drain, add = what_if.add, effort = candidate.effort }
end

---@param options table  of the replay
---@param policy kv.Candidate
local function open(options, policy)
  options.files, options.params, options.all_params = policy.files, policy.params, policy.all_params
  cli.primitive('open_replay', options)
end

---@param candidate kv.Candidate
---@return boolean
local function has_new_policy(candidate) return candidate.files ~= nil or next(candidate.params or {}) ~= nil end

---@param status string
local function show_status(status) cli.primitive('call_replay', { status = status, is_quiet = false }) end

--- Plays the hours that `day` has kept, and adds the result to the report.
---@param report kv.Forecast
---@param day kv.Day
---@param ms number
---@param candidate kv.Candidate
---@param deadline number
local function compare(report, day, ms, candidate, deadline)
  local start = day:rewind(function(name, arguments) return cli.primitive('call_replay', { name = name, arguments = arguments }) end)
  local result, run = comparison.run(day, ms, {
    open = function(is_new) open(start, is_new and candidate or {}) end,
    show = show_status, now = posix.now, deadline = deadline, has_new = has_new_policy(candidate),
  })
  local sources, has_warned = report.sources or {}, {}
  report.sources = sources
  for _, source in pairs(sources) do has_warned[source.guard] = true end
  for _, harm in ipairs(run.harms) do
    local source, text = run.sources[harm], 'in the replay, ' .. harm
    if not (source and has_warned[source.guard]) then
      table.insert(report.warnings, text)
      if source then report.harms[#report.harms + 1], sources[text] = text, source end
    end
  end
  for _, text in ipairs(run.silences) do
    if not table.concat(report.warnings, '\n'):find(text, 1, true) then table.insert(report.warnings, 'in the replay, ' .. text) end
  end
  for _, line in ipairs(run.printed) do table.insert(report.printed, 'in the replay, ' .. line) end
  local failure = run.failure and 'in the replay, a plan fails: ' .. run.failure
  if failure and candidate.replay == 'brief' then -- how far it comes depends on the machine, so only --strict may refuse
    table.insert(report.warnings, failure)
    table.insert(report.harms, failure)
  elseif failure then
    table.insert(report.problems, { kind = 'plan_fails', text = failure })
  end
  report.replay, report.ok = result, not report.problems[1]
end

--- Like compare(), but ends the command with a message if a recorded line is not valid.
local function compare_or_fail(...)
  local ok, result = pcall(compare, ...)
  show_status ''
  if type(result) == 'string' then cli.fail(cli.NO, '%s', result) end
  return ok or error(result, 0)
end

--- Gives `day` the last `ms` of recorded load, or their first part if the link is slow.
---@param day kv.Day
---@param ms number
---@return number? now_ms  of the cluster, if the rest is missing
local function fetch_hours(day, ms)
  local deadline, is_cut = posix.now() + BRIEF.fetch_ms, false
  local text = replay.capture(cli.call, cli.sleep, ms + HOUR_MS, function(cursor)
    cursor.files = 2 ^ 31 -- skips the scripts, which `day` has
    is_cut = not cursor.regions and posix.now() >= deadline
    return is_cut or cursor.regions ~= nil
  end)
  day.loads = days.read(text).loads
  return is_cut and tonumber(day.today:match '"at_ms":(%d+)') or nil
end

---@param report kv.Forecast
---@param day kv.Day
---@param candidate kv.Candidate
---@return boolean  false: too little has arrived in time
local function compare_briefly(report, day, candidate)
  local deadline = posix.now() + BRIEF.real_ms
  local wanted_ms = math.floor(math.min(BRIEF.most_ms, BRIEF.region_hours / day.regions * HOUR_MS))
  local now_ms = not candidate.from and fetch_hours(day, wanted_ms)
  local ms = day:keep_last(wanted_ms)
  if now_ms and ms == 0 or posix.now() >= deadline then return false end
  if now_ms then ms = math.max(ms, now_ms - day.loads[1].at_ms) end
  return ms < BRIEF.least_ms or compare_or_fail(report, day, ms, candidate, deadline)
end

--- A brief replay that fails stops nothing: a push may be the very repair of the policy in force.
---@param report kv.Forecast
---@param day kv.Day
---@param candidate kv.Candidate
local function add_replay(report, day, candidate)
  local function warn(text) table.insert(report.warnings, text) end
  if candidate.replay == 'brief' then
    if report.at_rest and day.regions <= BRIEF.regions_max and not cli.quietly(compare_briefly, report, day, candidate) then
      warn 'the recorded load could not be replayed in this preview: try `flotilla policy preview --replay 6h`'
    end
    return
  end
  local ms = day:keep_last(candidate.replay --[[@as number]])
  if day.has_gap and ms < candidate.replay then warn 'time is missing in the recorded load, so the hours before that are not replayed' end
  if ms > 0 then return compare_or_fail(report, day, ms, candidate, math.huge) end
  warn 'there is no recorded load to replay: nodes record it while they run'
end

---@param candidate kv.Candidate
---@return kv.Day
local function read_capture(candidate)
  if candidate.from then return days.read(cli.read_file(candidate.from, --[[ max ]] 2 ^ 30)) end
  local ms = candidate.replay ~= 'brief' and candidate.replay
  return days.read(replay.capture(cli.call, cli.sleep, ms and ms + HOUR_MS or 0)) -- a replay begins at the layout before
end

--- Returns true if a region has data, but no count of its keys. The model cannot split the halves of such a region.
---@param day kv.Day
---@return boolean
local function lacks_counts(day)
  for _, line in ipairs(day.lines) do
    if line.type == 'region' and line.text:find '"bytes"%s*:%s*[1-9]' and not line.text:find '"keys"%s*:%s*[1-9]' then return true end
  end
  return false
end

---@param candidate kv.Candidate
---@return kv.Forecast
function preview.run(candidate)
  local day = read_capture(candidate)
  open({ capture = day.today }, candidate)
  if candidate.request then call(candidate.request.name, candidate.request.arguments) end
  local layout, uses = latencies.layout(call), limited.uses(call)
  local report = forecast.run(call, what_if_of(candidate))
  report.latencies = report.at_rest and latencies.compare(call, layout) or {}
  if uses then limited.add(report, call, uses, cli.size) end
  if report.splits > 0 and lacks_counts(day) then
    table.insert(report.warnings, 'there may be far more splits: the keys of new data are not counted yet, which takes some seconds')
  end
  if candidate.replay then add_replay(report, day, candidate) end
  local paused = not candidate.from and (cli.ask 'policy.list' or {}).paused
  if paused then table.insert(report.warnings, 'this ignores that the policies are paused ' .. paused) end
  for _, rule in ipairs(not candidate.from and not candidate.files and cli.ask 'policy.rules' or {}) do
    if rule.name == '(other rules)' then
      table.insert(report.warnings, "this assumes the rules in the PD leader's scripts, but some rules are " .. rule.status)
    end
  end
  return report
end

--- Prints a report in the format of -o.
---@param report kv.Forecast
---@return integer exit_code
function preview.show(report)
  if cli.format == 'table' then
    cli.print(preview.text(report))
  else
    local fields = 'ok at_rest moves bytes transfers splits merges problems warnings reasons stores survives lowered latencies harms'
    cli.show(cli.record(fields .. ' replay quotas printed unfinished', report))
  end
  return report.ok and cli.OK or cli.NO
end

---@param given table
---@return number|'brief'|nil
local function replay_of(given)
  local changes_stores = (given.lose or {})[1] or (given.drain or {})[1] or (given.add or {})[1]
  if not given.replay then return has_new_policy(given) and not changes_stores and 'brief' or nil end
  if given.replay == 'none' then return nil end
  if changes_stores then cli.usage('--replay plays the stores as they were: leave out --lose, --drain and --add') end
  return cli.duration('replay', --[[ least ]] 60000, --[[ most ]] 24 * HOUR_MS)
end

---@param given table
---@return number
local function effort_of(given)
  local effort = tonumber(given.effort or 1) or 0
  if not (effort > 0 and effort <= EFFORT_MAX) then
    cli.usage('--effort: "%s" is not a factor above 0 and up to %d', given.effort, EFFORT_MAX)
  end
  return effort
end

--- Runs `flotilla policy preview`.
---@param given table  its options
---@param dir string?
---@return integer exit_code
function preview.command(given, dir)
  given.files, given.params = dir and cli.read_policy(dir), {}
  for _, text in ipairs(given.set or {}) do
    local script, name, value = text:match '^([^=]+)%.([^.=]+)=(.*)'
    if not script then cli.usage('--set: "%s" is not like repair.replicas=5', text) end
    given.params[script] = given.params[script] or {}
    given.params[script][name] = parse_value(name, value)
  end
  given.replay, given.effort = replay_of(given), effort_of(given)
  local report = preview.run(given)
  local code = preview.show(report)
  if given.strict_guards and (report.harms[1] or report.unfinished) then return cli.NO end
  return given.strict and (report.lowered[1] or guard_report.refuses(report.harms, report.sources)) and cli.NO or code
end

--- Runs `flotilla policy capture`.
---@param file string
function preview.save(file)
  local text = replay.capture(cli.call, cli.sleep)
  cli.primitive('write_capture', { file = file, text = text })
  if file ~= '-' then cli.note(('wrote %s: %s, with keys but without values\n'):format(file, cli.size(#text))) end
end

return preview
