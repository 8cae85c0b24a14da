-- What the commands for apps do for their tables. The work is done by the procedures of lua/app/tables.

local cli = require 'cli'

local app_tables = {}

local POLL_MS = 200

---@param namespace string
---@param action string
---@param ... any
---@return any result
---@return string? refusal
local function ask(namespace, action, ...)
  local answer = cli.call('app.tables', { namespace = namespace, action = action, values = { ... } })
  return answer.result, answer.refusal
end

---@param files table[]?
---@return boolean
local function has_tables(files)
  for _, file in ipairs(files or {}) do
    if file.name == 'tables.lua' then return true end
  end
  return false
end

---@param files table[]?
---@return table<string, string>  the declaration of each table
local function declared_in(files) return has_tables(files) and cli.primitive('declared_tables', { files = files }) or {} end

-- Reads the rows of a table until one does not fit a declaration, and says why.
---@param namespace string
---@param name string
---@param declaration string
---@param before string?  after a push: the declaration of the revision before
---@return string?
local function find_misread(namespace, name, declaration, before)
  local page = {}
  repeat
    page = ask(namespace, 'misread', name, declaration, page.after or false, before)
    if page.after then cli.sleep(0, ('Reading the rows of %s'):format(name)) end
  until page.problem or not page.after
  return page.problem
end

--- Fails if the files would misread a stored row.
---@param namespace string
---@param files table[]
function app_tables.check_push(namespace, files)
  local declared = declared_in(files)
  if not next(declared) or not cli.call('app.regions', { namespace = namespace }).revision then return end -- the push says why
  for name, declaration in pairs(declared) do
    local problem = find_misread(namespace, name, declaration)
    if problem then cli.fail(cli.NO, 'nothing was pushed: %s', problem) end
  end
end

--- The same for a rollback. It needs no region unless a table changes.
---@param namespace string
---@param files table[]?
---@param in_force table[]?
function app_tables.check_rollback(namespace, files, in_force)
  local present = declared_in(in_force)
  for name, declaration in pairs(declared_in(files)) do
    local problem = declaration ~= present[name] and find_misread(namespace, name, declaration)
    if problem then cli.fail(cli.NO, 'nothing was rolled back: %s; --force rolls back although rows do not fit', problem) end
  end
end

--- After a push or a rollback: fails if the revision before has written a row that does not fit, since it was checked.
---@param namespace string
---@param files table[]?
---@param number integer  of the revision before
function app_tables.check_again(namespace, files, number)
  local declared = declared_in(files)
  if not next(declared) or number < 1 then return end
  for name, before in pairs(declared_in(cli.call('app.revision', { namespace = namespace, revision = number }).files)) do
    local problem = declared[name] and declared[name] ~= before and find_misread(namespace, name, declared[name], before)
    if problem then cli.fail(cli.NO, 'the new revision is in force, but %s', problem) end
  end
end

--- Starts the builds of a revision that all regions have. The PD leader does that too, but the next command may need it.
---@param namespace string
---@param number integer
function app_tables.settle(namespace, number)
  local revision = cli.ask('app.revision', { namespace = namespace, revision = number })
  if not (revision and has_tables(revision.files)) then return end
  local settled = cli.ask('app.tables', { namespace = namespace, action = 'settle', values = { number } })
  if settled and settled.is_over_budget then
    cli.fail(cli.NO, 'revision %d is in force, but no index is built: it changes too many for the budget of one call; '
      .. 'roll back and change them in several pushes, or raise procedures.instructions', number)
  end
  local status = cli.ask('app.tables', { namespace = namespace })
  for _, row in ipairs(status and status.result.indexes or {}) do
    local line = ('%-8s the index %s: see flotilla app status -n %s\n'):format(row.stage, row.index, namespace)
    if row.stage ~= 'ready' then cli.note(line) end
  end
end

---@param namespace string
---@param rows table[]  of indexes
---@return integer exit_code
local function rebuild(namespace, rows)
  local regions = cli.call('app.regions', { namespace = namespace })
  if regions.revision then ask(namespace, 'settle', regions.revision) end -- a plain write may have deleted a state
  for _, row in ipairs(rows) do
    local _, refusal = ask(namespace, 'rebuild', row.index:match '^(.*)%.(.*)')
    if refusal then cli.fail(cli.NO, '%s cannot be built yet: %s; see flotilla app nodes -n %s', row.index, refusal, namespace) end
  end
  cli.note(('flotilla app status -n %s shows the progress\n'):format(namespace))
  return cli.OK
