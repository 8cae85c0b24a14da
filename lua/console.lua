-- The functions of the console's prompt, its help, and the completion of words.
--
-- The functions use host.call to send requests to the node. Only use() can write keys. Admin verbs come from
-- admin.lua.

local admin = require 'admin'
local db = require 'lib.db'
local key_parts = require 'flotilla.keys'
local readable_key = require 'lib.readable_key'
local watch = require 'lib.watch'

local console_keys = { INF = keys.INF, encode = key_parts.encode, decode = key_parts.decode, range = key_parts.range,
  head = key_parts.head, text = key_parts.text }

local console = { api = 1, name = 'console', version = '1.0.0', kind = 'console' }

-- The table that help() shows: calls, and what they return. It fits into 80 columns.
local topics = {
  { 'status()', 'identity and status of this node' },
  { 'namespaces()', 'the namespaces' },
  { 'use(namespace)', 'txn: :transaction, :snapshot, :call' },
  { 'use(namespace):trace(procedure, ...)', 'shows a call; :dry_run writes nothing' },
  { 'use(namespace):require(module)', "the app's tables and modules" },
  { "kv.get(key [, namespace])", 'a raw key' },
  { "kv.scan{from=, to=, limit=, namespace=}", 'raw keys in order' },
  { "cas.get(key [, namespace])", 'a versioned key: value and version' },
  { "cas.scan{from=, to=, limit=, namespace=}", 'versioned keys in order' },
  { 'keys.encode(...), keys.decode(key)', 'keys of parts; also range, head, text' },
  { 'assertions.find(subject [, namespace])', 'signed assertions, newest first' },
  { 'assertions.find{subject=, predicate=}', 'also namespace/at/oldest_first/limit' },
  { 'assertions.show(n)', 'details of row n of the last find' },
  { 'assertions.append(json)', 'submits output of assert sign -o json' },
  { 'watch{namespace=, prefix=, mark=}', 'changes: w:next([ms]), w:mark()' },
  { 'watch{from=, to=}, watch{key=}', 'also previous/every_change' },
  { 'stores()', 'the stores of the cluster' },
  { 'store(id)', 'one store' },
  { 'region([id])', 'a region with its live statistics' },
  { 'regions([after])', 'the regions, after a start key' },
  { 'why(id)', 'why a region is where it is' },
  { "metrics([prefix])", 'the metrics' },
  { 'policies()', 'the scripts that run, by digest' },
  { 'decisions([limit])', 'what was moved lately, and why' },
  { 'plan()', "the placement driver's last decision" },
  { 'proposals()', 'its proposals: reasons and verdicts' },
  { 'tso([count])', 'timestamps of the oracle' },
  { 'admin.<verb>(...)', 'such as admin.store.drain(2)' },
  { 'help [topic]', 'topic: admin, store, store.set, ...' },
}

-- Returns the functions get() and scan() for raw keys (family 'kv') or versioned keys ('cas').
local function reader(host, family)
  return {
    get = function(key, namespace) return host.call(family .. '.get', { key = key, namespace = namespace }) end,
    scan = function(range)
      if type(range) == 'string' then range = { from = range } end
      range = range or {}
      return host.call(family .. '.scan', {
        from = range.from, to = range.to, limit = range.limit, namespace = range.namespace,
      })
    end,
  }
end

-- Returns the functions for signed assertions. The id of an assertion is too long to type, so show() also accepts the
-- number of a row in the last result of find().
local function assertions(host)
  local ids, namespace = {}, nil
  local api = {}

  function api.find(query, in_namespace)
    if type(query) == 'string' then query = { subject = query, namespace = in_namespace } end
    if not query or not (query.subject or query.predicate) then
      error("subject or predicate is missing: use assertions.find 'SUBJECT', or assertions.find{predicate='TEXT'}", 0)
    end
    local page = host.call('assertion.query', query)
    ids, namespace = page.ids, query.namespace
    if page.missing > 0 then return page.rows, ('incomplete: %d shards did not answer'):format(page.missing) end
    if page.more then return page.rows, 'there are more: raise the limit (at most 1000)' end
    return page.rows
  end

  function api.show(id, in_namespace)
    if type(id) == 'number' and not ids[id] then error(('the last find has no row %s'):format(tostring(id)), 0) end
    return host.call('assertion.show', { id = ids[id] or id, namespace = in_namespace or namespace })
  end

  function api.append(json, in_namespace)
    local results = host.call('assertion.append', { json = json, namespace = in_namespace })
    return #results == 1 and results[1] or results
  end

  return api
end

