-- flotilla: lib/periodic.lua
--
-- Checks and runs one file of jobs/ or alerts/, in a Lua state of its own (runtime/script/periodic.h).
--
-- These folders may also have plain modules. So a file is a job only if its table has the text `every` and the function `run`,
-- and an alert only with the text `severity` and the function `check`.

local periodic = {}

local TEXT_BYTES_MAX, PROBLEMS_MAX = 500, 20
local UNITS_MS = { s = 1000, m = 60000, h = 3600000, d = 86400000 }
local RIGHTS = { operate = true, policy = true, audit = true }
local SEVERITIES = { note = true, warning = true, error = true }

-- By folder: the text and the function that mark a file, and all its fields.
local KINDS = {
  jobs = { name = 'job', text = 'every', action = 'run', fields = 'doc, every, rights, run' },
  alerts = { name = 'alert', text = 'severity', action = 'check', fields = 'check, doc, severity' },
}

---@param file string
---@return string
local function module_of(file) return (file:sub(1, -5):gsub('/', '.')) end

--- Raises an error about a file. The node finds the line by the quoted words.
---@param file string
---@param text string
---@param ... string
local function refuse(file, text, ...) error(file .. ': ' .. text:format(...), 0) end

---@param file string
---@param job kv.Job
---@return table
local function describe_job(file, job)
  local count, unit = job.every:match '^(%d+)([smhd])$'
  local every_ms = count and tonumber(count) * UNITS_MS[unit] or 0
  if every_ms < UNITS_MS.s or every_ms > 30 * UNITS_MS.d then
    refuse(file, "'every' must be a time from 1s to 30d, such as 90s, 5m or 2h")
  end
  local rights = {}
  if type(job.rights or {}) ~= 'table' then refuse(file, "'rights' must be a list, such as { \"operate\" }") end
  for _, right in pairs(job.rights or {}) do
    if not RIGHTS[right] then refuse(file, "'rights' has '%s', but a job can have only operate, policy and audit", tostring(right)) end
    rights[#rights + 1] = right
  end
  local listed = rights[1] and table.concat(rights, ' ') or 'none'
  return { every = job.every, every_ms = every_ms, rights = listed, summary = ('a job, every %s; rights: %s'):format(job.every, listed) }
end

--- Loads a file, and returns what it says of itself; `plain` is set for a plain module. Raises an error if it is wrong.
---@param file string  such as 'jobs/tidy.lua'
---@param text string  its source
---@return { plain: boolean?, summary: string, every: string?, every_ms: number?, rights: string? }
function periodic.describe(file, text)
  local kind = KINDS[file:match '^%a+']
  -- A plain module that no script uses need not load.
  local is_meant = text:find('%f[%w_]' .. kind.text .. '%s*=%s*[\'"]')
  local given = is_meant and require(module_of(file)) or select(2, pcall(require, module_of(file)))
  if type(given) ~= 'table' or type(rawget(given, kind.text)) ~= 'string' or type(rawget(given, kind.action)) ~= 'function' then
    local summary = 'no %s, but a plain module: it returns no table with the text `%s` and the function `%s`'
    return { plain = true, summary = summary:format(kind.name, kind.text, kind.action) }
  end
  for field in pairs(given) do
    if not (', ' .. kind.fields .. ','):find(' ' .. tostring(field) .. ',', 1, true) then
      refuse(file, "unknown field '%s' (there are %s)", tostring(field), kind.fields)
    end
  end
  if kind.name == 'job' then return describe_job(file, given) end
  if not SEVERITIES[given.severity] then refuse(file, "'severity' must be note, warning or error") end
  return { summary = 'an alert; severity: ' .. given.severity }
end

--- Shortens a text, between two characters.
---@param text string
---@return string
local function cut(text)
  return #text <= TEXT_BYTES_MAX and text or text:sub(1, TEXT_BYTES_MAX):gsub('[\192-\255][\128-\191]*$', '') .. '...'
end

---@param file string
---@param alert kv.Alert
---@param facts table
---@return table[]
local function run_alert(file, alert, facts)
  local found, problems = alert.check(facts) or {}, {}
  if type(found) ~= 'table' or next(found) ~= nil and found[1] == nil then
    refuse(file, "'check' must return a list of problems, or nothing")
  end
  for i = 1, math.min(#found, PROBLEMS_MAX) do
    local p = found[i]
    if type(p) ~= 'table' or type(p.text) ~= 'string' or type(p.help) ~= 'string' or type(p.command or '') ~= 'string' then
      refuse(file, "'check' has returned a problem that is not { text = TEXT, help = TEXT }, with an optional command = TEXT")
    end
    problems[i] = { severity = alert.severity, text = cut(p.text), help = cut(p.help), command = p.command and cut(p.command) }
  end
  if #found > PROBLEMS_MAX then
    problems[PROBLEMS_MAX].text = ('%s (and %d more)'):format(problems[PROBLEMS_MAX].text, #found - PROBLEMS_MAX)
  end
  return problems
end

--- Runs a job or an alert that describe() has accepted.
---@param file string
---@param input table?  the state of a job, or the facts for an alert
---@param host table
---@param now_ms number
---@return { result: any, state: table? }
function periodic.run(file, input, host, now_ms)
  local given, state = require(module_of(file)), input or {}
  if file:find '^alerts/' then return { result = run_alert(file, given, state) } end
  local function run_verb(...) return require('admin').call(...) end
  local result = given.run(require 'lib.verb_host'(host, run_verb), state, now_ms)
  if result ~= nil and type(result) ~= 'string' then refuse(file, "'run' must return a text or nothing, not a %s", type(result)) end
  return { result = result and cut(result), state = state }
end

return periodic
