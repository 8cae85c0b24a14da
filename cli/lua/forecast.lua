-- Runs a captured cluster until it comes to rest, and reports what has happened. `call` sends the requests of
-- sim/replay/README.md.

local guard_report = require 'lib.guards.report'
local printed = require 'lib.printed'
local replay = require 'lib.replay'
local survival = require 'survival'

local forecast = {}

local STEP_MS, HURRIED_STEP_MS = 1000, 5000
local LIMIT_MS = 24 * 3600000
-- The work since a preview's last progress is counted in instructions of Lua, so that its verdict is the same on every machine.
local WORK_MAX, WORK_PER_REGION = 7e7, 2e5 -- the second for each region at the start
local REAL_BYTES = 65536    -- only a change of so much data is progress: that is finite, but empty regions can be split forever
local PROGRESS_MAX = 16     -- changes of one region that count as progress
local VIEW_WORK = 20        -- what a plan costs outside of Lua, for each region
local WORKING_MS = 60000    -- after an accepted proposal; from then on the preview only waits, which is no work
local FRUITLESS_MAX = 100   -- steps that accept proposals, while no change is completed
local REPEATS_MAX = 10      -- of the very same change
local CHANGES_IN_FULL = 100 -- after so many, a large cluster hurries
local REGIONS_PER_PACE, PACE_MAX, PACE_GROWTH = 200, 100, 1.5
-- The parameters that only limit how much happens at a time, and by which part of the pace they grow.
local RATES = { proposals_max = 1, moves_max = 1, traffic_max = 1, merges_max = 1, regions_per_pass = 1 / 16 }
local BALANCE_RATES = { regions_per_pass = 1 / 2 } -- it finds all its moves in a sample
local RATE_MAX = 1000
local STEPS = { add = true, swap = true, remove = true }
local COUNTS = { move = 'moves', transfer_leader = 'transfers', split = 'splits', merge = 'merges' }

---@alias kv.ReplayCall fun(name: string, arguments: table?, moves: integer?): any  `moves`: so far, to show the progress

---@class kv.WhatIf
---@field lose? any[] ids of stores
---@field drain? any[]
---@field add? table<string, string>[] the labels of each new store
---@field effort? number a factor for the limits of work and time

---@class kv.Forecast
---@field ok boolean there are no problems
---@field at_rest boolean false: the counts are those until the first problem, or until the limit of work
---@field unfinished? string the warning that this limit was reached
---@field moves integer replicas that are moved, added or removed
---@field bytes number to copy
---@field transfers integer
---@field splits integer
---@field merges integer
---@field reasons { moves: integer, example: string }[] the most frequent first
---@field stores { id: any, labels: table, state: string, before: table?, after: table }[]
---@field problems { kind: string, text: string }[]
---@field warnings string[]
---@field notes string[] nothing is wrong, but a user may expect otherwise
---@field survives { scope: string, survives: string }[] at rest
---@field lowered string[] the warnings of keys that survive less than before
---@field harms string[] the warnings of guards
---@field sources? kv.HarmSources
---@field printed string[] by the policy
---@field latencies? kv.ScopeLatency[] added by preview.lua
---@field replay? kv.Comparison the same
---@field quotas? kv.QuotaForecast[] the same

---@param n number
---@return string
local function regions(n) return n == 1 and '1 region' or ('%d regions'):format(n) end

---@param report kv.Forecast
---@param kind string
---@param format string
local function add_problem(report, kind, format, ...) table.insert(report.problems, { kind = kind, text = format:format(...) }) end

--- Returns the rows of store.list, with `up` and `bytes`.
---@param call kv.ReplayCall
---@return table[]
local function list_stores(call)
  local stores = call 'store.list'
  for i, ideal in ipairs(call('replay.describe').stores) do stores[i].up, stores[i].bytes = ideal.up, ideal.bytes end
  return stores
end

