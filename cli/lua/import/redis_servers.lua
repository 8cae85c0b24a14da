-- The connections of `flotilla redis import`: finding the two servers, logging in, and checking what they are.

local cli = require 'cli'
local client = require 'import.redis_client'

local servers = {}

local FAILED = 3
local SOURCE, TARGET, TRACKING = 0, 1, 2 -- numbers of streams

---@param what string
---@param address string
---@return string
function servers.checked(what, address)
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
  if code == cli.INTERRUPTED then cli.fail(code, 'interrupted while connecting to %s', address) end
  if code ~= cli.OK and (options.is_encrypted or options.certs) then
    cli.fail(code, 'check the port and the certificates of %s. If it has no TLS, leave out the TLS options (%s)', address, tls_options)
  end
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
function servers.is_flotilla(info) return info:find '\nflotilla_version:' ~= nil end

--- Returns a function that connects to the source. It closes its earlier connection for the same purpose.
---@param address string
---@param given table
---@return fun(is_for_tracking: boolean?): kv.RedisClient, string
function servers.source(address, given)
  local password = cli.primitive('read_password', { file = given.from_password_file, variable = 'REDISCLI_AUTH' })
  local advice = 'give its password with --from-password-file or $REDISCLI_AUTH'
  if given.from_user and not password then cli.usage('--from-user needs a password: %s', advice) end
  return function(is_for_tracking)
    local options = { stream = is_for_tracking and TRACKING or SOURCE, is_encrypted = given.from_tls, certs = given.from_certs }
    local source = open(address, options, '--from-tls, --from-certs')
    if password then source:call(given.from_user and { 'AUTH', given.from_user, password } or { 'AUTH', password }) end
    local info = info_of(source, advice)
    if servers.is_flotilla(info) and not given.db then
      cli.fail(FAILED, '%s is Flotilla, not Redis: name the Redis to read from, or one of these databases with --db', address)
    end
    if info:find '_mode:sentinel\r' then cli.fail(FAILED, '%s is a Sentinel, and has no keys: name its master', address) end
    return source, info
  end
end

--- Asks the node at --endpoint where it serves the Redis protocol.
---@return string
local function find_target()
  cli.connect()
  local address
  local code = cli.attempt(function() address = (cli.call('config.show').redis or {}).address end)
  if code == cli.INTERRUPTED or code == cli.UNREACHABLE then error { code = code } end
  if address == '' then cli.fail(FAILED, 'the node does not serve the Redis protocol: set redis.address in its config, and restart it') end
  local host, port = client.split(address or '')
  if not host then
    cli.primitive('fail', { code = cli.USAGE, omits_usage = true,
      text = "could not read the node's redis.address: name it with --to HOST:PORT, which needs no further right" })
  end
  local is_relative = host == '0.0.0.0' or host == '::' or host == '::1' or host == '127.0.0.1' or host == 'localhost'
  local node = is_relative and cli.endpoint:match '^([^,]+):%d+'
  return node and node .. ':' .. port or address
end

--- Returns a function that connects to the target.
---@param to string? the option --to
---@param login { user: string?, certs: string? }
---@return fun(): kv.RedisClient
function servers.target(to, login)
  local address = to and servers.checked('--to', to) or find_target()
  local password = login.user and cli.primitive('read_password', {})
  local advice = login.certs and 'check that the user of the certificate exists, or give --user'
    or 'give --certs, and --user for a password'
  return function()
    local target = open(address, { stream = TARGET, certs = login.certs, is_anonymous = login.user ~= nil }, '--certs')
    target.permission_advice = 'an admin can allow it: flotilla user grant USER write -n NAMESPACE'
    if password then target:call { 'AUTH', login.user, password } end
    if not servers.is_flotilla(info_of(target, advice)) then
      cli.fail(FAILED, '%s is not Flotilla, so nothing is written to it: --to names the redis.address of a node', address)
    end
    return target
  end
end

--- Returns what `look` says while the selected database of the target has a new key. Each node numbers the databases in its
--- own way, so only a write shows whether two are the same.
---@generic T
---@param target kv.RedisClient
---@param look fun(key: string): T leaves the same database selected
---@return T
local function probe(target, look)
  local key = 'flotilla-import:' .. table.concat(target:call { 'TIME' }, '.')
  target:call { 'SET', key, '', 'PX', '3600000' }
  local result = look(key)
  target:call { 'DEL', key }
  return result
end

--- A database that is copied onto itself would lose the writes made meanwhile.
---@param source kv.RedisClient
---@param target kv.RedisClient
function servers.check_differ(source, target)
  local is_same = probe(target, function(key) return source:call { 'EXISTS', key } ~= '0' end)
  if is_same then cli.fail(FAILED, 'that would copy a database onto itself, so nothing was copied: name another with --to-db') end
end

--- If two databases of the target share a namespace, the keys of each look like the other's surplus.
---@param target kv.RedisClient
---@param selected string the number of its selected database
---@param others string[]
function servers.check_unshared(target, selected, others)
  local shared = others[1] and probe(target, function(key)
    local found
    for _, number in ipairs(others) do
      if target:ask { 'SELECT', number } == 'OK' and target:ask { 'EXISTS', key } == '1' then found = number end
    end
    target:call { 'SELECT', selected }
    return found
  end)
  if not shared then return end
  cli.fail(FAILED, 'databases %s and %s of %s are the same namespace, so the keys of one would be deleted as the surplus of the other: ' ..
    'give each its own namespace in redis.databases', selected, shared, target.address)
end

return servers
