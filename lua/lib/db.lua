-- What use(namespace) returns in the console: a namespace of the mode txn, with the methods of the LuaJIT binding.
-- Errors are raised. Nothing runs between two statements, so a lease lasts only as long as its holder calls renew().

local app_modules = require 'lib.app_modules'
local snapshot = require 'lib.snapshot'
local trace = require 'lib.trace'
local txn = require 'lib.txn'
local watch = require 'lib.watch'

local TTL_MS, WAIT_MS, WAIT_SLICE_MS, CALL_SLICE_MS = 60000, 5000, 250, 1000
local DEPTH_MAX, HOLES_FREE = 32, 8

---@class ConsoleLease
---@field key string
---@field token any  a u64
---@field renew? fun(): boolean
---@field revoke? fun(): boolean

---Creates a key with a time to live; nil: it exists.
---@param call ConsoleCall
---@param key string
---@param value string
---@param ttl_ms integer
---@return ConsoleLease?
local function take(call, key, value, ttl_ms)
  local committed, holder = txn.run(call, function(tx) return tx:get(key) or tx:put(key, value, { ttl_ms = ttl_ms }) end)
  if holder then return nil end
  local lease = { key = key, token = committed.version }
  ---@param write string  a method of transactions
  local function while_held(write)
    return function()
      txn.run(call, function(tx)
        tx:check_lease(lease)
        tx[write](tx, key, ttl_ms)
      end)
      return true
    end
  end
  return setmetatable(lease, { __index = { renew = while_held 'touch', revoke = while_held 'delete' } })
end

---Returns the results of a transaction's function; true if it has none.
local function results(_, ...)
  if select('#', ...) == 0 then return true end
  return ...
end

---Appends an argument of a procedure, in the form that txn.call takes. A table that is mostly holes is a map.
---@param tokens table[]
---@param x any
---@param depth integer
local function add_tokens(tokens, x, depth)
  local token, count, last = {}, 0, 0
  tokens[#tokens + 1] = token
  if type(x) ~= 'table' then
    token.value = x
    return
  end
  if depth == DEPTH_MAX then error('an argument contains itself, or has too many levels of tables', 0) end
  for key in pairs(x) do
    count = count + 1
    last = type(key) == 'number' and key >= 1 and key % 1 == 0 and math.max(last, key) or math.huge
  end
  if last <= 2 * count + HOLES_FREE then
    token.list = last
    for i = 1, last do add_tokens(tokens, x[i], depth + 1) end
    return
  end
  token.map = count
  for key, value in pairs(x) do
    add_tokens(tokens, key, depth + 1)
    add_tokens(tokens, value, depth + 1)
  end
end

---@param host { call: fun(name: string, arguments: table): any }
---@param namespace string
---@return table
return function(host, namespace)
  if type(namespace) ~= 'string' then error("use takes the name of a namespace: db = use 'NAME'", 0) end
  local db = {}

  ---@type ConsoleCall
  local function call(name, arguments)
    arguments.namespace = namespace
    return host.call(name, arguments)
  end

  function db.transaction(_, body) return results(txn.run(call, body)) end

  for _, name in ipairs { 'get', 'cas_get', 'scan', 'put', 'delete', 'expire' } do
    db[name] = function(self, a, b, c)
      if self ~= db then error(('write db:%s, with a colon'):format(name), 0) end
      return db:transaction(function(tx) return tx[name](tx, a, b, c) end)
    end
  end
  db.leader = db.get

  ---@return any ms  as from tx:ttl()
  function db.ttl(_, key)
    return db:transaction(function(tx)
      local ms = tx:ttl(key)
      tx.reads = {} -- nothing depends on them
      return ms
    end)
  end

  ---@return any version
  function db.cas_put(_, key, expected, value, expiry)
    return txn.run(call, function(tx)
      tx:check(key, { version = expected })
      tx:put(key, value, expiry)
    end).version
  end

  ---@return number|string sum  as text if a number cannot hold it
  function db.increment(_, key, delta, expiry)
    local sum = txn.run(call, function(tx)
      if type(expiry) == 'table' and not tx.expire then error("the policy's copy of lib/txn.lua is too old for an expiry: remove it", 0) end
      tx:add(key, delta or 1, expiry)
    end).sum
    return math.abs(sum + 0) < 2 ^ 53 and sum + 0 or sum
  end

  ---Each returns the results of a procedure. A refusal, or a wait whose time is over, is nil and { code, reason }.
  for method, request in pairs { call = 'txn.call', trace = 'txn.trace', dry_run = 'txn.trace' } do
    ---@param procedure string|{ [1]: string, home: string?, timeout_ms: number? }
    db[method] = function(self, procedure, ...)
      if self ~= db then error(('write db:%s, with a colon'):format(method), 0) end
      local options = type(procedure) == 'table' and procedure or { procedure }
      for name in pairs(options) do
        if name ~= 1 and name ~= 'home' and name ~= 'timeout_ms' then error(('call has no option %s'):format(tostring(name)), 0) end
      end
      local values, tokens, left = { ... }, { { list = select('#', ...) } }, options.timeout_ms or WAIT_MS
      for i = 1, select('#', ...) do add_tokens(tokens, values[i], 1) end
      local answer
      repeat
        answer = call(request, {
          procedure = options[1], home = options.home, tokens = tokens, is_dry_run = method == 'dry_run',
          wait_ms = math.ceil(math.min(left, CALL_SLICE_MS)), place = answer and answer.place,
        })
        left = left - CALL_SLICE_MS
      until answer.code ~= 'CALL_WAITS' or left <= 0
      if answer.no_turn then error('SERVER_IS_BUSY: ' .. answer.no_turn, 0) end
      if method ~= 'call' then print(answer.trace and trace.text(answer.trace) or 'the trace is lost: the call was repeated') end
      if answer.code == 'OK' then return results(nil, unpack(answer.values, 1, answer.count)) end
      if answer.code ~= 'CALL_REFUSED' and answer.code ~= 'CALL_WAITS' then error(answer.code .. ': ' .. answer.message, 0) end
      return nil, { code = answer.code, reason = answer.values and answer.values[1] }
    end
  end

  db.require = app_modules
  db.null = '\0json.null\0' -- as in app/procedures/module.lua

  function db.snapshot(_, body, options) return snapshot.take(call, body, options) end

  function db.history(_, key, options) return snapshot.history(call, key, options) end

  function db.watch(_, options) return watch({ call = call }, options or {}) end

  ---@return ConsoleLease
  function db.elect(_, key, value, given)
    local options = txn.options(given, 'ttl_ms wait_ms')
    local left, changes = options.wait_ms or WAIT_MS, nil
    while true do
      local lease = take(call, key, value, options.ttl_ms or TTL_MS)
      if lease then return lease end
      if left <= 0 then error((('CONFLICT: the key %q is held'):format(key):gsub('\n', 'n')), 0) end
      changes = changes or db:watch { key = key }
      if not changes:next(math.min(left, WAIT_SLICE_MS)) then left = left - WAIT_SLICE_MS end
    end
  end

  function db.lock(_, key, options) return db:elect(key, 'console', options) end

  function db.lease(_, given)
    local options = txn.options(given, 'key ttl_ms')
    return db:elect(options.key or ('lease/' .. host.call('tso', {}).first), '', { ttl_ms = options.ttl_ms, wait_ms = 0 })
  end

  return db
end
