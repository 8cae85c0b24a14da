-- The commands of the verbs in lua/lib/verbs/apps.lua.

local app_tables = require 'app_tables'
local cli = require 'cli'
local history = require 'history'
local revisions = require 'lib.revisions'

local changes = {}

local HISTORY = '5m'

---@class kv.AppRegions the result of app.regions; empty until the upgrade is finalized
---@field revision? integer  the newest one that all regions have
---@field left? integer      how many regions lack the one in force
---@field behind? any[]      the ids of some of them
---@field why? string

---@param namespace string
---@param number integer
---@param regions kv.AppRegions
local function fail_partly(namespace, number, regions)
  local behind, named = regions.behind or {}, {}
  for i, id in ipairs(behind) do named[i] = tostring(id) end
  local more = (regions.left or 0) - #named
  local which = not named[1] and 'some regions' or (regions.left == 1 and 'region ' or 'regions ') .. table.concat(named, ', ')
  cli.fail(cli.NO, 'revision %d is partly in force: %s%s did not get it, and calls there may run an earlier one%s. ' ..
    'It is saved, and reaches them as soon as most of their replicas are back: see flotilla region check, and flotilla app nodes -n %s',
    number, which, named[1] and more > 0 and (' and %d more'):format(more) or '',
    (regions.why or '') ~= '' and (' (%s)'):format(regions.why) or '', namespace)
end

--- Waits until every region of the namespace has a revision, for as long as that makes progress.
---@param namespace string
---@param number integer
---@return boolean  false: the regions of this cluster have no revisions, or it does not say
local function wait_for_regions(namespace, number)
  local regions, fewest, polls = {}, math.huge, 0
  while polls < history.POLLS do
    regions = cli.ask('app.regions', { namespace = namespace }) or regions
    if not regions.revision then return false end
    if regions.revision >= number then return true end
    if (regions.left or fewest) < fewest then fewest, polls = regions.left, 0 end
    polls = polls + 1
    cli.sleep(history.POLL_MS, ('Revision %d is saved; %s regions lack it'):format(number, regions.left or 'some'))
  end
  fail_partly(namespace, number, regions)
  return false
end

---@param given table
---@return kv.Subject
local function app_of(given)
  if not given.namespace then cli.usage('name the namespace of the app: -n NAME') end
  return {
    wait_for_regions = function(number) return wait_for_regions(given.namespace, number) end,
    noun = 'app', namespace = given.namespace,
    read = function(dir) return cli.primitive('read_app', { dir = dir }) end,
    in_force = function() return cli.call('app.revision', { namespace = given.namespace }) end,
  }
end

---@param answer table  of a push or a rollback
local function note_kept_settings(answer)
  if not answer.kept_settings then return end
  cli.note(('kept     %s, as the namespace has stored; specs know only app.settings.lua\n'):format(answer.kept_settings))
end

--- Fails if a call may still begin with an earlier revision. A store that is behind after the whole wait has no lease
--- on that, so it runs what the regions have.
---@param app kv.Subject
---@param number integer
---@param nodes kv.Spread
local function check_spread(app, number, nodes)
  for _, id in ipairs(nodes.behind) do cli.warn('store %s has not loaded it yet: its log may say why', id) end
  if nodes.regions_have_it then app_tables.settle(app.namespace, number) end
  if not nodes.regions_have_it and (nodes.behind[1] or not nodes.loaded[1]) then
    cli.fail(cli.NO, 'revision %d is saved, but stores may still run the one before: see flotilla app nodes -n %s', number, app.namespace)
  end
end

--- Procedures with `snapshot = true` fail in a namespace without a history. That costs disk space, so only a namespace
--- that the push has created gets one unasked.
---@param namespace string
---@param file string?  of such a procedure; nil: all is well
---@param is_new boolean?
local function see_to_history(namespace, file, is_new)
  if file and is_new then
    cli.call('namespace.alter', { name = namespace, history = HISTORY })
    cli.note(('gave     the namespace a history of %s, for the snapshots of %s\n'):format(HISTORY, file))
  elseif file then
    cli.warn('%s reads a snapshot, so its calls fail until the namespace has a history: flotilla namespace alter %s --history %s',
      file, namespace, HISTORY)
  end
end

---@param given table
---@param words string[]
function changes.push(given, words)
  local app = app_of(given)
  local files = history.read_pushable(app, words[1], 'keep data in keys')
  local old = cli.call('app.revision', { namespace = app.namespace, may_be_new = true })
  if old.is_new then cli.primitive('check_app', { files = files }) end -- a refused push must leave no namespace
  local new = { files = files, params = {} }
  local function announce()
    history.announce(old, new, not old.is_lenient)
    if old.is_lenient then cli.note 'enabled  errors for likely mistakes, which were warnings: flotilla app test shows them\n' end
  end
  if not revisions.compare(old, new)[1] and not old.is_lenient then -- a push that has failed may be repeated
    announce()
    check_spread(app, old.revision, history.wait_for_nodes(app, old.revision))
    return app_tables.check_again(app.namespace, files, old.revision - 1)
  end
  if not old.is_new then app_tables.check_push(app.namespace, files) end
  local asks = cli.is_interactive() and not given.yes
  if asks then
    announce()
    local question = old.is_new and 'Create the namespace %s on %s, and push this?' or 'Push this to the namespace %s on %s?'
    history.ask(question:format(app.namespace, cli.endpoint), 'nothing was pushed')
  end
  if old.is_new then
    cli.call('namespace.create', { name = app.namespace, mode = 'txn' })
    cli.note(('created  the namespace %s, with the mode txn\n'):format(app.namespace))
  end
  local arguments = { namespace = app.namespace, files = files, base = old.revision, message = given.message }
  check_spread(app, history.commit(app, 'app.push', arguments, function(answer)
    see_to_history(app.namespace, answer.needs_history, old.is_new)
    if not asks then announce() end
    note_kept_settings(answer)
  end))
  app_tables.check_again(app.namespace, files, old.revision)
end

---@param given table
function changes.rollback(given)
  local app = app_of(given)
  local old = app.in_force()
  if not given.to and old.back == 0 and old.files then
    cli.fail(cli.NO, 'there is no earlier app to return to; --to 0 leaves the namespace without one')
  end
  local to = tonumber(given.to or old.back) or 0 -- the verb refuses any other word
  local files = not given.force and to > 0 and cli.call('app.revision', { namespace = app.namespace, revision = to }).files or nil
  if files then app_tables.check_rollback(app.namespace, files, old.files) end
  local arguments = { namespace = app.namespace, to = given.to, base = old.revision, message = given.message }
  check_spread(app, history.commit(app, 'app.rollback', arguments, function(answer)
    see_to_history(app.namespace, answer.needs_history)
    note_kept_settings(answer)
  end))
  app_tables.check_again(app.namespace, files, old.revision)
end

---@param given table
---@param words string[]
---@return integer exit_code
function changes.diff(given, words) return history.show_diff(history.sides(app_of(given), words)) end

---@param given table
---@param words string[]
function changes.pull(given, words)
  local revision = cli.call('app.revision', { namespace = app_of(given).namespace, revision = given.revision })
  if not revision.files then cli.fail(cli.NO, 'revision %d has no app: flotilla app new writes one', revision.revision) end
  history.write(words[1], revision.files)
end

--- Returns the `run` of a command that only shows the result of a verb.
---@param verb string
---@return fun(given: table): integer?
local function showing(verb)
  return function(given) return cli.run(verb, { namespace = app_of(given).namespace }) end
end

changes.history, changes.nodes = showing 'app.history', showing 'app.nodes'

return changes
