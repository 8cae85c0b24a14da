-- flotilla: lib/verbs/app_tables.lua
--
-- The verbs behind all commands for the tables of an app (cli/lua/app_tables.lua).

local error_codes = require 'lib.error_codes'

---@type kv.Verb[]
return {
  {
    name = 'app.tables', request = 'app.push', doc = 'Reports on the tables of an app, or changes their indexes.',
    args = {
      { name = 'namespace', type = 'string', required = true, doc = 'the namespace of the app' },
      { name = 'action', type = 'string', default = 'status', choices = { 'status', 'check', 'misread', 'truncation', 'settle', 'rebuild' },
        doc = 'the first four only read' },
      { name = 'values', type = 'table', doc = 'the arguments of the action' },
    },
    run = function(arguments, host)
      local procedure = (arguments.action == 'settle' or arguments.action == 'rebuild') and '.tables' or '.table_report'
      local db = require 'lib.db'(host, arguments.namespace)
      local is_done, result, refusal = pcall(db.call, db, procedure, arguments.action, unpack(arguments.values or {}))
      local is_over_budget = not is_done and error_codes.read(result) == 'CALL_OVER_BUDGET'
      if is_over_budget and arguments.action == 'settle' then return { is_over_budget = true } end
      if not is_done then error(result, 0) end
      return { result = result, refusal = refusal and (refusal.reason or refusal.code) }
    end,
    command = {
      name = 'app indexes', summary = 'check that indexes agree with their rows, or rebuild them', arguments = '[TABLE[.INDEX]]',
      options = { { name = 'rebuild', doc = 'build them again, in the background' } },
      run = function(_, given, rest) return require('app_tables').indexes(given, rest[1]) end,
      detail = [[
Reads all rows and entries while the app serves, names what plain writes have left wrong, and then exits with 1. It also
names all duplicates that have stopped a unique index. An index that was ready serves while it is rebuilt.
]],
      examples = { 'flotilla app indexes -n shop', 'flotilla app indexes users.by_email -n shop --rebuild' },
    },
  },
  {
    name = 'app.truncate', request = 'app.push', doc = 'Starts a job that deletes all rows of a table, with their index entries.',
    args = {
      { name = 'namespace', type = 'string', required = true, doc = 'the namespace of the app' },
      { name = 'table', type = 'string', required = true, doc = 'a table that the app has, or had' },
    },
    run = function(arguments, host)
      local job, refusal = require 'lib.db'(host, arguments.namespace):call('.tables', 'truncate', arguments.table)
      return { job = job, refusal = refusal and (refusal.reason or refusal.code) }
    end,
    command = {
      summary = 'delete all rows of a table, with their index entries', arguments = 'TABLE', formats = false,
      options = { { name = 'yes', letter = 'y', doc = 'do not ask' } },
      run = function(_, given) return require('app_tables').truncate(given, given.table) end,
      detail = [[
Starts a job, and waits for its end; the job goes on without the command. Rows that are written meanwhile may be deleted
too. To drop a table, remove it from tables.lua, push, and then run this command.
]],
      examples = { 'flotilla app truncate sessions -n shop' },
    },
  },
}
