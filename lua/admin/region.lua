-- Verbs about regions and their routes.

local align = require 'lib.lazy' 'lib.align'
local dry_run = require 'lib.dry_run'
local error_codes = require 'lib.error_codes'
local readable_key = require 'lib.readable_key'
local region_pages = require 'lib.region_pages'

local PAGE_MAX = 10000 -- rows that one call may ask for

local region = { name = 'id', type = 'u64', required = true, doc = 'the region' }
local namespace = { name = 'namespace', type = 'string', default = 'default', doc = 'the namespace of the key' }
local wait = { name = 'wait_ms', type = 'integer', default = 4000, min = 0, max = 4000, doc = 'how long to wait until it is done' }
local limit = { name = 'limit', type = 'integer', default = 1000, min = 1, max = PAGE_MAX, doc = 'how many' }
local after = { name = 'after', type = 'bytes', doc = 'continue after this start key (the last one on the previous page)' }
local parts_option = { name = 'parts', doc = [[the key is a list of parts: "('users', 42)"]] }
local force_option = { name = 'force', doc = 'even if a rule forbids the store; the region then stays until `region release`' }

--- Converts the start and end key of a region or route to text that people can read.
---@param x table
---@return table
local function with_readable_keys(x)
  x.start_key, x.end_key = readable_key(x.start_key), readable_key(x.end_key)
  return x
end

--- Returns a `run` for a request to which the node responds with one region.
---@param name string
---@return fun(arguments: table, host: kv.Host): table
local function ask_region(name)
  return function(arguments, host) return with_readable_keys(host.call(name, arguments)) end
end

--- Returns a `run` for a request with the argument `force`. If only a rule or a flag is in the way, the error names `force`.
---@param name string
---@param kind string  of the proposal, for a dry run
---@return fun(arguments: table, host: kv.Host): any
local function ask_forcible(name, kind)
  local check = dry_run.proposal(kind)
  local run = dry_run.either(name, check)
  return function(arguments, host)
    local ok, result, code = error_codes.try(run, arguments, host)
    if ok then return result end
    if code == 'FAILED_PRECONDITION' and not arguments.force then
      local is_accepted, forced = pcall(check, setmetatable({ force = true }, { __index = arguments }), host)
      if is_accepted and forced.overrides then result = result .. '; --force (force=true) overrides that until `region release`' end
    end
    error(result, 0)
  end
end

--- Returns the fields of a region that region.list shows.
---@param r table
---@return table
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

--- Puts a readable key in quotes if it is text in parentheses. A table would show it like a key of parts.
---@param key string?
---@return string?
local function quoted_if_like_parts(key)
  return key and (key:gsub('^(%d+:)(%(.*%))$', '%1"%2"'))
end

