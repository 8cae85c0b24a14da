-- flotilla: lib/verbs/apps.lua
--
-- Verbs that change the app of a namespace, and show its history. Their commands are in cli/lua/app_changes.lua.

local error_codes = require 'lib.error_codes'

local NAMESPACE = { name = 'namespace', type = 'string', required = true, doc = 'the namespace of the app' }
local MESSAGE = { name = 'message', type = 'string', doc = 'why, for the history' }
local FILES = { name = 'files', type = 'table', required = true, doc = 'a list of { name, text }' }
local BASE = { name = 'base', type = 'integer', min = 0, doc = 'only if this revision is in force' }
local MESSAGE_OPTION = { name = 'message', letter = 'm', argument = 'TEXT', doc = MESSAGE.doc }

--- Returns the `run` of a command. Only the program has its module.
---@param name string
---@return fun(cli: kv.Cli, given: table, rest: string[]): integer?
local function in_program(name)
  return function(_, given, rest) return require('app_changes')[name](given, rest) end
end

--- Returns the position of the stored settings (runtime/script/app/app_settings.h) in a list of files, and that item.
---@param files table[]?
---@return integer?, table?
local function find_settings(files)
  for i, file in ipairs(files or {}) do
    if file.name == 'app.settings.lua' then return i, file end
  end
end

--- Gives a revision the files that its author has pushed.
---@param stored kv.Revision
---@return kv.Revision
local function as_pushed(stored)
  local i, item = find_settings(stored.files)
  if not (i and item and item.is_generated) then return stored end
  if item.source then stored.files[i] = { name = item.name, text = item.source } else table.remove(stored.files, i) end
  return stored
end

