-- flotilla: lib/top.lua
--
-- Adds up the samples of the stores: their answers to the request store.top. These have only what the caller may see.

local ask_stores = require 'lib.ask_stores'
local keys = require 'flotilla.keys'

---@class kv.TopKind
---@field list string  in an answer
---@field name string  the field that names a row in its namespace
---@field rates string[]
---@field load fun(row: table): number

---@type kv.TopKind
local KEYS = {
  list = 'keys', name = 'key', rates = { 'reads_per_s', 'writes_per_s' },
  load = function(row) return row.reads_per_s + row.writes_per_s end,
}
---@type kv.TopKind
local PROCEDURES = {
  list = 'procedures', name = 'procedure', rates = { 'calls_per_s', 'run_ms_per_s' },
  load = function(row) return row.calls_per_s end,
}
---@type table<string, kv.TopKind>
local TENANTS = {
  namespace = {
    list = 'namespaces', name = 'namespace', load = function(row) return row.load end,
    rates = { 'load', 'requests_per_s', 'refused_per_s', 'read_bytes_per_s', 'write_bytes_per_s', 'run_ms_per_s', 'read_ms_per_s',
      'queued_ms_per_s', 'watches', 'leases' },
  },
  user = {
    list = 'users', name = 'user', load = function(row) return row.load end,
    rates = { 'load', 'requests_per_s', 'run_ms_per_s', 'connections' },
  },
}

---@param answers table[]
---@param kind kv.TopKind
---@param limit integer
---@return table[]  the hottest first
local function hottest(answers, kind, limit)
  local names, by_name = {}, {}
  for _, answer in ipairs(answers) do
    for _, row in ipairs(answer[kind.list] or {}) do
      local name = (row.namespace or '') .. '\0' .. row[kind.name]
      local sum = by_name[name]
      if sum then
        for _, rate in ipairs(kind.rates) do sum[rate] = sum[rate] + row[rate] end
        sum.procedure, sum.stores[#sum.stores + 1] = sum.procedure or row.procedure, answer.id
      else
        names[#names + 1], by_name[name], row.stores = name, row, { answer.id }
      end
    end
  end
  table.sort(names, function(a, b)
    local of_a, of_b = kind.load(by_name[a]), kind.load(by_name[b])
    return of_a > of_b or of_a == of_b and a < b
  end)
  local rows = {}
  for i = 1, math.min(#names, limit) do
    rows[i] = by_name[names[i]]
    for _, rate in ipairs(kind.rates) do
      local scale = rows[i][rate] < 1e5 and 10 or 1 -- a large number with a fraction would be printed with an exponent
      rows[i][rate] = math.floor(rows[i][rate] * scale + 0.5) / scale
    end
    rows[i].load = nil
  end
  return rows
end

--- The verb top.
---@param arguments { namespace: string?, limit: integer, by: string? }
---@param host kv.Host
---@return table<string, table[]>  `missing`, and either `keys` and `procedures`, or `namespaces`, or `users`
return function(arguments, host)
  local answers, missing = ask_stores(host, 'store.top', arguments.namespace)
  local tenants = TENANTS[arguments.by]
  for i = 1, #answers do
    if tenants and not answers[i][tenants.list] then
      missing[#missing + 1] = { store = answers[i].id, why = 'it runs an earlier version' }
    end
    for _, gateway in ipairs(answers[i].gateways or {}) do answers[#answers + 1] = gateway end
  end
  if tenants then return { [tenants.list] = hottest(answers, tenants, arguments.limit), missing = missing } end
  local top = { keys = hottest(answers, KEYS, arguments.limit), procedures = hottest(answers, PROCEDURES, arguments.limit) }
  for _, row in ipairs(top.keys) do row.text, row.procedure = keys.text(row.key), row.procedure or '' end
  top.missing = missing
  return top
end
