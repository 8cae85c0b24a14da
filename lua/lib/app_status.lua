-- flotilla: lib/app_status.lua
--
-- Adds up what the stores have counted of procedures: their answers to the request store.procedures.

local ask_stores = require 'lib.ask_stores'

local SUMMED = { 'runs', 'over_regions', 'waiters', 'failing_timers', 'run_seconds' }
local COLUMN_OF_CODE = {
  OK = 'ok', CALL_REFUSED = 'refused', CONFLICT = 'refused', CALL_WAITS = 'waited', CALL_OVER_BUDGET = 'over_budget',
}

---@param x number
---@return number
local function rounded(x) return math.floor(x * 1000 + 0.5) / 1000 end

--- Returns a percentile in ms. Bucket i ends at 2^(i - 1) microseconds; within it the value is interpolated.
---@param buckets number[]
---@param rank number  how many calls are faster
---@return number
local function percentile(buckets, rank)
  for i, count in ipairs(buckets) do
    if count > 0 and rank <= count then return rounded((i == 1 and rank / count or 2 ^ (i - 2) * (1 + rank / count)) / 1000) end
    rank = rank - count
  end
  return 0
end

--- Adds the counts of one store to a row.
---@param row table
---@param counts table
local function add(row, counts)
  for code, calls in pairs(counts.outcomes) do
    local column = COLUMN_OF_CODE[code] or 'failed'
    row.calls, row[column], row.codes[code] = row.calls + calls, row[column] + calls, (row.codes[code] or 0) + calls
  end
  for _, field in ipairs(SUMMED) do row[field] = (row[field] or 0) + counts[field] end
  for i, calls in ipairs(counts.buckets) do row.buckets[i] = (row.buckets[i] or 0) + calls end
  row.budget_percent = math.max(row.budget_percent, math.min(math.ceil(100 * counts.budget), 100))
  if counts.error_at_ms > (row.last_error_at_ms or 0) then row.last_error_at_ms, row.last_error = counts.error_at_ms, counts.error end
end

---@param answers table[]
---@return table[]  by namespace and name
local function procedures(answers)
  local rows, by_name = {}, {}
  for _, answer in ipairs(answers) do
    for _, counts in ipairs(answer.procedures) do
      local name = counts.namespace .. '\0' .. counts.procedure
      if not by_name[name] then
        by_name[name] = {
          namespace = counts.namespace, procedure = counts.procedure, calls = 0, ok = 0, refused = 0, waited = 0, failed = 0,
          over_budget = 0, budget_percent = 0, last_error = '', codes = {}, buckets = {},
        }
        rows[#rows + 1] = by_name[name]
      end
      add(by_name[name], counts)
    end
  end
  for _, row in ipairs(rows) do
    row.p50_ms, row.p99_ms = percentile(row.buckets, 0.5 * row.calls), percentile(row.buckets, 0.99 * row.calls)
    row.run_ms = rounded(1000 * row.run_seconds / math.max(row.calls, 1))
    row.buckets, row.run_seconds = nil, nil
    if row.procedure == '' then row.procedure = row.namespace == '' and '(others)' or '(unknown)' end
  end
  table.sort(rows, function(a, b) return a.namespace < b.namespace or a.namespace == b.namespace and a.procedure < b.procedure end)
  return rows
end

---@param answers table[]
---@return table[]  a row for each namespace and revision, with the stores that run it
local function apps(answers)
  local rows, by_name = {}, {}
  for _, answer in ipairs(answers) do
    for _, app in ipairs(answer.apps) do -- an app may come twice
      local name = app.namespace .. '\0' .. app.revision
      if not by_name[name] then
        by_name[name] = { namespace = app.namespace, revision = app.revision, stores = {}, has_tables = app.has_tables or nil }
        rows[#rows + 1] = by_name[name]
      end
      local stores = by_name[name].stores
      if stores[#stores] ~= answer.id then stores[#stores + 1] = answer.id end
    end
  end
  table.sort(rows, function(a, b) return a.namespace < b.namespace or a.namespace == b.namespace and a.revision > b.revision end)
  return rows
end

--- The verb app.status.
---@param arguments { namespace: string? }
---@param host kv.Host
---@return { apps: table[], procedures: table[], missing: table[] }
return function(arguments, host)
  if arguments.namespace then host.call('app.history', arguments) end -- fails if there is no such namespace
  local answers, missing = ask_stores(host, 'store.procedures', arguments.namespace)
  return { apps = apps(answers), procedures = procedures(answers), missing = missing }
end
