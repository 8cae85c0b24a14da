-- flotilla: lib/verbs/app_status.lua
--
-- The verb that shows how procedures run.

local COLUMNS = 'namespace procedure calls refused failed over_budget over_regions waiters p50_ms p99_ms run_ms budget_percent'

--- Returns a row for each index. The verb leaves them out, because they need a region of the app, and show its data.
---@param cli kv.Cli
---@param apps table[]
---@return table[]?
local function indexes_of(cli, apps)
  local rows, is_asked = {}, {}
  for _, app in ipairs(apps) do
    local name = app.namespace
    if app.has_tables and not is_asked[name] then
      local answer = cli.ask('app.tables', { namespace = name })
      if not answer then cli.warn('the indexes of %s are missing: flotilla app indexes -n %s says why', name, name) end
      for _, row in ipairs(answer and answer.result.indexes or {}) do row.namespace, rows[#rows + 1] = name, row end
      is_asked[name] = true
    end
  end
  return rows[1] and rows
end

--- Prints the revisions and the problems as lines around the table. Raw output has only the table.
---@param cli kv.Cli
---@param given table
local function show(cli, given)
  local status, rows = cli.call('app.status', { namespace = given.namespace }), {}
  local indexes = cli.format ~= 'raw' and indexes_of(cli, status.apps) or nil
  if indexes then status.indexes = indexes end
  if cli.format == 'json' or cli.format == 'lua' then return cli.show(status) end
  local function say(format, ...)
    if cli.format == 'table' then cli.print(format:format(...) .. '\n') end
  end
  for _, one in ipairs(status.missing) do cli.warn('the calls of store %s are missing: %s', tostring(one.store), one.why) end
  if not status.apps[1] then say 'no store runs an app here: see flotilla help app push' end
  for _, app in ipairs(status.apps) do
    local ids = {}
    for i, id in ipairs(app.stores) do ids[i] = tostring(id) end
    say('%s: revision %d on store%s %s', app.namespace, app.revision, ids[2] and 's' or '', table.concat(ids, ', '))
  end
  for i, row in ipairs(status.procedures) do rows[i] = cli.record(COLUMNS, row) end
  if rows[1] then
    say ''
    cli.show(rows)
  end
  rows = {}
  for _, row in ipairs(status.procedures) do
    rows[#rows + 1] = row.last_error ~= '' and cli.record('namespace procedure failing_timers last_error', row) or nil
  end
  if rows[1] and cli.format == 'table' then
    say ''
    cli.show(rows)
  end
  if not indexes then return end
  rows = {}
  for i, row in ipairs(indexes) do rows[i] = cli.record('namespace index fields stage keys_done at keys_total', row) end
  say ''
  cli.show(rows)
  for _, row in ipairs(indexes) do
    if row.replaces then say('%s: %s guards and serves until it is built', row.index, row.replaces) end
    for _, problem in ipairs(row.problems) do say('%s: %s', row.index, problem) end
    if row.problems[1] then
      say('%s: flotilla app indexes -n %s names all such rows; correct them, and add --rebuild', row.index, row.namespace)
    end
  end
end

---@type kv.Verb[]
return {
  {
    name = 'app.status', request = 'store.procedures', doc = 'The calls of each procedure, and the revisions that the stores run.',
    args = { { name = 'namespace', type = 'string', doc = 'only the app of this namespace' } },
    run = function(arguments, host) return require 'lib.app_status'(arguments, host) end,
    command = {
      summary = 'show the calls of procedures, and the revisions in use', arguments = '', run = show,
      detail = [[
Adds up what each store has counted since its start. Without -n it shows all apps. p50_ms, p99_ms: time of a call,
without that in tx:wait(); run_ms: mean time in the procedure; budget_percent: the largest part of its instructions
that a call of this revision has used. JSON also has the calls by their result code. With the right push
it also shows the stage of each index, and how far its build has come.
]],
      examples = { 'flotilla app status -n shop', 'flotilla app status -o json' },
    },
  },
}
