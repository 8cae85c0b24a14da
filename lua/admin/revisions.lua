-- Verbs that change the policy of the whole cluster, and show its history. All but policy.diff run on the shipped
-- scripts, whatever was pushed. Their commands are in cli/lua/policy_changes.lua.

local consent = require 'lib.consent'

local LOOSEN, CHECK_ONLY = consent.ARGUMENT, consent.CHECK_ONLY
local MESSAGE = { name = 'message', type = 'string', doc = 'why, for the history' }
local BASE = { name = 'base', type = 'integer', min = 0, doc = 'only if this revision is in force' }
local NAME = { name = 'name', type = 'string', required = true, doc = 'the script or rule, a dot, and the parameter' }
local MESSAGE_OPTION = { name = 'message', letter = 'm', argument = 'TEXT', doc = MESSAGE.doc }
local TRIAL = { name = 'trial_ms', type = 'integer', doc = 'for so long a guard that finds harm rolls it back' }
local TRIAL_OPTION = { name = 'trial', argument = 'TIME', doc = 'roll it back if a guard finds harm within this time, from 1m to 7d' }
local STRICT = { name = 'strict', doc = 'change nothing if keys would survive less than now, or a guard finds harm' }
local STRICT_GUARDS = { name = 'strict-guards', implies = 'strict',
  doc = 'like --strict, and also for harm that it only warns of, an unfinished preview, or the end of a trial' }
local SURVIVAL_OPTIONS = {
  MESSAGE_OPTION, { name = 'yes', letter = 'y', doc = 'do not ask if keys would survive less than now' },
  { name = 'no-preview', doc = 'do not work that out' }, STRICT, STRICT_GUARDS, consent.OPTION,
}
local SET_OPTIONS = { TRIAL_OPTION, unpack(SURVIVAL_OPTIONS) }

--- Returns the `run` of a command. Only the program has its module.
---@param name string
---@return fun(cli: kv.Cli, given: table, rest: string[]): integer?
local function in_program(name)
  return function(_, given, rest) return require('policy_changes')[name](given, rest) end
end

--- Runs policy.set and policy.unset.
---@param arguments table
---@param host kv.Host
local function set(arguments, host)
  local name = arguments.name
  if not name:find '.%.[^.]+$' then
    error(('"%s" is not a name such as repair.replicas or rules.eu.zones: see flotilla policy list'):format(name), 0)
  end
  if arguments.value == nil and host.call('policy.revision').params[name] == nil then
    error(('%s is not set for the cluster: see flotilla policy history'):format(name), 0)
  end
  if arguments.trial_ms and name == 'repair.replicas' then
    error('an automatic rollback never changes the number of replicas, so repair.replicas can have no trial: leave out --trial', 0)
  end
  return consent.call(host, 'policy.set', arguments)
end

--- Runs policy.push.
---@param arguments table
---@param host kv.Host
local function push(arguments, host) return consent.call(host, 'policy.push', arguments) end

