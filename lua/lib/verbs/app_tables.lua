-- flotilla: lib/verbs/app_tables.lua
--
-- The verb behind all commands for the tables of an app (cli/lua/app_tables.lua).

---@type kv.Verb[]
return {
  {
    name = 'app.tables', request = 'app.push', doc = 'Reports on the tables of an app, or changes their indexes.',
    args = {
      { name = 'namespace', type = 'string', required = true, doc = 'the namespace of the app' },
      { name = 'action', type = 'string', default = 'status', choices = { 'status', 'check', 'misread', 'settle', 'rebuild' },
        doc = 'the first three only read' },
      { name = 'values', type = 'table', doc = 'the arguments of the action' },
    },
    run = function(arguments, host)
      local procedure = (arguments.action == 'settle' or arguments.action == 'rebuild') and '.tables' or '.table_report'
      local result, refusal = require 'lib.db'(host, arguments.namespace):call(procedure, arguments.action, unpack(arguments.values or {}))
      return { result = result, refusal = refusal and (refusal.reason or refusal.code) }
    end,
    command = {
      name = 'app indexes', summary = 'check that indexes agree with their rows, or rebuild them', arguments = '[TABLE[.INDEX]]',
      options = { { name = 'rebuild', doc = 'build them again, in the background' } },
      run = function(_, given, rest) return require('app_tables').indexes(given, rest[1]) end,
      detail = [[
Reads all rows and entries while the app serves, names what plain writes have left wrong, and then exits with 1. It also
names all duplicates that have stopped a unique index. Procedures cannot read an index while it is rebuilt.
]],
      examples = { 'flotilla app indexes -n shop', 'flotilla app indexes users.by_email -n shop --rebuild' },
    },
  },
}
