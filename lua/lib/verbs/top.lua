-- flotilla: lib/verbs/top.lua
--
-- The verb that shows where the load is.

local COLUMNS = {
  namespace = 'namespace requests_per_s refused_per_s run_ms_per_s read_ms_per_s queued_ms_per_s read_bytes_per_s write_bytes_per_s '
    .. 'watches leases',
  user = 'user requests_per_s run_ms_per_s connections',
}

--- Without --by, prints two tables. Raw output has only that of the keys.
---@param cli kv.Cli
---@param given table
local function show(cli, given)
  if given.by == 'user' and given.namespace then cli.usage 'users are counted over all namespaces: leave out -n' end
  cli.connect()
  if given.namespace then cli.check_namespace(given.namespace) end
  local top = cli.call('top', { namespace = given.namespace, limit = given.limit, by = given.by })
  if cli.format == 'json' or cli.format == 'lua' then return cli.show(top) end
  local function show_rows(columns, list)
    local rows = {}
    for i, row in ipairs(list) do rows[i] = cli.record(columns, row) end
    if rows[1] then cli.show(rows) end
  end
  for _, one in ipairs(top.missing) do cli.warn('the load of store %s is missing: %s', tostring(one.store), one.why) end
  if given.by then
    local rows = top.namespaces or top.users
    if not rows[1] then cli.note(('in the last seconds no %s was active, among those that you may see\n'):format(given.by)) end
    return show_rows(COLUMNS[given.by], rows)
  end
  if not top.keys[1] then cli.note 'in the last 10 seconds no key stands out, among those that you may read\n' end
  show_rows('namespace key reads_per_s writes_per_s procedure stores', top.keys)
  if cli.format ~= 'table' then return end
  if top.keys[1] and top.procedures[1] then cli.print '\n' end
  show_rows('namespace procedure calls_per_s run_ms_per_s stores', top.procedures)
end

---@type kv.Verb[]
return {
  {
    name = 'top', request = 'store.top', doc = 'The hottest keys and procedures of the last 10 seconds.',
    args = {
      { name = 'namespace', type = 'string', doc = 'only this namespace' },
      { name = 'limit', type = 'integer', default = 10, min = 1, max = 100, doc = 'rows of each list' },
      { name = 'by', type = 'string', choices = { 'namespace', 'user' }, doc = 'show the busiest namespaces or users instead' },
    },
    run = function(arguments, host) return require 'lib.top'(arguments, host) end,
    command = {
      summary = 'show the hottest keys and procedures', run = show,
      detail = [[
The rates are estimates from a sample of the last 10 seconds. You see the keys that you may read, and the procedures
of which you may see flotilla app status. Without -n it shows all namespaces.

With --by, it counts all requests for 2 seconds. Seeing other users needs the right operate or policy.
]],
      examples = { 'flotilla top', 'flotilla top -n shop --limit 30', 'flotilla top --by namespace' },
    },
  },
}