--- Loses, drains and adds stores. Those that are down count as lost. A new one gets the median of the capacities.
---@param call kv.ReplayCall
---@param what_if kv.WhatIf
---@param stores table[]
---@param down_ms number
local function assume(call, what_if, stores, down_ms)
  local capacities, in_maintenance = {}, {}
  local function lose(id)
    if in_maintenance[tostring(id)] then call('store.set', { id = id, flags = { maintenance = '' } }) end -- it delays the repairs
    call('replay.change_store', { id = id, up = false, silent_ms = math.ceil(math.max(down_ms, 60000)) })
  end
  for _, store in ipairs(stores) do
    in_maintenance[tostring(store.id)] = store.state ~= 'removed' and store.flags.maintenance
    if store.up then capacities[#capacities + 1] = store.capacity_bytes else lose(store.id) end
  end
  table.sort(capacities)
  local capacity = capacities[math.ceil(#capacities / 2)]
  for _, labels in ipairs(what_if.add or {}) do
    call('replay.add_store', { labels = labels, capacity_bytes = capacity, available_bytes = capacity })
  end
  for _, id in ipairs(what_if.lose or {}) do lose(id) end
  for _, id in ipairs(what_if.drain or {}) do call('store.drain', { id = id }) end
end

--- Counts a change, and returns how often the very same one was made. Reasons that differ only in numbers count as one.
--- Any other change that is new shifts the leaders, so a transfer after it has a new cause, and counts from 1 again.
---@param report kv.Forecast
---@param seen { reasons: table, changes: table, transfers: table }
---@param change table
---@return integer
local function count(report, seen, change)
  report[COUNTS[change.kind]] = report[COUNTS[change.kind]] + 1
  if change.kind == 'move' then
    local shape = change.reason:match('^[^;]*'):gsub('%d[%d.]*', '0')
    if not seen.reasons[shape] then
      seen.reasons[shape] = { moves = 0, example = change.reason }
      table.insert(report.reasons, seen.reasons[shape])
    end
    seen.reasons[shape].moves = seen.reasons[shape].moves + 1
    report.bytes = report.bytes + (change.to and change.bytes or 0)
  end
  local key = table.concat({ change.kind, tostring(change.region), tostring(change.from), tostring(change.to), change.end_key }, ' ')
  local times = change.kind == 'transfer_leader' and seen.transfers or seen.changes
  times[key] = (times[key] or 0) + 1
  if times == seen.changes and times[key] == 1 then seen.transfers = {} end
  return times[key]
end

--- Names the last two changes of a region, with their reasons.
---@param call kv.ReplayCall
---@param region any  nil: the one that has changed last
---@return string
local function last_changes(call, region)
  local texts = {}
  for _, decision in ipairs(call 'policy.decisions') do
    for _, p in ipairs(decision.proposals) do
      if p.accepted and not STEPS[p.kind] and p.region == (region or p.region) and #texts < 2 then
        region = p.region
        table.insert(texts, 1, ('%s (%s)'):format(p.kind, p.reason))
      end
    end
  end
  return ('region %s: %s'):format(tostring(region), table.concat(texts, ', and then '))
end

--- Returns the first line of the error of the newest plan that has failed.
---@param call kv.ReplayCall
---@return string?
function forecast.plan_error(call)
  for _, decision in ipairs(call 'policy.decisions') do
    if not decision.ok then return (decision.error:match '^[^\n]*') end
  end
end

--- Lets each plan do as much as several, in proportion to the size of the cluster. At four moves a plan, a large
--- cluster would need thousands of them. A further call raises the pace if the regions have grown by half meanwhile.
---@param call kv.ReplayCall
---@param so_far { pace: number, policies: table[]? }  with the parameters before the first call
local function hurry(call, so_far)
  local pace, params = math.min(call('replay.describe').regions / REGIONS_PER_PACE, PACE_MAX), {}
  if pace < math.max(2, PACE_GROWTH * so_far.pace) then return end
  so_far.policies = so_far.policies or call('policy.list').policies
  for _, policy in ipairs(so_far.policies) do
    local raised = {}
    for name, part in pairs(RATES) do
      local value = tonumber(policy.params[name])
      part = policy.kind == 'balance' and BALANCE_RATES[name] or part
      raised[name] = value and math.max(value, math.min(math.floor(value * pace * part), RATE_MAX))
    end
    params[policy.file:gsub('%.lua$', '')] = next(raised) and raised
  end
  call('replay.hurry', { pace = pace / so_far.pace, params = params })
  so_far.pace = pace
end

--- Returns the warning for a preview that has reached its limit.
---@param ms number  of simulated time
---@param change? table  the last one
---@param effort number
---@return string
local function describe_unfinished(ms, change, effort)
  local time = ms < 120000 and ('%.0f s'):format(ms / 1000) or ('%.0f min'):format(ms / 60000)
  local last = change and ('; its last change was a %s (%s)'):format(change.kind, change.reason) or ''
  return ('the preview has not finished: it has reached its limit of work after %s of simulated time%s. The policy may still come '
    .. 'to rest: `flotilla policy preview --effort %g` goes further'):format(time, last, 10 * effort)
end

--- Advances time until nothing was accepted for `quiet_ms`, until a problem shows that this will not happen, or until the
--- work is used up. If the placement driver pauses a region whose last change was no repeat, this waits for what follows.
---@param call kv.ReplayCall
---@param report kv.Forecast
---@param quiet_ms number
---@param start table  the result of replay.describe
---@param effort number
local function run_to_rest(call, report, quiet_ms, start, effort)
  local seen, last, ms = { reasons = {}, changes = {}, transfers = {}, all = 0 }, { accepted = 0, plans = 0 }, 0
  local repeats, fruitless = {}, 0 -- repeats: region -> how often its last change was made
  local hurried, splits = { pace = 1 }, nil -- splits: until the last call of hurry()
  local busy_ms, work, work_max = start.cooldown_ms, 0, WORK_MAX + WORK_PER_REGION * start.regions
  local output, accepted_ms, changed = printed.new(), 0, {} -- changed: region -> how often
  report.printed = output.lines
  while ms <= busy_ms + math.min(quiet_ms, LIMIT_MS) do
    if work > effort * work_max or accepted_ms > effort * LIMIT_MS then
      report.unfinished = describe_unfinished(ms, seen.last, effort)
      return table.insert(report.warnings, report.unfinished)
    end
    local step_ms = hurried.policies and HURRIED_STEP_MS or STEP_MS
    local now, repeating = call('replay.run', { ms = step_ms }, report.moves), nil
    local is_busy = now.accepted > last.accepted
    ms = ms + step_ms
    if is_busy then accepted_ms, fruitless = ms, fruitless + 1 end
    if ms <= accepted_ms + WORKING_MS then
      work = work + now.instructions + (now.plans - last.plans) * VIEW_WORK * (start.regions + report.splits - report.merges)
    end
    output:add(call 'replay.printed', ms / 1000)
    for _, change in ipairs(now.changes) do
      repeats[change.region] = count(report, seen, change)
      fruitless, repeating = 0, repeats[change.region] > REPEATS_MAX and change.region or repeating
      seen.all, seen.last = seen.all + 1, change
      changed[change.region] = (changed[change.region] or 0) + 1
      if change.bytes >= REAL_BYTES and changed[change.region] <= PROGRESS_MAX then work = 0 end
    end
    if seen.all >= CHANGES_IN_FULL and (not splits or report.splits >= splits + REGIONS_PER_PACE) then
      splits = report.splits
      hurry(call, hurried)
    end
    local paused = now.paused[1]
    if paused and (repeats[paused.id] or 0) < 2 then paused, busy_ms = nil, math.max(busy_ms, ms) end
    if now.failed > 0 then return add_problem(report, 'plan_fails', 'a plan fails: %s', tostring(forecast.plan_error(call))) end
    if paused or repeating or fruitless > FRUITLESS_MAX then
      local fight = paused and ('region %s: %s'):format(tostring(paused.id), paused.why) or last_changes(call, repeating)
      return add_problem(report, 'never_rests', 'never comes to rest: %s', fight)
    end
    last, busy_ms = now, math.max(busy_ms, accepted_ms)
  end
  report.at_rest = true
end

--- Before the cluster is at rest, a rule that is not met yet may still be met later.
---@param call kv.ReplayCall
---@param report kv.Forecast
local function check_rules(call, report)
  local answer = call 'policy.rules'
  if answer.held then add_problem(report, 'rule', 'the rules do not come into force: %s', answer.held) end
  for _, rule in ipairs(answer.rules) do
    if rule.problem or report.at_rest and rule.regions > rule.forced then
      local why = rule.problem or ('it stays broken for %s, such as region %s%s'):format(regions(rule.regions), tostring(rule.example),
        rule.member and ' in ' .. rule.member or '')
      add_problem(report, 'rule', 'rule %s cannot be met: %s', rule.name, why)
    elseif rule.forced > 0 then
      table.insert(report.warnings, ('rule %s is overridden for %s: `region release` ends that'):format(rule.name, regions(rule.forced)))
    elseif rule.prefers_none then
      table.insert(report.warnings, ('rule %s: %s gives no allowed store a score above 0'):format(rule.name, rule.prefers_none))
    elseif rule.unmet and report.at_rest then
      table.insert(report.warnings, ('rule %s is not met: %s'):format(rule.name, rule.unmet))
    end
    if rule.members == 0 then table.insert(report.notes, ('rule %s: no namespace matches %s yet'):format(rule.name, rule.scope)) end
    if rule.warning then
      local first = report.warnings[1] -- the check of the scripts may have found the same
      if first and rule.warning:find(first, 1, true) then table.remove(report.warnings, 1) end
      table.insert(report.warnings, ('rule %s: %s'):format(rule.name, rule.warning))
    end
  end
end

---@param call kv.ReplayCall
---@param report kv.Forecast
local function check_guards(call, report)
  local harms, failures, sources = guard_report.warnings(call('policy.rules').guards)
  report.harms, report.sources = harms, sources
  for _, text in ipairs(harms) do table.insert(report.warnings, text) end
  for _, text in ipairs(failures) do table.insert(report.warnings, text) end
end

--- Adds what is wrong with a cluster at rest.
---@param call kv.ReplayCall
---@param report kv.Forecast
---@param leaderless integer  regions that were reported already
local function check_rest(call, report, leaderless)
  local check = call 'region.check'
  if check.problem_count > leaderless then
    local first = check.problems[1]
    add_problem(report, 'replicas', '%s cannot get all replicas%s', regions(check.problem_count - leaderless),
      leaderless == 0 and ('; region %s: %s'):format(tostring(first.region), first.problem) or '')
  end
  for _, store in ipairs(call 'store.list') do
    if store.state == 'draining' and store.regions > 0 then
      add_problem(report, 'drain', 'the drain of store %s does not end: no other store can take %s', tostring(store.id),
        regions(store.regions))
    end
  end
  local p = call('plan.last').proposals[1]
  if p and not p.accepted then
    table.insert(report.warnings, ('the checks keep refusing the %s of region %s (%s): %s'):format(
      p.kind, tostring(p.region), p.reason, p.verdict))
  end
end

---@param store table
---@return table
local function figures_of(store)
  return { regions = store.regions, leaders = store.leaders, bytes = store.bytes, available_bytes = store.available_bytes,
    ops_per_s = math.floor(store.reads_per_s + store.writes_per_s + 0.5) }
end

---@param before table[]
---@param after table[]  the same stores, and then the new ones
---@return table[]
local function compare_stores(before, after)
  local rows = {}
  for i, store in ipairs(after) do
    if not store.up then store.reads_per_s, store.writes_per_s = 0, 0 end
    if store.state ~= 'removed' or before[i].regions > 0 then
      rows[#rows + 1] = { id = store.id, labels = store.labels, state = not before[i] and 'new' or not store.up and 'lost' or store.state,
        before = before[i] and figures_of(before[i]), after = figures_of(store) }
    end
  end
  return rows
end

---@param call kv.ReplayCall
---@param what_if kv.WhatIf
---@return kv.Forecast
function forecast.run(call, what_if)
  local scripts, before = call 'policy.list', list_stores(call)
  ---@type kv.Forecast
  local report = { ok = false, at_rest = false, moves = 0, bytes = 0, transfers = 0, splits = 0, merges = 0, reasons = {}, stores = {},
    problems = {}, warnings = { scripts.warning }, notes = {}, survives = {}, lowered = {}, harms = {}, printed = {} }
  local survived = call('policy.rules', { by_key = true }).by_key
  local quiet_ms, down_ms = replay.delays(scripts.policies)
  assume(call, what_if, before, down_ms)
  local start = call 'replay.describe'
  if start.leaderless > 0 then
    add_problem(report, 'majority', 'no majority is left for %d of %s%s: only `flotilla recover` would make them serve again',
      start.leaderless, regions(start.regions), start.has_pd_leader and '' or ', and without region 1 no other is repaired')
  end
  if start.has_pd_leader then run_to_rest(call, report, quiet_ms, start, what_if.effort or 1) end
  if report.at_rest or report.unfinished then
    check_rules(call, report)
    if report.at_rest then check_rest(call, report, start.leaderless) end
    local answer = call('policy.rules', { by_key = true })
    report.survives, report.lowered = report.at_rest and survival.by_scope(answer) or {}, survival.lowered(survived, answer.by_key)
    for _, text in ipairs(report.lowered) do table.insert(report.warnings, (report.at_rest and '' or 'so far, ') .. text) end
  end
  check_guards(call, report)
  table.sort(report.reasons, function(a, b) return a.moves > b.moves or a.moves == b.moves and a.example < b.example end)
  report.stores, report.ok = compare_stores(before, list_stores(call)), #report.problems == 0
  return report
end

return forecast
