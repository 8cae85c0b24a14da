-- flotilla: lib/quotas.lua
--
-- Runs the files of quotas/ on the PD leader, apart from the plan, so that neither can stop the other. The node loads this
-- file only if the folder has quotas/, or a namespace is throttled (runtime/script/policy/quotas.c).
--
--   quotas/*.lua --> files.lua --> limits.lua --+
--   regions      --> sizes.lua -----------------+--> quota.decide() --> output.lua --> limits, shares and a report
--   heartbeats   --> usage ---------------------+
--
-- A *survey* finds the sizes and calls the functions. It needs the regions, which only the view of a plan has. The runs
-- between two plans use the last survey.

local files = require 'lib.quotas.files'
local limits = require 'lib.quotas.limits'
local output = require 'lib.quotas.output'
local quota = require 'quota'
local sizes = require 'lib.quotas.sizes'
local values_of = require 'lib.values'

local quotas = {}

local UNHEARD_MS = 10000 -- a new PD leader waits at most this long for the first heartbeat of each store
local SWEEPS = { txn = true, redis = true } -- the modes that remove their tombstones
local NO_SIZE = { bytes = 0, tombstones = 0, most = math.huge, leaders = {}, boundaries = {} }

---@class kv.QuotaTable
---@field namespaces? (kv.Limits|{ id: integer, name: string, is_full: boolean? })[]
---@field users? { name: string, connections: integer, file: string }[]

---@class kv.QuotaQuestion
---@field usage kv.Usage[]
---@field connections table<string, integer>  by user: the most on one node
---@field in_force kv.QuotaTable  it outlasts restarts and PD leaders
---@field throttles { id: integer, weight: number?, ops_per_s: number?, cores: number? }[]

---@class kv.Surveyed a namespace with a quota
---@field name string
---@field sources kv.Sources
---@field limits kv.Limits
---@field size kv.Size
---@field keeps_tombstones? boolean  its mode never removes them
---@field shared_ms? number  since when it shares a region with other namespaces

---@class kv.QuotaSurvey
---@field at_ms number
---@field namespaces table<integer, kv.Surveyed>  by id
---@field sources table<string, kv.Sources|false>  by the name of each namespace; false: it has no quota
---@field users { user: string, file: string, connections: number?, used_connections: integer? }[]
---@field errors { file: string, text: string }[]
---@field warnings string[]

local loaded, protect = files.load({}, pcall), pcall ---@type kv.Quotas, kv.Protect
local resting, decisions = {}, {}
local survey ---@type kv.QuotaSurvey?

-- ---- Loading ------------------------------------------------------------------------------------------------------

--- Checks the quotas of a folder, and makes all later runs use them.
---@param texts table<string, string>  all of the user's files, by their paths
---@param guard kv.Protect
---@return string description  for `flotilla policy check`
---@return boolean has_quotas
---@return string? warning
function quotas.load(texts, guard)
  loaded, protect, resting, decisions, survey = files.load(texts, guard), guard, {}, {}, nil
  local description, warning = output.describe(loaded)
  return description, loaded.list[1] ~= nil, warning
end

--- Calls each function for every hour of a day, and raises the first error.
---@param view kv.View  a made-up one
function quotas.try(view)
  for hour = 0, 23 do
    local calls = { context = limits.context(view, view.now + hour * 3600000), protect = protect, resting = {}, errors = {} }
    for _, each in ipairs(loaded.list) do
      local sources = {}
      for field in pairs(each.limits) do sources[field] = each end
      limits.of(calls, sources, { name = each.subject:gsub('[*?]', '1'), id = 1, bytes = 0 }, {})
      if calls.errors[1] then error(calls.errors[1].text, 0) end
    end
  end
end

-- ---- The survey ---------------------------------------------------------------------------------------------------

---@param field string
---@param rows? table[]
---@return table<any, table>
local function by(field, rows)
  local map = {}
  for _, row in ipairs(rows or {}) do map[row[field]] = row end
  return map
end

---@param view kv.View
---@param calls kv.LimitCalls
---@param name string
---@param id integer
---@param sources kv.Sources
---@param in_force kv.Limits
---@return kv.Surveyed
local function survey_namespace(view, calls, name, id, sources, in_force)
  local last = survey and survey.namespaces[id]
  local size, old = sizes.of(view, id), last and last.limits or in_force
  local bytes = math.max(size.bytes, math.min(size.most, decisions[id] and decisions[id].used.bytes or 0))
  local values = limits.of(calls, sources, { name = name, id = id, bytes = bytes }, old)
  return { name = name, sources = sources, limits = values, size = size,
    shared_ms = size.boundaries[1] and (last and last.shared_ms or view.now) }
end

---@param view kv.View
---@param question kv.QuotaQuestion
---@return kv.QuotaSurvey
local function take_survey(view, question)
  local calls = { context = limits.context(view, view.now), protect = protect, resting = resting, errors = {} }
  local new = { at_ms = view.now, namespaces = {}, sources = {}, users = {}, errors = calls.errors }
  local known, in_force, namespaces = survey and survey.sources or {}, by('id', question.in_force.namespaces), view.namespaces
  for name, namespace in pairs(namespaces) do
    local id, sources = namespace.id, known[name]
    if sources == nil then sources = limits.sources(loaded, 'namespace', name) or false end
    new.sources[name] = sources
    if sources then
      new.namespaces[id] = survey_namespace(view, calls, name, id, sources, in_force[id] or {})
      new.namespaces[id].keeps_tombstones = not SWEEPS[(namespace.mode or ''):match '^%a*']
    end
  end
  local users_in_force = by('name', question.in_force.users)
  for name in pairs(loaded.user) do
    local sources = limits.sources(loaded, 'user', name)
    local most = sources and limits.of(calls, sources, { name = name }, users_in_force[name] or {}).connections
    if sources then table.insert(new.users, { user = name, file = sources.connections.file, connections = most and math.floor(most) }) end
  end
  new.warnings = output.warnings(loaded, namespaces, new)
  return new
end

--- Returns the keys at which passes/splits.lua is to split regions, with the names of the quotas that want that.
---@param surveyed kv.QuotaSurvey
---@return table<string, string>
local function boundaries_of(surveyed)
  local boundaries = {}
  for _, namespace in pairs(surveyed.namespaces) do
    for _, key in ipairs(namespace.size.boundaries) do
      boundaries[key] = output.file_of(namespace.sources):match '^quotas/([^.]*)'
    end
  end
  return boundaries
end

-- ---- A run --------------------------------------------------------------------------------------------------------

--- Returns the number of stores that are up, and whether this PD leader has had a heartbeat of each.
---@param view kv.View
---@return integer count
---@return boolean is_informed
local function count_stores(view)
  local count, is_informed = 0, true
  for store in view:stores() do
    if store.state == 'up' or store.state == 'draining' then
      count, is_informed = count + 1, is_informed and (store.capacity_bytes > 0 or view.session_ms >= UNHEARD_MS)
    end
  end
  return math.max(count, 1), is_informed
end

---@param view kv.View
---@param question kv.QuotaQuestion
---@return kv.Tenant[]  sorted by name, as pairs() is in the sandbox
local function tenants_of(view, question)
  local tenants, in_force, throttles = {}, by('id', question.in_force.namespaces), by('id', question.throttles)
  for name, namespace in pairs(view.namespaces) do
    local id = namespace.id
    local known = survey and survey.namespaces[id]
    local saved = not survey and in_force[id] -- a new PD leader divides these rates until its first plan
    known = known or (saved or throttles[id]) and { limits = saved or {}, size = NO_SIZE }
    if known then
      table.insert(tenants, { id = id, name = name, limits = known.limits, throttle = throttles[id] or {}, size = known.size,
        was_full = (in_force[id] or {}).is_full == true, usage = {} })
    end
  end
  local of_id = by('id', tenants)
  for _, usage in ipairs(question.usage) do
    if of_id[usage.namespace] then table.insert(of_id[usage.namespace].usage, usage) end
  end
  return tenants
end

---@param view kv.View  between two plans it has no regions
---@param question kv.QuotaQuestion
---@return { table: kv.QuotaTable, shares: table, starved: table, report: kv.QuotaReport? }
function quotas.run(view, question)
  local store_count, is_informed = count_stores(view)
  if survey and view.now - view.session_ms > survey.at_ms then survey, decisions = nil, {} end -- another store has led since
  local is_surveyed = is_informed and view.region_count > 0
  if is_surveyed then
    survey = take_survey(view, question)
    view.trace.quota_boundaries = boundaries_of(survey)
  end
  local params, tenants, earlier = values_of(quota.params), tenants_of(view, question), decisions
  decisions = quota.decide({ now = view.now, store_count = store_count, namespaces = tenants }, params, earlier)
  local shares, starved = output.shares(tenants, decisions, is_surveyed), output.starved(tenants, decisions, earlier)
  if not survey then return { table = question.in_force, shares = shares, starved = starved } end
  view.trace.quotas = output.report(survey, tenants, decisions, question.connections, params) -- for the guards
  return { table = output.table(survey, tenants, decisions), shares = shares, starved = starved, report = view.trace.quotas }
end

return quotas