end

-- Checks a table. Prints its faults, and counts them in the rows of its indexes.
---@param namespace string
---@param name string
---@param rows table<string, table>  by index; the others are not wanted
---@return integer faults
local function check(namespace, name, rows)
  local page, read, faults = {}, 0, 0
  repeat
    page = ask(namespace, 'check', name, page.after)
    read = read + page.rows
    for _, fault in ipairs(page.faults) do
      local row = rows[fault.of]
      if row then row.faults = (row.faults or 0) + 1 end
      if row or fault.of == name then
        faults = faults + 1
        cli.note(('%s: %s\n'):format(fault.of, fault.text))
      end
    end
    if page.after then cli.sleep(0, ('%d rows of %s are checked'):format(read, name)) end
  until not page.after
  for index, row in pairs(rows) do
    if index:match '^[^.]*' == name and row.faults then row.rows = read end
  end
  return faults
end

--- The command `app indexes`.
---@param given table
---@param wanted string?  a table or an index
---@return integer exit_code
function app_tables.indexes(given, wanted)
  if not given.namespace then cli.usage('name the namespace of the app: -n NAME') end
  local namespace = given.namespace ---@type string
  local status, names, rows, by_index, faults, unfinished = ask(namespace, 'status'), {}, {}, {}, 0, nil
  for _, name in ipairs(status.tables) do names[#names + 1] = (not wanted or wanted == name) and name or nil end
  for _, row in ipairs(status.indexes) do
    local name = row.index:match '^[^.]*'
    if not wanted or wanted == row.index or wanted == name then
      rows[#rows + 1], by_index[row.index] = row, row
      row.faults = (row.stage == 'ready' or row.stage == 'stopped') and 0 or nil
      unfinished = unfinished or row.stage ~= 'ready' and row.stage ~= 'removing' and row
      if wanted == row.index then names[1] = name end
    end
  end
  if not names[1] and not rows[1] then
    cli.fail(cli.NO, 'the app has no %s: see its tables.lua', wanted and 'table or index ' .. wanted or 'tables')
  end
  if given.rebuild then return rebuild(namespace, rows) end
  for _, name in ipairs(names) do faults = faults + check(namespace, name, by_index) end
  for i, row in ipairs(rows) do rows[i] = cli.record('index fields stage rows faults', row) end
  cli.show(rows)
  if faults > 0 then
    cli.fail(cli.NO, '%d fault%s: change or delete rows that are wrong, and run this command with --rebuild',
      faults, faults == 1 and '' or 's')
  end
  if unfinished then cli.fail(cli.NO, '%s is not ready: see flotilla app status -n %s', unfinished.index, namespace) end
  return cli.OK
end

--- The command `app truncate`.
---@param given table
---@param name string
function app_tables.truncate(given, name)
  if not given.namespace then cli.usage('name the namespace of the app: -n NAME') end
  if not given.yes and not cli.is_interactive() then cli.usage('this deletes all rows of the table: add --yes') end
  if not given.yes then
    local question = 'Delete all rows of the table %s in the namespace %s on %s?'
    require('history').ask(question:format(name, given.namespace, cli.endpoint), 'nothing was deleted')
  end
  local refusal = cli.call('app.truncate', { namespace = given.namespace, table = name }).refusal
  if refusal then cli.fail(cli.NO, '%s was not emptied: %s', name, refusal) end
  cli.note(("started  a job, which Ctrl-C does not end; this does: flotilla app timers -n %s --cancel --job 'truncate %s'\n")
    :format(given.namespace, name))
  for _, ns in ipairs(cli.ask 'namespace.list' or {}) do
    if ns.name == given.namespace and ns.paused then cli.warn('the job waits until `flotilla app resume -n %s` ends the pause', ns.name) end
  end
  local job = { count = 0 }
  repeat
    cli.sleep(POLL_MS, ('%d rows of %s are deleted'):format(job.count, name))
    job = ask(given.namespace, 'truncation', name) or { reason = 'its job was cancelled' }
    if job.reason then cli.fail(cli.NO, '%s is not empty yet: %s; see flotilla app timers -n %s', name, job.reason, given.namespace) end
  until job.state == 'done'
  cli.note(('deleted  %d row%s of %s\n'):format(job.count, job.count == 1 and '' or 's', name))
end

return app_tables