---@type kv.Verb[]
return {
  {
    name = 'policy.push', doc = "Makes scripts and parameters the cluster's policy.", run = push,
    args = {
      { name = 'files', type = 'table', doc = "a list of { name, text }; none: the nodes' own folders" },
      { name = 'params', type = 'table', required = true, doc = 'all parameters that are set, by their names' }, BASE, MESSAGE, TRIAL,
      LOOSEN, CHECK_ONLY,
      { name = 'restored', type = 'boolean', doc = 'the files come from a backup: what a push now refuses in them only raises an alert' },
    },
    command = {
      summary = "make a folder the cluster's policy", arguments = 'DIR', run = in_program 'push',
      options = {
        MESSAGE_OPTION, { name = 'yes', letter = 'y', doc = 'do not ask, and push even if the preview finds a problem' },
        { name = 'no-preview', doc = 'do not work out what will move' }, STRICT, STRICT_GUARDS, TRIAL_OPTION, consent.OPTION,
      },
      detail = [[
Shows what differs and what will move, and asks on a terminal. Then every node loads the folder's scripts instead of
those in its lua_dir. Parameters that were set stay. A refused push changes nothing.

A push that allows data where a hard rule forbids it now asks a question of its own. In a script it needs
--loosen-rules; --yes is not enough.
]],
      examples = { "flotilla policy push policy -m 'keep EU data in the EU'", 'flotilla policy push policy --trial 30m' },
    },
  },
  {
    name = 'policy.set', doc = 'Sets a parameter of the policy for the whole cluster.', run = set,
    example = 'policy.set name=repair.replicas value=5',
    args = { NAME, { name = 'value', type = 'any', required = true, doc = 'its value' }, MESSAGE, TRIAL, LOOSEN, CHECK_ONLY },
    command = {
      summary = 'set a parameter for the whole cluster', run = in_program 'set', options = SET_OPTIONS,
      detail = [[
The value replaces that in the nodes' configs. It is a number, true, false, a text, or a list or map in JSON. A name that
ends with _ms or _bytes also takes a unit. `policy list` and `policy rules -o json` show the values in force.
]],
      examples = {
        'flotilla policy set repair.replicas 5', 'flotilla policy set placement.max_down_ms 10m',
        'flotilla policy set split.max_bytes 32MiB --trial 30m',
        [[flotilla policy set rules.eu.zones '["fra","ams"]' --loosen-rules -m 'Amsterdam is open']],
      },
    },
  },
  {
    name = 'policy.unset', request = 'policy.set', doc = "Returns a parameter to its value in the nodes' configs, or its default.",
    example = 'policy.unset name=repair.replicas', args = { NAME, MESSAGE, TRIAL, LOOSEN, CHECK_ONLY }, run = set,
    command = { summary = 'return a parameter to its configured value', options = SET_OPTIONS, run = in_program 'unset' },
  },
  {
    name = 'policy.rollback', doc = 'Undoes the last change of the policy, or restores a revision.',
    args = { { name = 'to', type = 'integer', min = 0, doc = 'the revision to restore' }, BASE, MESSAGE, LOOSEN, CHECK_ONLY },
    run = function(arguments, host) return consent.call(host, 'policy.rollback', arguments) end,
    command = {
      summary = 'undo the last change of the policy', run = in_program 'rollback',
      options = {
        { name = 'to', argument = 'N', doc = 'restore this revision; 0: as before the first one' },
        { name = 'baseline', doc = 'also undo the revisions before it that were replaced during their trial' },
        { name = 'folders', doc = "return to the scripts in the nodes' lua_dir" }, unpack(SURVIVAL_OPTIONS),
      },
      detail = [[
Restores scripts and parameters, as a new revision. Each further rollback goes one more change back.
]],
      examples = { 'flotilla policy rollback', 'flotilla policy rollback --to 7', 'flotilla policy rollback --folders' },
    },
  },
  {
    name = 'policy.history', doc = 'The revisions of the policy, the newest first.',
    run = function(_, host) return require('lib.revisions').rows(host.call('policy.history').revisions) end,
    command = {
      summary = 'show who has changed the policy, when and why', columns = 'revision time who change message', columns_on_terminal = true,
      detail = 'The first row is in force. Times are in UTC.\n',
    },
  },
  {
    name = 'policy.nodes', request = 'policy.history', doc = 'The revision of the policy that each node runs.',
    run = function(_, host) return host.call('policy.history').nodes end,
    command = { summary = 'show which revision of the policy each node runs' },
  },
  {
    name = 'policy.diff', request = 'policy.revision', doc = 'The files and parameters that differ between two revisions.',
    args = {
      { name = 'from', type = 'integer', required = true, min = 0, doc = 'the older revision' },
      { name = 'to', type = 'integer', min = 0, doc = 'the newer one; default: the one in force' },
    },
    run = function(arguments, host)
      local function get(number) return host.call('policy.revision', { revision = number }) end
      return require('lib.revisions').compare(get(arguments.from), get(arguments.to))
    end,
    command = {
      summary = 'compare revisions of the policy, or a folder', arguments = '[OLD] [NEW]', options = {}, run = in_program 'diff',
      detail = 'Each is the number of a revision, or a folder. Exits with 1 if they differ.\n',
      examples = {
        'flotilla policy diff          # the last change', 'flotilla policy diff policy   # what a push would change',
        'flotilla policy diff 3        # all changes since revision 3', 'flotilla policy diff 3 4',
      },
    },
  },
  {
    name = 'policy.revision', doc = 'A revision of the policy, with its files and parameters.',
    args = {
      { name = 'revision', type = 'integer', min = 0, doc = 'an earlier revision' },
      { name = 'after', type = 'table', doc = 'the arguments of policy.unset or policy.rollback: only what would run after that' },
    },
    run = function(arguments, host)
      if arguments.after then return host.call('policy.draft', arguments.after) end
      local revision = host.call('policy.revision', arguments)
      if revision.trial_ms and not arguments.revision then revision.is_on_trial = host.call('policy.history').is_on_trial end
      return revision
    end,
    command = {
      options = { { name = 'revision', argument = 'N', doc = 'an earlier revision' } },
      name = 'policy pull', summary = "write the cluster's policy into a folder", arguments = 'DIR', formats = false,
      run = in_program 'pull',
      detail = "Overwrites no file. While nothing is pushed, the scripts are those of the node's lua_dir.\n",
      examples = { 'flotilla policy pull policy', 'flotilla policy pull old --revision 3' },
    },
  },
}
