-- flotilla: lib/verbs/app_timers.lua
--
-- The verbs for the timers and jobs of an app. Their command is in cli/lua/app_timers.lua.

local NAMESPACE = { name = 'namespace', type = 'string', required = true, doc = 'the namespace of the app' }
local FROM = { name = 'from', type = 'string', doc = 'the first key, such as the `next` of the last page' }
local FILTER = {
  NAMESPACE, FROM, { name = 'to', type = 'string', doc = 'the key after the last one' },
  { name = 'procedure', type = 'string', doc = 'only timers of this procedure' },
  { name = 'failing', type = 'boolean', doc = 'only those whose last run has failed' },
}

---@param name string
---@return fun(arguments: table, host: kv.Host): table
local function running(name)
  return function(arguments, host) return require('lib.app_timers')[name](arguments, host) end
end

---@type kv.Verb[]
return {
  {
    name = 'app.timers', doc = 'A page of the timers of an app.', args = FILTER, run = running 'list',
    command = {
      summary = 'list or cancel the timers and jobs of an app', arguments = '[KEY]',
      run = function(_, given, words) return require 'app_timers'(given, words[1]) end,
      options = {
        { name = 'prefix', argument = 'PREFIX', doc = 'only timers whose keys begin with this' },
        { name = 'from', argument = 'KEY', doc = 'only timers from this key on' },
        { name = 'parts', doc = [[keys are lists of parts: "('users', 42)"]] },
        { name = 'procedure', argument = 'NAME', doc = 'only timers and jobs of this procedure' },
        { name = 'failing', doc = 'only timers and jobs that fail' },
        { name = 'jobs', doc = 'only jobs' },
        { name = 'job', argument = 'NAME', doc = 'only this job' },
        { name = 'limit', argument = 'N', doc = 'list so many timers, at most 10000 (default: 100; raw or piped table: all)' },
        { name = 'count', doc = 'count the timers of each procedure' },
        { name = 'cancel', doc = 'cancel all timers that are selected, or the --job' },
      },
      detail = [[
Lists the jobs, and then the timers in the order of their keys. A timer whose due_in_s is below 0 is late. Raw output has
only the timers, or with --jobs only the jobs. KEY selects the timer of that key.
]],
      examples = {
        'flotilla app timers -n shop', 'flotilla app timers -n shop --count', 'flotilla app timers -n shop stock/apple --cancel',
        'flotilla app timers -n shop --procedure release --failing --cancel', 'flotilla app timers -n shop --job reprice --cancel',
      },
    },
  },
  {
    name = 'app.pause', doc = 'Pauses the timers and jobs of a namespace.', args = { NAMESPACE },
    command = {
      summary = 'pause the timers and jobs of an app', arguments = '', formats = false,
      examples = { 'flotilla app pause -n shop' },
      detail = [[
All stores stop starting them within about a second; a call that has begun ends. Clients' calls and expiry go on.
`flotilla namespace list` shows the pause. It lasts until `flotilla app resume`.
]],
      run = function(cli, given)
        cli.call('app.pause', given)
        cli.warn('the timers and jobs of "%s" are paused, until `flotilla app resume -n %s`', given.namespace, given.namespace)
      end,
    },
  },
  {
    name = 'app.resume', request = 'app.pause', doc = 'Starts the paused timers, jobs and expiry of a namespace.', args = { NAMESPACE },
    run = function(arguments, host) return host.call('app.pause', { namespace = arguments.namespace, paused = false }) end,
    command = {
      summary = 'start the timers, jobs and expiry that `app pause` or `restore --paused` has paused',
      arguments = '', formats = false,
      detail = 'All that has become due meanwhile happens at once. To prevent a timer, cancel it first: see `flotilla app timers`.\n',
      examples = { 'flotilla app resume -n shop' },
      run = function(cli, given)
        cli.warn(cli.call('app.resume', given).was_paused and '"%s" is no longer paused' or '"%s" was not paused', given.namespace)
      end,
    },
  },
  { -- It runs on the shipped scripts, so it would hide a user's verb with a likelier name.
    name = 'app.import_pause', request = 'app.pause', doc = 'The shipped app.pause, for `restore`.', command = false,
    args = { NAMESPACE, { name = 'still_ms', type = 'integer', min = 0, doc = 'expiry stands still at this time; 0: it goes on' } },
  },
  {
    name = 'app.count_timers', request = 'app.timers', doc = 'Counts a page of the timers of an app.', args = FILTER,
    run = running 'count', command = false,
  },
  {
    name = 'app.cancel_timers', request = 'app.timers', doc = 'Cancels a page of the timers of an app.', args = FILTER,
    run = running 'cancel', command = false,
  },
  {
    name = 'app.jobs', request = 'app.timers', doc = 'A page of the jobs of an app.', args = { NAMESPACE, FROM },
    run = running 'jobs', command = false,
  },
  {
    name = 'app.cancel_job', request = 'app.timers', doc = 'Cancels a job of an app.', run = running 'cancel_job', command = false,
    args = { NAMESPACE, { name = 'name', type = 'string', required = true, doc = 'of the job' } },
  },
}
