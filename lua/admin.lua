-- Admin verbs: one registry for the command line, the console, its completion and its help.
--
-- A verb is { name, alias, role, args, doc, example, run }. `alias` is an older name, which still works. `role` is only
-- shown by help: runtime/node/access/access.c decides who may run a verb. run(arguments, host) is called after the arguments
-- are checked against `args` (lib/args.lua). host.call(name, arguments) sends a request to the node and returns the
-- result. A new verb needs no other change if the node already knows its requests. It can also be a file of verbs/
-- (lib/verb_files.lua).

local args = require 'lib.args'
local readable_key = require 'lib.readable_key'
local decisions = require 'lib.decisions'
local verb_files = require 'lib.verb_files'

local admin = { api = 1, name = 'admin', version = '1.0.0', kind = 'admin', verbs = {} }

local by_name = {}

-- Adds a verb, which can also be called by its alias.
local function verb(definition)
  admin.verbs[#admin.verbs + 1] = definition
  by_name[definition.name] = definition
  if definition.alias then by_name[definition.alias] = definition end
end

-- Returns a `run` that only sends the request `name` to the node, with the arguments of the verb.
local function ask(name)
  return function(arguments, host) return host.call(name, arguments) end
end

verb {
  name = 'help', role = 'viewer', doc = 'Lists the admin verbs, or describes one.', example = 'help verb=region.show',
  args = { { name = 'verb', type = 'string', doc = 'the verb to describe' } },
  run = function(arguments) return admin.help(arguments.verb) end,
}

verb {
  name = 'status', role = 'viewer', doc = 'The identity and status of this node.', example = 'status',
  args = {}, run = ask 'status',
}

verb {
  name = 'metrics', role = 'viewer', doc = 'The metrics, as /metrics shows them.', example = 'metrics prefix=flotilla_wal',
  args = { { name = 'prefix', type = 'string', default = '', doc = 'only metrics whose names have this prefix' } },
  run = ask 'metrics',
}

verb {
  name = 'namespace.list', role = 'viewer', doc = 'The namespaces.', example = 'namespace.list',
  args = {}, run = ask 'namespace.list',
}

verb {
  name = 'namespace.create', role = 'admin', doc = 'Makes a namespace.', example = 'namespace.create name=orders mode=strong',
  args = {
    { name = 'name', type = 'string', required = true, doc = 'what it is called' },
    { name = 'mode', type = 'string', default = 'strong', doc = 'strong, eventual, hash:64 (64 buckets), or assertion:64 (64 shards)' },
    { name = 'merge', type = 'string', default = '', doc = 'for mode eventual: a Lua function that merges two values' },
    { name = 'shard', type = 'string', default = '', doc = 'with hash and assertion: a Lua function that chooses the bucket' },
    { name = 'replicas', type = 'integer', min = 1, max = 9, doc = 'number of replicas; default: repair.replicas' },
    { name = 'restoring', type = 'boolean', doc = 'only for flotilla restore: backups leave it out until the restore ends' },
  },
  run = ask 'namespace.create',
}

verb {
  name = 'namespace.alter', role = 'admin', doc = 'Sets how many replicas a namespace has.',
  example = 'namespace.alter name=orders replicas=5',
  args = {
    { name = 'name', type = 'string', required = true, doc = 'the namespace' },
    { name = 'replicas', type = 'integer', required = true, min = 0, max = 9,
      doc = 'number of replicas; 0: use repair.replicas' },
  },
  run = ask 'namespace.alter',
}

verb {
  name = 'assertion.reindex', role = 'operator', doc = 'Rebuilds the index for one page of assertions.',
  example = 'assertion.reindex namespace=facts',
  args = {
    { name = 'namespace', type = 'string', default = 'assertions', doc = 'a namespace for assertions' },
    { name = 'from', type = 'bytes', doc = '`next` from the previous page; default: the first page' },
  },
  run = ask 'assertion.reindex',
}

-- Options that several verbs share.
local region = { name = 'id', type = 'u64', required = true, doc = 'the region' }
local store = { name = 'id', type = 'u64', required = true, doc = 'the store' }
local namespace = { name = 'namespace', type = 'string', default = 'default', doc = 'the namespace of the key' }
local wait = { name = 'wait_ms', type = 'integer', default = 4000, min = 0, max = 4000, doc = 'how long to wait until it is done' }
local after_key = { name = 'after', type = 'bytes',
  doc = 'continue after this start key (the last one on the previous page)' }
local function limit_option(default)
  return { name = 'limit', type = 'integer', default = default, min = 1, max = 10000, doc = 'how many' }
end

-- Converts the start and end key of a region or route to text that people can read.
local function with_readable_keys(x)
  x.start_key, x.end_key = readable_key(x.start_key), readable_key(x.end_key)
  return x
end

-- Like ask(), for requests to which the node responds with one region.
local function ask_region(name)
  return function(arguments, host) return with_readable_keys(host.call(name, arguments)) end
end

-- Like ask(), for requests with the argument `force`. If only a rule or a flag is in the way, the error names `force`.
local function ask_forcible(name)
  return function(arguments, host)
    local ok, result = pcall(host.call, name, arguments)
    if ok then return result end
    if type(result) == 'string' and (result:find 'rule .* forbids ' or result:find 'is set to leaders=false') then
      result = result .. '; --force (force=true) overrides that until `region release`'
    end
    error(result, 0)
  end
end

-- The node allows 4 MiB of JSON in a response. This limit is lower, because json_size() only estimates.
local ANSWER_BYTES = 3 * 1024 * 1024

-- Estimates the size of a region or route in JSON. A key is written either as base64 (4/3 of its size), or as text, in
-- which a control character takes 5 more bytes (\u0001). To save time, long keys are not scanned: all their bytes are
-- taken for control characters. So the estimate may be too high.
local function json_size(row)
  local keys = (row.start_key or '') .. (row.end_key or '')
  local controls = #keys
  if #keys < 200 then controls = select(2, keys:gsub('%c', '')) end
  return 220 + #keys * 4 / 3 + controls * 5 -- 220: the other fields
end

-- Returns convert(row) for each region or route after the start key `after`: at most `limit`, and at most what fits
-- into a response. page_of(after, limit) gets the next ones from the node, in the order of their keys.
local function gather_pages(after, limit, page_of, convert)
  local rows, bytes = {}, 0
  while #rows < limit do
    local start_key, end_key
    for _, row in ipairs(page_of(after, limit - #rows)) do
      start_key, end_key = row.start_key, row.end_key
      bytes = bytes + json_size(row)
      if bytes > ANSWER_BYTES and #rows > 0 then return rows end
      rows[#rows + 1] = convert(row)
    end
    -- stops if the page is empty, if its last row ends the key space, or if the node has sent an earlier page again
    if not end_key or (after and start_key <= after) then return rows end
    after = start_key
  end
  return rows
end

-- Converts NAMESPACE:KEY to an encoded key: the inverse of lib/readable_key.lua. Returns any other text unchanged.
local function encoded_key(text)
  local number, key = (text or ''):match('^(%d+):(.*)$')
  number = tonumber(number)
  if not number then return text end
  local bytes = {}
  for i = 4, 1, -1 do -- the number of the namespace: four bytes, big-endian
    bytes[i] = string.char(number % 256)
    number = math.floor(number / 256)
  end
  return table.concat(bytes) .. key
end

-- Returns convert(region) for each region after the start key arguments.after, at most arguments.limit.
---@param convert fun(region: table): table
function admin.regions(arguments, host, convert)
  return gather_pages(encoded_key(arguments.after), arguments.limit, function(after, limit)
    return host.call('region.list', { after = after, limit = limit })
  end, convert)
end

-- Returns the fields of a region that region.list shows.
local function region_row(r)
  local stores, learners = {}, {}
  for k, peer in ipairs(r.peers or {}) do
    stores[k] = peer.store
    if peer.role == 'learner' then learners[#learners + 1] = peer.store end
  end
  return with_readable_keys {
    id = r.id, start_key = r.start_key, end_key = r.end_key, leader = r.leader, stores = stores, bytes = r.bytes,
    keys = r.keys, reads_per_s = r.reads_per_s, writes_per_s = r.writes_per_s, learners = learners[1] and learners,
  }
end

verb {
  name = 'store.list', role = 'viewer', doc = 'The stores of the cluster: address, disk usage, state.',
  example = 'store.list',
  args = {}, run = ask 'store.list',
}

verb {
  name = 'store.known', role = 'viewer', doc = 'The stores that this node knows, and which it reaches. Needs no PD leader.',
  example = 'store.known', args = {}, run = ask 'store.known',
}

verb {
  name = 'store.show', role = 'viewer', doc = 'One store.', example = 'store.show id=3', args = { store },
  run = function(arguments, host)
    for _, one in ipairs(host.call('store.list')) do
      if u64(one.id) == arguments.id then return one end
    end
    error(('there is no store %s: see store.list'):format(tostring(arguments.id)), 0)
  end,
}

verb {
  name = 'store.set', role = 'operator', doc = 'Sets flags of a store: leaders, weight, maintenance, or your own.',
  example = 'store.set id=3 flags={"weight":2}',
  args = { store, { name = 'flags', type = 'table', required = true, doc = 'values by name; an empty text unsets a flag' } },
  run = ask 'store.set',
}

verb {
  name = 'store.drain', role = 'operator', doc = 'Moves all replicas off a store, so that it can be removed.',
  example = 'store.drain id=3', args = { store }, run = ask 'store.drain',
}

verb {
  name = 'store.undrain', alias = 'store.serve', role = 'operator', doc = 'Ends the drain of a store: it gets replicas again.',
  example = 'store.undrain id=3', args = { store }, run = ask 'store.serve',
}

verb {
  name = 'store.remove', role = 'operator', doc = 'Permanently removes an empty or lost store.',
  example = 'store.remove id=3',
  args = { store, { name = 'force', type = 'boolean', default = false, doc = 'even if a region loses its majority permanently' } },
  run = ask 'store.remove',
}

verb {
  name = 'cluster.finalize', role = 'admin',
  doc = 'Finalizes an upgrade; stores cannot be downgraded afterwards. Call it until the result is done.',
  example = 'cluster.finalize', args = {}, run = ask 'cluster.finalize',
}

-- The next five verbs are steps of `flotilla recover`, which runs them on each node.
verb {
  name = 'recover.inspect', role = 'admin', doc = 'The replicas on this node, with their logs, for flotilla recover.',
  example = 'recover.inspect',
  args = { { name = 'after', type = 'string', default = '', doc = 'the last start key on the previous page' } },
  run = ask 'recover.inspect',
}

verb {
  name = 'recover.commit', role = 'admin',
  doc = 'Forces a replica to apply its log, after its region has permanently lost its majority.',
  example = 'recover.commit region=7 last=120',
  args = {
    { name = 'region', type = 'u64', required = true, doc = 'the region' },
    { name = 'last', type = 'u64', required = true, doc = 'the last log entry, as planned' },
    { name = 'committed', type = 'u64', default = 0, doc = 'splits and merges after this log entry are left out' },
  },
  run = ask 'recover.commit',
}

verb {
  name = 'recover.drop', role = 'admin',
  doc = 'Deletes the old replica of a region that no longer exists. Call it until the result is true.',
  example = 'recover.drop region=7', args = { { name = 'region', type = 'u64', required = true, doc = 'the region' } },
  run = ask 'recover.drop',
}

verb {
  name = 'recover.plan', role = 'admin', doc = 'Sends this node a part of the recovery plan, for flotilla recover.',
  example = 'recover.plan text=...',
  args = {
    { name = 'text', type = 'string', required = true, doc = 'lines of the plan' },
    { name = 'first', type = 'boolean', default = false, doc = 'forget earlier parts' },
    { name = 'starts', type = 'u64', doc = 'expected start counter: the plan is refused if the node has restarted' },
  },
  run = ask 'recover.plan',
}

verb {
  name = 'recover.restart', role = 'admin', doc = 'Restarts this node to apply the recovery plan.',
  example = 'recover.restart',
  args = {}, run = ask 'recover.restart',
}

verb {
  name = 'region.list', role = 'viewer', doc = 'The regions of the cluster, in key order.',
  example = 'region.list limit=10',
  args = { limit_option(1000), after_key },
  run = function(arguments, host) return admin.regions(arguments, host, region_row) end,
}

verb {
  name = 'region.show', role = 'viewer', doc = 'One region: range, epoch, replicas, size, load.', example = 'region.show id=1',
  args = { { name = 'id', type = 'u64', doc = 'the region; the first one if left out' } },
  run = ask_region 'region.show',
}

verb {
  name = 'region.find', alias = 'region.at', role = 'viewer', doc = 'The region that holds a key.', example = 'region.find key=k1',
  args = {
    { name = 'key', type = 'bytes', required = true, doc = 'the key, as in kv commands' }, namespace,
  },
  run = ask_region 'region.at',
}

verb {
  name = 'region.here', role = 'viewer', doc = 'The replicas on this node.', example = 'region.here',
  args = {}, run = ask 'region.here',
}

verb {
  name = 'region.check', role = 'viewer',
  doc = 'Checks that each key is in exactly one region, and that each region has its replicas.',
  example = 'region.check', args = {}, run = ask 'region.check',
}

verb {
  name = 'region.split', role = 'operator', doc = 'Splits a region at a key.', example = 'region.split key=k5',
  args = {
    { name = 'key', type = 'bytes', required = true, doc = 'the start key of the new region' }, namespace, wait,
  },
  run = ask 'region.split',
}

verb {
  name = 'region.merge', role = 'operator', doc = 'Merges a region with the one after it.', example = 'region.merge id=7',
  args = { region, wait }, run = ask 'region.merge',
}

verb {
  name = 'region.move', role = 'operator', doc = 'Moves a replica from one store to another.', example = 'region.move id=7 from=1 to=4',
  args = {
    region,
    { name = 'from', type = 'u64', doc = 'the source store; omit it to add a replica' },
    { name = 'to', type = 'u64', doc = 'the target store; omit it to remove a replica' },
    { name = 'force', type = 'boolean', default = false,
      doc = 'allow fewer replicas than repair.replicas, and a store that a rule forbids; noted in policy.decisions' },
  },
  run = ask_forcible 'region.move',
}

verb {
  name = 'region.cancel', role = 'operator', doc = 'Cancels a replica move in progress.',
  example = 'region.cancel id=7',
  args = { region }, run = ask 'region.cancel',
}

verb {
  name = 'region.transfer_leader', role = 'operator', doc = 'Transfers the leadership of a region to another store.',
  example = 'region.transfer_leader id=7 store=2',
  args = {
    region, { name = 'store', type = 'u64', required = true, doc = 'the store of the new leader' }, wait,
    { name = 'force', type = 'boolean', doc = 'allow a store that a rule or leaders=false forbids' },
  },
  run = ask_forcible 'region.transfer',
}

verb {
  name = 'catalog.show', role = 'viewer', doc = 'The route catalog: the current or an earlier version.',
  example = 'catalog.show version=12',
  args = {
    { name = 'version', type = 'u64', doc = 'the catalog version; default: the newest' }, limit_option(1000), after_key,
  },
  run = function(arguments, host)
    local catalog -- the first page; the others must be of the same version
    local routes = gather_pages(encoded_key(arguments.after), arguments.limit, function(from, limit)
      local page = host.call('catalog.show', { version = catalog and catalog.version or arguments.version, after = from, limit = limit })
      catalog = catalog or page
      return page.routes
    end, with_readable_keys)
    catalog.routes = routes
    return catalog
  end,
}

verb {
  name = 'policy.decisions', role = 'viewer', doc = 'Recent proposals, with their source, reason and result.',
  example = 'policy.decisions limit=5', args = { limit_option(20) },
  run = function(arguments, host) return decisions(host.call('policy.decisions', arguments)) end,
}

verb {
  name = 'policy.list', role = 'viewer', doc = 'The running scripts: source, digest, policies, last reload error.',
  example = 'policy.list', args = {}, run = ask 'policy.list',
}

verb {
  name = 'policy.export', role = 'author', doc = "The files of the node's lua_dir; none if the embedded scripts run.",
  example = 'policy.export', args = {}, run = ask 'policy.export',
}

verb {
  name = 'policy.reload', role = 'author',
  doc = 'Reloads the scripts; if one is invalid, the old scripts keep running.',
  example = 'policy.reload', args = {},
  run = function(_, host)
    local answer = host.call('policy.reload')
    local bundle = host.call('policy.list')
    return { changed = answer.changed, digest = bundle.digest, source = bundle.source, generation = bundle.generation }
  end,
}

verb {
  name = 'plan.last', role = 'viewer', doc = 'The newest decision, of the policies or a user: proposals, notes.',
  example = 'plan.last', args = {}, run = ask 'plan.last',
}

verb {
  name = 'config.show', role = 'viewer', doc = 'The effective value of every option.', example = 'config.show',
  args = {}, run = ask 'config.show',
}

verb {
  name = 'config.set', role = 'operator', doc = 'Changes an option of this node until it stops; returns the new value.',
  example = 'config.set name=region.copy_bytes_per_s value=128MiB',
  args = {
    { name = 'name', type = 'string', required = true, doc = 'the full option name, such as region.reads_max' },
    { name = 'value', type = 'string', required = true, doc = 'as in a config file, without quotes' },
  },
  run = ask 'config.set',
}

verb {
  name = 'log.level', role = 'operator', doc = 'Shows the level of the log, or sets it.', example = 'log.level level=debug',
  args = {
    { name = 'level', type = 'string', choices = { 'trace', 'debug', 'info', 'warn', 'error' },
      doc = 'the lowest level that is logged' },
  },
  run = ask 'log.level',
}

verb {
  name = 'log.tail', role = 'operator', doc = 'The last lines of the log.', example = 'log.tail lines=50',
  args = { { name = 'lines', type = 'integer', default = 20, min = 1, max = 1000, doc = 'how many' } },
  run = ask 'log.tail',
}

verb {
  name = 'fault.partition', alias = 'net.cut', role = 'admin',
  doc = 'Drops all messages from this node to these stores; no stores: ends the partition. '
    .. 'For tests: needs allow_faults.',
  example = 'fault.partition stores=2,3', args = { { name = 'stores', type = 'ids', doc = 'their numbers' } }, run = ask 'net.cut',
}

-- Verbs for users and their rights.
local user = { name = 'name', type = 'string', required = true, doc = 'the user name, as in the certificate' }
local rights = {
  user,
  {
    name = 'right', type = 'string', required = true, choices = { 'read', 'write', 'policy', 'operate', 'audit', 'backup', 'admin' },
    doc = 'what the user may do',
  },
  { name = 'namespace', type = 'string', default = '', doc = 'for read and write: the namespace; * for all' },
  { name = 'prefix', type = 'bytes', default = '', doc = 'for read and write: only keys with this prefix' },
}

verb {
  name = 'user.create', role = 'admin', doc = 'Makes a user. The first one becomes the administrator.', example = 'user.create name=anna',
  args = { user }, run = ask 'user.create',
}

verb {
  name = 'user.list', role = 'admin', doc = 'The users and their rights.', example = 'user.list', args = {}, run = ask 'user.list',
}

verb {
  name = 'user.show', role = 'admin', doc = 'One user.', example = 'user.show name=anna', args = { user },
  run = function(arguments, host) return host.call('user.list', arguments)[1] end,
}

verb {
  name = 'user.export', role = 'admin', doc = 'All users with their password hashes, for a backup.', example = 'user.export',
  args = {}, run = ask 'user.export',
}

verb {
  name = 'user.import', role = 'admin', doc = 'Imports users into a cluster that has no users.',
  example = 'user.import users=FILE',
  args = { { name = 'users', type = 'string', required = true, doc = 'what user.export has returned, as JSON' } },
  run = ask 'user.import',
}

verb {
  name = 'user.remove', role = 'admin', doc = 'Removes a user.', example = 'user.remove name=anna', args = { user },
  run = ask 'user.remove',
}

verb {
  name = 'user.grant', role = 'admin', doc = 'Gives a user a right.', example = 'user.grant name=anna right=read namespace=orders',
  args = rights, run = ask 'user.grant',
}

verb {
  name = 'user.revoke', role = 'admin', doc = 'Takes a right away.', example = 'user.revoke name=anna right=read namespace=orders',
  args = rights, run = ask 'user.revoke',
}

local certificates = {
  { name = 'name', type = 'string', default = '', doc = 'all certificates issued so far with this name' },
  { name = 'serial', type = 'string', default = '', doc = 'instead: the serial number of one certificate' },
}

verb {
  name = 'cert.revoke', role = 'admin', doc = 'Refuses certificates from now on.', example = 'cert.revoke name=anna',
  args = certificates, run = ask 'cert.revoke',
}

verb {
  name = 'cert.unrevoke', role = 'admin', doc = 'Accepts revoked certificates again.', example = 'cert.unrevoke name=anna',
  args = certificates, run = ask 'cert.unrevoke',
}

verb {
  name = 'cert.revoked', role = 'admin', doc = 'The revoked certificates.', example = 'cert.revoked', args = {},
  run = ask 'cert.revoked',
}

verb {
  name = 'user.password', role = 'admin', doc = "Sets a user's password, or removes it.", example = 'user.password name=anna',
  args = { user, { name = 'password_hash', type = 'string', default = '', doc = 'made by flotilla user password; empty: remove it' } },
  run = ask 'user.password',
}

verb {
  name = 'audit.list', role = 'auditor', doc = 'Administrative commands, the newest first.', example = 'audit.list limit=50',
  args = {
    limit_option(20),
    { name = 'before', type = 'u64', doc = 'only records below this number (the last one on the previous page)' },
  },
  run = ask 'audit.list',
}

verb {
  name = 'audit.verify', role = 'auditor', doc = 'Checks that the audit log has not been altered.',
  example = 'audit.verify',
  args = {}, run = ask 'audit.verify',
}

for _, definition in ipairs(verb_files.load(admin.verbs)) do verb(definition) end

-- Describes the arguments of a verb, optional ones in brackets: id=u64 [force=boolean].
local function describe_args(schema)
  local words = {}
  for _, option in ipairs(schema) do
    local word = option.name .. '=' .. option.type
    words[#words + 1] = option.required and word or '[' .. word .. ']'
  end
  return table.concat(words, ' ')
end

--- Describes a verb. Without a name, lists all verbs.
---@param name string?
function admin.help(name)
  if not name then
    local rows = {}
    for _, v in ipairs(admin.verbs) do
      rows[#rows + 1] = { verb = v.name, arguments = describe_args(v.args), role = v.role, doc = v.doc }
    end
    return rows
  end
  local v = by_name[name]
  if not v then error(("there is no verb '%s': see help"):format(name), 0) end
  local options = {}
  for _, option in ipairs(v.args) do
    options[#options + 1] = { name = option.name, type = option.type, default = option.default, doc = option.doc,
      required = option.required or false }
  end
  return { verb = v.name, role = v.role, doc = v.doc, example = v.example, arguments = options }
end

--- Runs a verb and returns its result. Raises an error if the arguments are wrong, or if the verb fails.
---@param name string   the verb, or its alias
---@param given table?  arguments by name
---@param host table    host.call sends a request to the node
function admin.call(name, given, host)
  local v = by_name[name]
  if not v then error(("there is no verb '%s': see help"):format(name), 0) end
  local arguments, why, advice = args.check(v.args, given)
  if not arguments then error(('%s: %s%s'):format(name, why, advice and '; ' .. advice or ''), 0) end
  local ok, result = pcall(v.run, arguments, host)
  if ok then return result end
  -- removes the position that Lua puts before an error of the node: "admin.lua:70: NOT_FOUND: ..."
  if type(result) == 'string' then result = result:gsub('^[^:]+%.lua:%d+: ([%u_]+: )', '%1') end
  error(result, 0)
end

return admin
