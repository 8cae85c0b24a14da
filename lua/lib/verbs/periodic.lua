-- flotilla: lib/verbs/periodic.lua
--
-- Verbs that show jobs, guards and alerts.

---@param host kv.Host
---@return table[]
local function jobs(_, host)
  local answer, rows = host.call 'policy.jobs', {}
  for _, row in ipairs(answer.files) do
    local about = row.about or {}
    rows[#rows + 1] = row.file:find '^jobs/' and {
      job = row.file:sub(#'jobs/' + 1, -5), every = about.every or '', rights = about.rights or '',
      state = row.is_running and 'running' or answer.is_paused and 'paused' or row.error and 'failed' or row.runs and 'ok' or 'due',
      runs = row.runs or 0, failures = row.failures or 0, last_run_ms = row.at_ms and math.max(answer.now_ms - row.at_ms, 0),
      result = row.error and row.error:match '^[^\n]*' or row.result or '',
    } or nil
  end
  table.sort(rows, function(a, b) return a.job < b.job end)
  return rows
end

---@param host kv.Host
---@return table[]
local function alerts(_, host)
  local node, cluster = host.call 'status', host.call('cluster.overview', { for_alerts = true })
  return require 'lib.alerts'(1, function() return node, cluster, cluster.region_problems end, function(_, map) return map end)
end

---@type kv.Verb[]
return {
  {
    name = 'policy.jobs', doc = 'The jobs of the policy, and their last results.', run = jobs,
    command = {
      summary = 'show the jobs, and their last results', columns = 'job every rights state runs failures last_run_ms result',
      columns_on_terminal = true,
      detail = [[
Jobs are the files of jobs/ in the policy folder. last_run_ms: milliseconds since the last run began. The counts begin anew
with another PD leader, and when a change of the scripts restarts the job.
]],
    },
  },
  {
    name = 'policy.guards', request = 'policy.rules', doc = 'What the guards say of the policy, and the state of its trial.',
    run = function(_, host) return require('lib.guards.report').rows(host.call 'policy.rules') end,
    command = { summary = 'show what the guards say of the policy, and its trial', columns = 'name ok status', columns_on_terminal = true },
  },
  {
    name = 'cluster.alerts', request = 'cluster.overview', doc = 'What is wrong now, and what helps.', run = alerts,
    command = {
      summary = 'show what is wrong now, and what helps', columns = 'severity text help command', columns_on_terminal = true,
      detail = [[
The alerts of the web page, also those of alerts/ in the policy folder. Only the page and the metrics have the alerts about
a node's certificates and callers.
]],
    },
  },
}