-- Returns the regions after a start key. If they do not all fit into one response, the second result tells the user how
-- to get the next ones.
local function regions(host, after)
  local rows = admin.regions({ after = after, limit = 1000 }, host, function(region) return region end)
  local last = rows[#rows]
  if last and last.end_key then return rows, ('there are more: regions(%q)'):format(readable_key(last.start_key)) end
  return rows
end

---Returns how a verb is called, such as admin.store.remove(id [, force]).
---@param verb table
---@return string
local function usage(verb)
  local text = ''
  for i, option in ipairs(verb.args) do
    local word = (i > 1 and ', ' or '') .. option.name
    text = text .. (option.required and word or (i > 1 and ' [' or '[') .. word .. ']')
  end
  return ('admin.%s(%s)'):format(verb.name, text)
end

---Returns the arguments of a call by name. They are given in the order of the verb, or in one table, or as a mix:
---drain(2), drain{ id = 2 }, remove{ 2, force = true }.
---@param verb table
---@return table
local function by_name(verb, ...)
  local given, named = { ... }, {}
  local first = verb.args[1]
  if select('#', ...) == 1 and type(given[1]) == 'table' then
    if not (first and first.type == 'table') or given[1][first.name] then given = given[1] end
  end
  for key, value in pairs(given) do
    if type(key) == 'number' and not verb.args[key] then error('too many arguments: ' .. usage(verb), 0) end
    named[type(key) == 'number' and verb.args[key].name or key] = value
  end
  return named
end

-- Returns a tree of functions: admin.namespace.create{...} calls the verb 'namespace.create'. Aliases of verbs have
-- functions too.
local function verbs(host)
  local tree = {}
  local function add(name, verb)
    local branch, path = tree, {}
    for word in name:gmatch('[^.]+') do path[#path + 1] = word end
    for i = 1, #path - 1 do
      branch[path[i]] = branch[path[i]] or {}
      branch = branch[path[i]]
    end
    branch[path[#path]] = function(...) return admin.call(name, by_name(verb, ...), host) end
  end
  for _, verb in ipairs(admin.verbs) do
    add(verb.name, verb)
    if verb.alias then add(verb.alias, verb) end
  end
  return tree
end

-- Returns the help for a topic: 'admin', a verb, or the first word of some calls or verbs, such as 'kv' or 'store'.
-- Without a topic: all calls.
local function help(topic)
  if topic ~= nil and type(topic) ~= 'string' then error("the topic is a text, as in help 'store.drain'", 0) end
  topic = topic and topic:gsub('^admin%.', '')
  local rows = {}
  for _, entry in ipairs(topics) do
    if not topic or entry[1]:match '^%w+' == topic or entry[1]:match '^[%w.]+' == topic then
      rows[#rows + 1] = { call = entry[1], doc = entry[2] }
    end
  end
  for _, verb in ipairs(topic and admin.verbs or {}) do
    if verb.name == topic or verb.alias == topic then
      local described = admin.help(topic)
      described.call, described.example = usage(verb), nil -- the example is for the command line
      return described
    end
    if topic == 'admin' or verb.name:match '^[^.]+' == topic then rows[#rows + 1] = { call = usage(verb), doc = verb.doc } end
  end
  return #rows > 0 and rows or admin.help(topic)
end

-- Wraps `host` so that its errors have only the node's message, without "file:line:". Lua prefixes an error of
-- host.call with the file and line of its caller. The wrapper calls it through pcall, which has neither.
local function without_positions(host)
  return {
    call = function(name, arguments)
      local ok, result = pcall(host.call, name, arguments)
      if not ok then error(result, 0) end
      return result
    end,
  }
end

-- The globals that console.globals() has made. A user may have replaced some since.
local shipped = {}

-- Returns the globals that a console session has in addition to the standard ones of the Lua sandbox.
function console.globals(node)
  local host = without_positions(node)
  shipped = {
    status = function() return host.call('status') end,
    namespaces = function() return host.call('namespace.list') end,
    use = function(namespace) return db(host, namespace) end,
    kv = reader(host, 'kv'),
    cas = reader(host, 'cas'),
    keys = console_keys,
    assertions = assertions(host),
    watch = function(options) return watch(host, options) end,
    stores = function() return host.call('store.list') end,
    store = function(id) return admin.call('store.show', { id = id }, host) end,
    region = function(id) return host.call('region.show', { id = id }) end,
    regions = function(after) return regions(host, after) end,
    why = function(id) print(admin.call('region.why', { id = id, text = true }, host)) end,
    metrics = function(prefix) return host.call('metrics', { prefix = prefix }) end,
    policies = function() return host.call('policy.list') end,
    decisions = function(limit) return admin.call('policy.decisions', { limit = limit }, host) end,
    plan = function() return host.call('plan.last') end,
    proposals = function() return host.call('plan.last').proposals end,
    tso = function(count) return host.call('tso', { count = count }) end,
    admin = verbs(host),
    help = help,
  }
  return shipped
end

--- Gives an open session the verbs of the scripts that are in force now. Its variables stay.
---@param node kv.Host
---@param globals table  of the session
function console.reload(node, globals)
  local old = shipped.admin
  admin = require 'admin'
  shipped.admin = verbs(without_positions(node))
  if rawequal(rawget(globals, 'admin'), old) then globals.admin = shipped.admin end
end

---Raises an error that lists the choices if `path`, such as '.store.drian', leads nowhere in the table `name`.
---@param name string  one of the shipped globals
---@param path string
local function check_path(name, path)
  local scope = shipped[name]
  for word in path:gmatch '[^.]+' do
    if type(scope) ~= 'table' then return end
    if scope[word] == nil then
      local names = {}
      for known in pairs(scope) do names[#names + 1] = tostring(known) end
      table.sort(names)
      error(('%s has no %s, only: %s'):format(name, word, table.concat(names, ', ')), 0)
    end
    name, scope = name .. '.' .. word, scope[word]
  end
end

--- Translates a shorthand to Lua, and returns any other statement as it is. No shorthand changes the cluster.
---
---   stores              stores()
---   help store.drain    help 'store.drain'
---   admin.store.drain   help 'admin.store.drain'
---   store drain 2       an error that shows the call
---@param text string
---@param globals table  the globals of the session
---@return string
function console.expand(text, globals)
  local first, rest = text:match '^%s*([%a_][%w_]*)(.-)%s*$'
  if not first then return text end
  local is_shipped = shipped[first] ~= nil and rawget(globals, first) == shipped[first]
  if is_shipped and rest == '' and type(shipped[first]) == 'function' then return first .. '()' end
  if is_shipped and rawget(globals, 'help') == help then
    if first == 'help' and rest:match '^%s+%a[%w_. ]*$' then
      return ('help %q'):format((rest:match '%a.*':gsub(' +', '.')))
    end
    if rest == '' or (first == 'admin' and rest:match '^%.[%w_.]*%w$') then return ('help %q'):format(first .. rest) end
  end
  if is_shipped then check_path(first, rest:match '^(%.[%w_.]+)%s*[({]' or '') end
  if is_shipped and rest:match '^ +%d+$' then error(('the console takes Lua: %s(%s)'):format(first, rest:match '%d+'), 0) end
  local noun, action = text:gsub('^%s*flotilla ', ''):match '^%s*(%a+) +([%a-]+)'
  for _, verb in ipairs(noun and admin.verbs or {}) do
    if verb.name == noun .. '.' .. action:gsub('-', '_') then error('the console takes Lua: ' .. usage(verb), 0) end
  end
  return text
end

local keywords = {
  'and', 'break', 'do', 'else', 'elseif', 'end', 'false', 'for', 'function', 'if', 'in', 'local', 'nil', 'not', 'or',
  'repeat', 'return', 'then', 'true', 'until', 'while',
}

-- Adds to `words` the names in the table `scope` that begin with `prefix`. A '(' follows the name of a function.
-- `keys` extends a library of the sandbox, and those are not offered.
local function complete_names(scope, prefix, words)
  for name, value in pairs(scope) do
    local fits = type(name) == 'string' and name:sub(1, #prefix) == prefix and name:match('^[%a_][%w_]*$')
    if fits and value ~= console_keys then words[#words + 1] = name .. (type(value) == 'function' and '(' or '') end
  end
end

-- If the line ends inside admin.<verb>{...}, adds to `words` the arguments of the verb that begin with `prefix`.
local function complete_arguments(line, prefix, words)
  local name = line:match('admin%.([%w_.]+)%s*%(?%s*{[^{}]*$')
  for _, verb in ipairs(admin.verbs) do
    if name and (verb.name == name or verb.alias == name) then
      for _, option in ipairs(verb.args) do
        if option.name:sub(1, #prefix) == prefix then words[#words + 1] = option.name .. ' = ' end
      end
    end
  end
end

-- If the line ends inside help '...', adds to `words` the verbs that begin with the text after the quote. Returns the
-- offset of this text in the line, or nil if the line does not end inside help '...'.
local function complete_help_topic(line, words)
  local prefix = line:match("help%s*%(?%s*['\"]([%w_.]*)$")
  if not prefix then return nil end
  for _, verb in ipairs(admin.verbs) do
    if verb.name:sub(1, #prefix) == prefix then words[#words + 1] = verb.name end
  end
  return #line - #prefix
end

--- Completes the last word of a line.
---@param line string     up to the cursor
---@param globals table   the globals of the session
---@return integer start  offset at which the last word begins
---@return string[] words the possible completions
function console.complete(line, globals)
  local words = {}
  local start = complete_help_topic(line, words)
  if start then return start, words end
  -- for `x = kv.ge` the path is 'kv' and the prefix 'ge'; without a dot there is only a prefix
  local path, prefix = line:match('([%a_][%w_.]*)[.:]([%w_]*)$')
  prefix = prefix or line:match('[%w_]*$')
  local scope = globals
  for name in (path or ''):gmatch('[^.]+') do
    scope = type(scope) == 'table' and rawget(scope, name) or nil
  end
  if type(scope) == 'table' then complete_names(scope, prefix, words) end
  if not path then
    complete_arguments(line, prefix, words)
    for _, word in ipairs(keywords) do
      if prefix ~= '' and word:sub(1, #prefix) == prefix then words[#words + 1] = word end
    end
  end
  table.sort(words)
  return #line - #prefix, words
end

return console
