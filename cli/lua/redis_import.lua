-- `flotilla redis import`: a client of two servers.
--
--   Redis --SCAN; the types of a batch of keys; their first pages and expiry--> here --one pipeline--> a node's Redis port
--
-- The libraries of functions and notify-keyspace-events follow the keys, so the copying itself is not announced.
--
-- Keys from Flotilla, as from a restored namespace, replace live ones. So each is written under another name, and renamed when
-- it is whole. One that is refused, or expires on the way, then deletes nothing.

local cli = require 'cli'
local client = require 'redis_client'
local types = require 'redis_types'

local import = {}

local FAILED = 3
local SOURCE, TARGET = 0, 1 -- numbers of streams
local SCAN_KEYS, BATCH_KEYS = 2000, 100
local PIPELINE_COMMANDS, PIPELINE_BYTES = 1000, 1024 * 1024
local REFUSED_MAX = 20
local EVENTS = 'notify-keyspace-events'
local STAGED = '.flotilla-import'
local GONE = {} -- raised for a key that has expired while it was read

---@class kv.RedisImport
---@field source kv.RedisClient
---@field target kv.RedisClient
---@field has_expiry_time boolean the source has PEXPIRETIME, as Redis has since 7.0
---@field fields_may_expire boolean it has hashes whose fields do
---@field suffix string of the name under which a key is written; empty: it is written in place
---@field staged string[] keys that are whole under that name
---@field has_lost_expiry? boolean of a field
---@field written { key: string, is_expiry: boolean?, is_last: boolean? }[] for each command whose reply is outstanding
---@field refusal? string the first error of the key whose replies are being read
---@field refused string[] keys that the target has only in part
---@field foreign table<string, boolean> types of modules that were met
---@field keys integer
---@field libraries integer
---@field bytes integer
---@field skipped integer keys