--- Returns the `run` of a command that calls a verb page by page, until it has --limit rows (0: all). It prints them
--- together, also after an error.
---@param verb string  its result is the list of rows, or has that list as `routes`
---@return fun(cli: kv.Cli, arguments: table): integer
local function all_pages(verb)
  return function(cli, arguments)
    local wanted, all = tonumber(arguments.limit) or 0, nil
    local code = cli.attempt(function()
      local rows = {}
      repeat
        arguments.limit = wanted > 0 and math.min(wanted - #rows, PAGE_MAX) or nil
        local answer = cli.call(verb, arguments)
        local page = answer.routes or answer
        for _, row in ipairs(page) do rows[#rows + 1] = row end
        if answer.routes then answer.routes, arguments.version = rows, answer.version end -- all pages must be of one version
        all = all or answer.routes and answer or rows
        local last = page[#page] or {}
        arguments.after = last.start_key
      until (last.end_key or '') == '' or (wanted > 0 and #rows >= wanted)
    end)
    for _, row in ipairs(cli.format == 'table' and all and (all.routes or all) or {}) do
      row.start_key, row.end_key = quoted_if_like_parts(row.start_key), quoted_if_like_parts(row.end_key)
    end
    if all then cli.show_answer(verb, all) end
    return code
  end
end

--- Returns the `run` of a command with the argument KEY. It refuses a KEY that looks as if it was copied from `region list`,
--- where "1:k5" means the key k5 in namespace 1, unless the namespace is named.
---@param verb string
---@return fun(cli: kv.Cli, arguments: table): integer?
local function with_key(verb)
  return function(cli, arguments)
    local id, key = arguments.key:match '^(%d+):(.*)'
    arguments.key, arguments.parts = cli.decode('the key', arguments.key), nil
    cli.connect()
    for _, ns in ipairs(id and not arguments.namespace and cli.ask 'namespace.list' or {}) do
      if ns.id == tonumber(id) then
        cli.usage('"%s" may be copied from region list: for the key "%s" of that namespace, give -n %s and "%s"; '
          .. 'for a key that begins with "%s:", add -n default', arguments.key, key, ns.name, key, id)
      end
    end
    return cli.run(verb, arguments)
  end
end

---@type kv.Verb[]
return {
  {
    name = 'region.list', doc = 'The regions of the cluster, in key order.', example = 'region.list limit=10', args = { limit, after },
    run = function(arguments, host) return region_pages.regions(arguments, host, region_row) end,
    command = {
      summary = 'list the regions in key order', detail = 'Keys are shown as NAMESPACE:KEY, with the number of the namespace.\n',
      options = { { name = 'limit', argument = 'N', doc = 'show at most N (default: all)' } }, run = all_pages 'region.list',
      by_position = function(rows)
        for _, row in ipairs(rows) do row.learners = nil end
      end,
    },
  },
  {
    name = 'region.show', doc = 'One region: range, epoch, replicas, size, load.', example = 'region.show id=1',
    args = { { name = 'id', type = 'u64', doc = 'the region; the first one if left out' } }, run = ask_region 'region.show',
    command = { arguments = 'ID', summary = 'show one region: range, epoch, replicas, size, load' },
  },
  {
    name = 'region.find', alias = 'region.at', request = 'region.at', doc = 'The region that holds a key.', example = 'region.find key=k1',
    args = { { name = 'key', type = 'bytes', required = true, doc = 'the key, as in kv commands' }, namespace },
    run = ask_region 'region.at',
    command = {
      aliases = { 'region at', 'region at-key' }, summary = 'show the region that holds a key', run = with_key 'region.at',
      more_options = { parts_option },
      examples = { 'flotilla region find user:100', 'flotilla region find -n facts shard=sensor:7' },
    },
  },
  { name = 'region.here', doc = 'The replicas on this node.', command = { summary = 'list the replicas on the node' } },
  {
    name = 'region.split', doc = 'Splits a region at a key.', example = 'region.split key=k5',
    args = {
      { name = 'key', type = 'bytes', required = true, doc = 'the start key of the new region' }, namespace, wait, dry_run.argument,
    },
    run = dry_run.either('region.split', dry_run.proposal 'split'),
    command = {
      summary = 'split a region; the key begins the new one', run = with_key 'region.split', more_options = { parts_option },
      detail = 'Waits until the split is done, for 4 seconds at most, and names the new region.\n'
        .. 'If a region begins at the key already, it succeeds and names that one.\n',
      examples = { 'flotilla region split user:5', 'flotilla region split -n facts shard=sensor:7' },
    },
  },
  {
    name = 'region.move', doc = 'Moves a replica from one store to another.', example = 'region.move id=7 from=1 to=4',
    args = {
      region,
      { name = 'from', type = 'u64', doc = 'the source store; `admin region.move` without it adds a replica' },
      { name = 'to', type = 'u64', doc = 'the target store; `admin region.move` without it removes a replica' },
      { name = 'force', type = 'boolean', default = false,
        doc = 'allow fewer replicas than repair.replicas, and a store that a rule forbids; noted in policy.decisions' },
      dry_run.argument,
    },
    run = ask_forcible('region.move', 'move'),
    command = {
      arguments = 'ID FROM TO', options = { force_option, dry_run.option }, summary = 'move a replica from one store to another',
      detail = 'The move continues in the background; `policy decisions` shows its result.\n',
    },
  },
  {
    name = 'region.merge', doc = 'Merges a region with the one after it.', example = 'region.merge id=7',
    args = { region, wait, dry_run.argument }, run = dry_run.either(align.merge_aligned, align.check),
    command = {
      summary = 'merge a region with its right neighbour', run = align.command,
      detail = [[
First brings both regions to the same stores and the same leader, and waits for
that. After Ctrl-C, the same command continues.
]],
      examples = { 'flotilla region merge 7 --dry-run', 'flotilla region merge 7' },
    },
  },
  {
    name = 'region.merge_step', request = 'region.merge', example = 'region.merge_step id=7', command = false,
    doc = 'Aligns two regions by one step, or merges them. Call it until the result has `merged`.', run = align.step,
    args = { region, { name = 'boundary', type = 'string', doc = 'from the previous result, so that only one neighbour is merged' }, wait },
  },
  {
    name = 'region.cancel', doc = 'Cancels a replica move in progress.', example = 'region.cancel id=7',
    args = { region, dry_run.argument }, run = dry_run.either('region.cancel', dry_run.proposal 'cancel'),
    command = { summary = 'cancel the move of a replica' },
  },
  {
    name = 'region.transfer_leader', request = 'region.transfer', doc = 'Transfers the leadership of a region to another store.',
    example = 'region.transfer_leader id=7 store=2',
    args = {
      region, { name = 'store', type = 'u64', required = true, doc = 'the store of the new leader' }, wait,
      { name = 'force', type = 'boolean', doc = 'allow a store that a rule or leaders=false forbids' },
      dry_run.argument,
    },
    run = ask_forcible('region.transfer', 'transfer_leader'),
    command = { options = { force_option, dry_run.option }, summary = 'make the replica on another store the leader' },
  },
  {
    name = 'region.release', doc = 'Lets the policies move a region again that was placed by hand.', example = 'region.release id=7',
    args = { region },
    command = {
      summary = 'let the policies move a region again that was placed by hand', options = { dry_run.option },
      run = function(cli, given) return dry_run.run_or_preview(cli, 'region.release', { id = given.id }, given.dry_run) end,
    },
  },
  {
    name = 'region.check', doc = 'Checks that each key is in exactly one region, and that each region has its replicas.',
    command = { summary = 'check that every key has a region and every region its replicas', is_check = true },
  },
  {
    name = 'catalog.show', doc = 'The route catalog: the current or an earlier version.', example = 'catalog.show version=12',
    args = { { name = 'version', type = 'u64', doc = 'the catalog version; default: the newest' }, limit, after },
    run = function(arguments, host)
      local catalog -- the first page; the others must be of the same version
      local routes = region_pages.gather(arguments.after, arguments.limit, function(from, count)
        local page = host.call('catalog.show', { version = catalog and catalog.version or arguments.version, after = from, limit = count })
        catalog = catalog or page
        return page.routes
      end, with_readable_keys)
      catalog.routes = routes
      return catalog
    end,
    command = {
      summary = 'show the route catalog, also an older version', run = all_pages 'catalog.show',
      options = {
        { name = 'version', argument = 'N', doc = 'show that version of the catalog' },
        { name = 'limit', argument = 'N', doc = 'show at most N routes (default: all)' },
      },
      examples = { 'flotilla catalog show', 'flotilla catalog show --version 12' },
    },
  },
}