--- Runs app.push. A PD leader before cluster version 8, which says nothing of `is_lenient`, would drop stored settings.
---@param arguments table
---@param host kv.Host
local function push(arguments, host)
  local old = host.call('app.revision', { namespace = arguments.namespace })
  local _, stored = find_settings(old.files)
  if stored and stored.is_generated and old.is_lenient == nil then
    local i, own = find_settings(arguments.files)
    if own and own.text ~= stored.source then
      error('the PD leader runs an earlier release, so app.settings.lua cannot change now: finish the upgrade first', 0)
    end
    stored.source = own and own.text
    arguments.files[i or #arguments.files + 1] = stored
  end
  arguments.is_restored = false
  return host.call('app.push', arguments)
end

---@param arguments table
---@param host kv.Host
---@return kv.Revision
local function revision(arguments, host)
  local ok, result, code = error_codes.try(host.call, 'app.revision', { namespace = arguments.namespace, revision = arguments.revision })
  if ok then return as_pushed(result) end
  local lacks_namespace = code == 'NOT_FOUND' and not arguments.revision
  if arguments.may_be_new and lacks_namespace then return { revision = 0, params = {}, is_new = true } end
  error(result, 0)
end

---@type kv.Verb[]
return {
  {
    name = 'app.push', doc = 'Makes files the app of a namespace.', run = push,
    args = { NAMESPACE, FILES, BASE, MESSAGE },
    command = {
      summary = 'make a folder the app of a namespace', arguments = 'DIR', run = in_program 'push',
      options = { MESSAGE_OPTION, { name = 'yes', letter = 'y', doc = 'do not ask' } },
      detail = [[
Shows what differs, and asks on a terminal. Creates the namespace if there is none. Returns when no call can begin with
an earlier revision; calls go on meanwhile. An app that does not load is refused, and nothing changes.
]],
      examples = { "flotilla app push shop -n shop -m 'hold items for ten minutes'" },
    },
  },
  {
    name = 'app.rollback', doc = 'Undoes the last change of an app, or restores a revision.',
    args = { NAMESPACE, { name = 'to', type = 'integer', min = 0, doc = 'the revision to restore' }, BASE, MESSAGE },
    command = {
      summary = 'undo the last change of an app', arguments = '', run = in_program 'rollback',
      options = {
        { name = 'to', argument = 'N', doc = 'restore this revision; 0: remove the app' }, MESSAGE_OPTION,
        { name = 'force', doc = 'do not check that the rows of tables fit that revision' },
      },
      detail = [[
Restores the files, as a new revision; keys stay as they are. Each further rollback goes one more change back.
Like a push, it is refused if the revision would misread a row of a table.
]],
      examples = { 'flotilla app rollback -n shop', 'flotilla app rollback -n shop --to 7' },
    },
  },
  {
    name = 'app.history', doc = 'The revisions of an app, the newest first.', args = { NAMESPACE },
    run = function(arguments, host) return require('lib.revisions').rows(host.call('app.history', arguments).revisions) end,
    command = {
      summary = 'show who has changed an app, when and why', arguments = '', run = in_program 'history',
      columns = 'revision time who change message', columns_on_terminal = true,
      detail = 'The first row is in force. Times are in UTC.\n', examples = { 'flotilla app history -n shop' },
    },
  },
  {
    name = 'app.nodes', request = 'app.history', doc = 'The revision of an app that each store has reported.', args = { NAMESPACE },
    run = function(arguments, host) return host.call('app.history', arguments).nodes end,
    command = {
      summary = 'show which revision of an app each store runs', arguments = '', run = in_program 'nodes',
      examples = { 'flotilla app nodes -n shop' },
    },
  },
  {
    name = 'app.regions', request = 'app.history', command = false, args = { NAMESPACE },
    doc = 'The newest revision of an app that all its regions have, and those that lack the one in force.',
    run = function(arguments, host) return host.call('app.history', arguments).regions or {} end,
  },
  {
    name = 'app.diff', request = 'app.revision', doc = 'The files that differ between two revisions of an app.',
    args = {
      NAMESPACE, { name = 'from', type = 'integer', required = true, min = 0, doc = 'the older revision' },
      { name = 'to', type = 'integer', min = 0, doc = 'the newer one; default: the one in force' },
    },
    run = function(arguments, host)
      local function get(number) return revision({ namespace = arguments.namespace, revision = number }, host) end
      return require('lib.revisions').compare(get(arguments.from), get(arguments.to))
    end,
    command = {
      summary = 'compare revisions of an app, or a folder', arguments = '[OLD] [NEW]', options = {}, run = in_program 'diff',
      detail = 'Each is the number of a revision, or a folder. Exits with 1 if they differ.\n',
      examples = {
        'flotilla app diff -n shop        # the last change', 'flotilla app diff shop -n shop   # what a push would change',
        'flotilla app diff 3 4 -n shop',
      },
    },
  },
  {
    name = 'app.revision', doc = 'A revision of an app, with its files.', run = revision,
    args = {
      NAMESPACE, { name = 'revision', type = 'integer', min = 0, doc = 'an earlier revision' },
      { name = 'may_be_new', type = 'boolean', doc = 'a namespace that does not exist has revision 0' },
    },
    command = {
      name = 'app pull', summary = 'write an app into a folder', arguments = 'DIR', formats = false, run = in_program 'pull',
      options = { { name = 'revision', argument = 'N', doc = 'an earlier revision' } },
      detail = 'Overwrites no file. Specs are not pushed, so it writes none.\n',
      examples = { 'flotilla app pull shop -n shop', 'flotilla app pull old -n shop --revision 3' },
    },
  },
  {
    name = 'app.export', doc = 'The app of a namespace, for a backup.', command = false,
    args = {
      { name = 'namespace_id', type = 'u64', required = true, doc = 'the id of the namespace' },
      { name = 'revision', type = 'integer', min = 1, doc = 'default: the one in force' },
    },
  },
  {
    name = 'app.import', request = 'app.push', doc = 'Pushes the app of a backup, unless the namespace has one.', command = false,
    args = { NAMESPACE, FILES },
    run = function(arguments, host)
      if host.call('app.history', { namespace = arguments.namespace }).revisions[1] then return end
      return host.call('app.push', {
        namespace = arguments.namespace, files = arguments.files, message = 'restored from a backup', is_restored = true,
      })
    end,
  },
}