---@param key string
---@return string
local function quoted(key)
  local text = key:sub(1, 100):gsub('[%c"\\]', function(c) return ('\\x%02x'):format(c:byte()) end)
  return '"' .. text .. (#key > 100 and '..."' or '"')
end

---@param run kv.RedisImport
local function skip(run, ...)
  cli.progress()
  cli.warn(...)
  run.skipped = run.skipped + 1
end

---@param run kv.RedisImport
---@param key string
---@param server kv.RedisClient
---@param refusal string
local function lose_expiry(run, key, server, refusal)
  if run.has_lost_expiry then return end
  run.has_lost_expiry = true
  cli.progress()
  cli.warn('hashes such as %s have fields with their own expiry, but their copies never expire: delete them yourself, or import ' ..
    'again when this is put right. %s says: %s', quoted(key), server.address, refusal)
end

-- ---- Copying ----

--- Sends the pipeline, and reads its replies.
---@param run kv.RedisImport
local function flush(run)
  run.bytes = run.bytes + run.target.output_bytes
  for _, command in ipairs(run.written) do
    local refusal = client.error_of(run.target:receive())
    if not command.is_expiry then
      run.refusal = run.refusal or refusal
    elseif refusal and not run.refusal then
      lose_expiry(run, command.key, run.target, refusal)
    end
    if command.is_last and run.refusal then
      skip(run, '%s is not copied: %s', quoted(command.key), run.refusal)
      run.refused[#run.refused + 1], run.refusal = command.key, nil
    elseif command.is_last and run.suffix ~= '' then
      table.insert(run.staged, command.key)
    elseif command.is_last then
      run.keys = run.keys + 1
    end
  end
  run.written = {}
  cli.progress(run.keys, run.bytes)
end

--- Gives the staged keys their names.
---@param run kv.RedisImport
local function rename_staged(run)
  flush(run)
  for _, key in ipairs(run.staged) do run.target:send { 'RENAME', key .. run.suffix, key } end
  for _, key in ipairs(run.staged) do
    local refusal = client.error_of(run.target:receive())
    if refusal then
      skip(run, '%s is not copied: %s', quoted(key), refusal == 'ERR no such key' and 'its time to live is over' or refusal)
      if refusal ~= 'ERR no such key' then table.insert(run.refused, key) end
    else
      run.keys = run.keys + 1
    end
  end
  run.staged = {}
end

--- Replaces a key of the target.
---@param run kv.RedisImport
---@param found { key: string, type: kv.RedisType, page: any, expires: string? }
local function copy_key(run, found)
  local key = found.key
  local function write(words, is_expiry)
    if #run.written >= PIPELINE_COMMANDS or run.target.output_bytes >= PIPELINE_BYTES then flush(run) end
    local at = words[1] == 'XGROUP' and 3 or 2 -- where the command has its key
    assert(words[at] == key)
    words[at] = key .. run.suffix
    run.target:send(words)
    run.written[#run.written + 1] = { key = key, is_expiry = is_expiry }
  end
  local function read(words, is_expiry)
    local reply = run.source:ask(words)
    if is_expiry and client.error_of(reply) then return lose_expiry(run, key, run.source, reply.error) end
    if client.error_of(reply) and run.source:ask { 'EXISTS', key } == '0' then error(GONE) end
    return run.source:check(words[1] .. ' for ' .. quoted(key), reply)
  end
  write { 'DEL', key }
  local copy = { key = key, read = read, write = write, fields_may_expire = run.fields_may_expire }
  local is_copied, why = pcall(found.type.copy, copy, found.page)
  if why == GONE then
    write { 'DEL', key }
  elseif not is_copied then
    error(why, 0)
  elseif found.expires then
    write { 'PEXPIREAT', key, found.expires }
  end
  run.written[#run.written].is_last = true
end

--- Returns the keys that exist and have one of Redis's own types, with their types.
---@param run kv.RedisImport
---@param keys string[]
---@return table[]
local function find_types(run, keys)
  local found = {}
  for _, key in ipairs(keys) do run.source:send { 'TYPE', key } end
  for _, key in ipairs(keys) do
    local name = run.source:check('TYPE for ' .. quoted(key), run.source:receive())
    if types[name] then
      found[#found + 1] = { key = key, type = types[name] }
    elseif run.foreign[name] then
      run.skipped = run.skipped + 1
    elseif name ~= 'none' then
      run.foreign[name] = true
      skip(run, 'keys of the type %s, such as %s, are not copied: Flotilla has no modules', quoted(name), quoted(key))
    end
  end
  return found
end

---@param run kv.RedisImport
---@param keys string[]
local function copy_batch(run, keys)
  local source, batch, now_ms = run.source, find_types(run, keys), nil
  if not run.has_expiry_time then
    local time = source:call { 'TIME' }
    now_ms = time[1] * 1000 + math.floor(time[2] / 1000)
  end
  for _, found in ipairs(batch) do
    source:send(found.type.first(found.key))
    source:send { now_ms and 'PTTL' or 'PEXPIRETIME', found.key }
  end
  for _, found in ipairs(batch) do
    found.page = source:check('to read ' .. quoted(found.key), source:receive())
    local ms = source:check('to tell the expiry of ' .. quoted(found.key), source:receive())
    found.is_gone = ms == '-2'
    if ms:sub(1, 1) ~= '-' then found.expires = now_ms and ('%d'):format(now_ms + ms) or ms end
  end
  for _, found in ipairs(batch) do
    if not found.is_gone then copy_key(run, found) end
  end
end

--- Copies the selected database of the source into that of the target.
---@param run kv.RedisImport
---@param pattern string
local function copy_database(run, pattern)
  local cursor = '0'
  repeat
    local page = run.source:call { 'SCAN', cursor, 'MATCH', pattern, 'COUNT', SCAN_KEYS }
    local keys = page[2]
    table.sort(keys) -- neighbours in one region share a commit
    for first = 1, #keys, BATCH_KEYS do
      copy_batch(run, { unpack(keys, first, math.min(first + BATCH_KEYS - 1, #keys)) })
      if run.suffix ~= '' then rename_staged(run) end
      if #run.refused >= REFUSED_MAX then break end
    end
    flush(run)
    for _, key in ipairs(run.refused) do run.target:ask { 'DEL', key .. run.suffix } end
    if #run.refused >= REFUSED_MAX then cli.fail(FAILED, 'too many keys are refused; --match chooses the others') end
    cursor, run.refused = page[1], {}
  until cursor == '0'
end

-- ---- What is no key ----

---@param run kv.RedisImport
---@return table<string, any>[] libraries of the source, as in FUNCTION LIST
local function read_libraries(run)
  local reply, libraries = run.source:ask { 'FUNCTION', 'LIST', 'WITHCODE' }, {}
  local refusal = client.error_of(reply)
  if refusal and run.has_expiry_time then -- else it is older than functions
    cli.warn('if %s has libraries of functions, they are not copied: load them with FUNCTION LOAD. It says: %s',
      run.source.address, refusal)
  end
  for i, library in ipairs(refusal and {} or reply) do libraries[i] = client.fields_of(library) end
  return libraries
end

--- Redis has one set of libraries, and Flotilla one for each database.
---@param run kv.RedisImport
---@param libraries table<string, any>[]
---@param databases { to: string }[]
local function copy_libraries(run, libraries, databases)
  for _, library in ipairs(libraries) do
    local refusal
    for _, database in ipairs(databases[1] and databases or { { to = '0' } }) do
      run.target:call { 'SELECT', database.to }
      refusal = client.error_of(run.target:ask { 'FUNCTION', 'LOAD', 'REPLACE', library.library_code })
      if refusal then
        cli.warn('the library of functions %s is not copied to database %s: %s', quoted(library.library_name), database.to, refusal)
        break
      end
    end
    if not refusal then run.libraries = run.libraries + 1 end
  end
end

---@param server kv.RedisClient
---@return string classes of the events that it announces
---@return string? refusal
local function read_events(server)
  local reply = server:ask { 'CONFIG', 'GET', EVENTS }
  return reply[2] or '', client.error_of(reply)
end

--- The target goes on announcing what it did before: other programs may rely on that.
---@param run kv.RedisImport
---@param classes string
local function copy_events(run, classes)
  local refusal = client.error_of(run.target:ask { 'CONFIG', 'SET', EVENTS, read_events(run.target) .. classes })
  if refusal then cli.warn('%s %s is not copied: %s', EVENTS, quoted(classes), refusal) end
end

---@param run kv.RedisImport
---@param databases { to: string }[]
---@param only_keys boolean it only says what it leaves out
local function copy_rest(run, databases, only_keys)
  cli.progress()
  local libraries, classes, refusal = read_libraries(run), read_events(run.source)
  if refusal then
    cli.warn('if programs need keyspace notifications, turn them on with CONFIG SET %s: %s does not show that option. It says: %s',
      EVENTS, run.source.address, refusal)
  end
  if only_keys then
    if libraries[1] then cli.warn('--match copies only keys, and no libraries of functions: load them with FUNCTION LOAD') end
    if classes ~= '' then cli.warn('--match copies only keys: for notifications, run CONFIG SET %s %s', EVENTS, quoted(classes)) end
    return
  end
  copy_libraries(run, libraries, databases)
  if classes ~= '' then copy_events(run, classes) end
end

-- ---- The two servers ----

---@param what string
---@param address string
---@return string
local function checked(what, address)
  if not client.split(address) then cli.usage('%s must be HOST:PORT, such as 127.0.0.1:6379', what) end -- a URL may have a password
  return address
end

--- Connects, and makes sure that the server speaks the protocol before it gets a password.
---@param address string
---@param options table
---@param tls_options string
---@return kv.RedisClient
local function open(address, options, tls_options)
  local server = client.open(address, options)
  local code = cli.attempt(function() server:ask { 'PING' } end)
  if code == cli.INTERRUPTED then cli.fail(code, 'interrupted: nothing was copied') end
  if code ~= cli.OK then cli.fail(code, 'check the port of %s, and whether it needs TLS (%s)', address, tls_options) end
  return server
end

--- Returns INFO's text.
---@param server kv.RedisClient
---@param advice string for a server that wants a login
---@return string
local function info_of(server, advice)
  local reply = server:ask { 'INFO' }
  if (client.error_of(reply) or ''):find '^NOAUTH' then cli.fail(FAILED, '%s wants a login: %s', server.address, advice) end
  if type(server:check('INFO', reply)) ~= 'string' then server:refuse() end
  return reply
end

---@param info string
---@return boolean
local function is_flotilla(info) return info:find '\nflotilla_version:' ~= nil end

---@param address string
---@param given table
---@return kv.RedisClient
---@return string info
local function open_source(address, given)
  local password = cli.primitive('read_password', { file = given.from_password_file, variable = 'REDISCLI_AUTH' })
  local advice = 'give its password with --from-password-file or $REDISCLI_AUTH'
  if given.from_user and not password then cli.usage('--from-user needs a password: %s', advice) end
  local source = open(address, { stream = SOURCE, is_encrypted = given.from_tls, certs = given.from_certs }, '--from-tls, --from-certs')
  if password then source:call(given.from_user and { 'AUTH', given.from_user, password } or { 'AUTH', password }) end
  local info = info_of(source, advice)
  if is_flotilla(info) and not given.db then
    cli.fail(FAILED, '%s is Flotilla, not Redis: name the Redis to read from, or one of these databases with --db', address)
  end
  if info:find '\nredis_mode:sentinel' then cli.fail(FAILED, '%s is a Sentinel, and has no keys: name its master', address) end
  if info:find '\nredis_mode:cluster' then cli.warn('%s is a node of a Redis Cluster: import each master', address) end
  return source, info
end

--- Asks the node at --endpoint where it serves the Redis protocol.
---@return string
local function find_target()
  cli.connect()
  local config = cli.ask 'config.show'
  local address = config and config.redis and config.redis.address
  if address == '' then cli.fail(FAILED, 'the node does not serve the Redis protocol: set redis.address in its config, and restart it') end
  local host, port = client.split(address or '')
  if not host then cli.usage("the node has not told its Redis port: name it with --to HOST:PORT") end
  local is_relative = host == '0.0.0.0' or host == '::' or host == '::1' or host == '127.0.0.1' or host == 'localhost'
  local node = is_relative and cli.endpoint:match '^([^,]+):%d+'
  return node and node .. ':' .. port or address
end

---@param address string
---@param login { user: string?, certs: string? }
---@return kv.RedisClient
local function open_target(address, login)
  local password = login.user and cli.primitive('read_password', {})
  local target = open(address, { stream = TARGET, certs = login.certs, is_anonymous = login.user ~= nil }, '--certs')
  if password then target:call { 'AUTH', login.user, password } end
  if not is_flotilla(info_of(target, 'give --certs, and --user for a password')) then
    cli.fail(FAILED, '%s is not Flotilla, so nothing is written to it: --to names the redis.address of a node', address)
  end
  return target
end

--- Returns the databases of the source that are copied, each with its number in the target.
---@param given table
---@param info string
---@return { from: string, to: string }[]
local function choose_databases(given, info)
  if given.db then return { { from = given.db, to = given.to_db or given.db } } end
  local databases = {}
  for number in info:gmatch '\ndb(%d+):keys=' do databases[#databases + 1] = { from = number, to = number } end
  return databases
end

--- A database that is copied onto itself would lose the writes made meanwhile. Each node numbers the databases in its own
--- way, so only a write shows whether the selected ones differ.
---@param source kv.RedisClient
---@param target kv.RedisClient
local function check_differ(source, target)
  local probe = 'flotilla-import:' .. table.concat(target:call { 'TIME' }, '.')
  target:call { 'SET', probe, '', 'PX', '3600000' }
  local is_same = source:call { 'EXISTS', probe } ~= '0'
  target:call { 'DEL', probe }
  if is_same then cli.fail(FAILED, 'that would copy a database onto itself, so nothing was copied: name another with --to-db') end
end

---@param given table
---@param address string
---@return integer? exit_code
function import.run(given, address)
  local login = cli.primitive 'login'
  checked('the argument', address)
  if given.db then cli.number('--db', given.db, 2 ^ 31 - 1) end
  if given.to_db then cli.number('--to-db', given.to_db, 2 ^ 31 - 1) end
  if given.to_db and not given.db then cli.usage '--to-db needs --db' end
  if login.user and not login.certs then cli.usage 'a password is only sent over TLS: name a directory with ca.crt with --certs' end
  if login.user and not given.to then cli.usage "--user needs --to HOST:PORT, a node's redis.address" end
  local target = open_target(given.to and checked('--to', given.to) or find_target(), login)
  local source, info = open_source(address, given)
  local databases = choose_databases(given, info)
  for _, database in ipairs(databases) do
    source:call { 'SELECT', database.from }
    local refusal = client.error_of(target:ask { 'SELECT', database.to }) or client.error_of(target:ask { 'TIME' })
    if refusal then
      cli.fail(FAILED, '%s cannot take database %s, so nothing was copied: %s\n--db and --to-db choose a database and its number here',
        target.address, database.from, refusal)
    end
    if is_flotilla(info) then check_differ(source, target) end
  end

  ---@type kv.RedisImport
  local run = {
    source = source, target = target, has_expiry_time = not client.error_of(source:ask { 'PEXPIRETIME', '' }),
    fields_may_expire = (info:find ',subexpiry=[1-9]' or info:find ',keys_with_volatile_items=[1-9]') ~= nil -- Redis; Valkey
      or is_flotilla(info),
    suffix = is_flotilla(info) and STAGED or '', staged = {},
    written = {}, refused = {}, foreign = {}, keys = 0, libraries = 0, bytes = 0, skipped = 0,
  }
  local code = cli.attempt(function()
    for _, database in ipairs(databases) do
      source:call { 'SELECT', database.from }
      target:call { 'SELECT', database.to }
      copy_database(run, given.match or '*')
    end
    copy_rest(run, databases, given.match ~= nil)
  end)
  cli.progress()
  if code ~= cli.OK then
    cli.fail(code, '%s after %d keys. %s', code == cli.INTERRUPTED and 'interrupted' or 'stopped', run.keys,
      run.suffix == '' and 'Further keys may be incomplete, or lack their expiry: the same command replaces them'
        or ('Run the same command again, or delete the keys that end with %s'):format(run.suffix))
  end
  cli.show(cli.record('keys skipped databases libraries',
    { keys = run.keys, skipped = run.skipped, databases = #databases, libraries = run.libraries }))
  return run.skipped > 0 and cli.NO or cli.OK
end

return import
