-- `flotilla redis import`: a client of two servers, a Redis and a node's Redis port. This file has the order of its steps.
--
-- The surplus is searched before the copy, while the target is small and a refusal has cost nothing. The libraries of
-- functions and notify-keyspace-events follow the keys, so the copying itself is not announced.

local cli = require 'cli'
local client = require 'import.redis_client'
local copy = require 'import.redis_copy'
local libraries = require 'import.redis_libraries'
local runs = require 'import.redis_run'
local servers = require 'import.redis_servers'
local surplus = require 'import.redis_surplus'
local verify = require 'import.redis_verify'

local import = {}

---@param given table
---@param address string
---@param login { user: string?, certs: string? }
local function check_options(given, address, login)
  servers.checked('the argument', address)
  if given.db then cli.number('--db', given.db, 2 ^ 31 - 1) end
  if given.to_db then cli.number('--to-db', given.to_db, 2 ^ 31 - 1) end
  if given.to_db and not given.db then cli.usage '--to-db needs --db' end
  if login.user and not login.certs then cli.usage 'a password is only sent over TLS: name a directory with ca.crt with --certs' end
  if login.user and not given.to then cli.usage "--user needs --to HOST:PORT, a node's redis.address" end
  if given.yes and not (given.mirror or given.follow) then cli.usage '--yes needs --mirror or --follow: nothing else deletes keys' end
  if given.merge and (given.mirror or given.follow or given.verify) then
    cli.usage '--merge keeps the keys that only Flotilla has, so it does not go with --mirror, --follow or --verify'
  end
  if given.finish_file and not given.follow then cli.usage '--finish-file needs --follow' end
  local pattern = given.match or ''
  if pattern:find '%[[^%]]*[\128-\255]%-[^%]]' or pattern:find '%[[^%]]*%-[\128-\255]' then
    cli.usage '--match: the ends of a range must be ASCII, because servers order other bytes differently. Use * or ? instead'
  end
  if given.follow then require('import.redis_follow').check_options(given) end
end

--- Copies all chosen keys once. With --mirror it deletes the surplus.
---@param run kv.RedisRun
local function copy_once(run)
  local list = {}
  if run.given.mirror then
    for _, database in ipairs(run.databases) do list[#list + 1] = surplus.find(run, database) end
    surplus.confirm(run, list)
  elseif not run.given.merge then
    surplus.require_empty(run)
  end
  for _, database in ipairs(run.databases) do
    run:select(database)
    for keys in run:pages(run.source) do copy.keys(run, keys) end
  end
  for _, found in ipairs(list) do surplus.delete(run, found.database, found.keys) end
  if run.given.mirror then surplus.warn_of_unchosen(run) end
  libraries.copy(run)
  if run:has_changed(run.state, run:look()) then -- also during the search, and while the user was asked
    run:doubt('changed', '%s has changed during the import%s, so the copy may have lost or doubled data: stop the programs that ' ..
      'write, and import again with --mirror, or use --follow', run.source.address, run:is_whole() and '' or ', in these keys or in others')
  end
end

--- Says what an import that has ended early leaves behind.
---@param run kv.RedisRun
---@param code integer
local function fail_early(run, code)
  local again = 'the same command' .. ((run.given.mirror or run.given.merge) and '' or ' with --mirror')
  local advice = ('Further keys may be incomplete, or lack their expiry: %s replaces them'):format(again)
  if run.is_from_flotilla then advice = ('Run %s, or delete the keys that end with %s'):format(again, copy.STAGED) end
  if run.writes == 0 then advice = 'No key was replaced' end
  if run.given.follow then advice = 'The move is not finished: do not use the copy. The same command goes on from it' end
  if code == cli.NO and run.keys == 0 then advice = 'Nothing was changed' end
  cli.fail(code, '%s after %s. %s', code == cli.INTERRUPTED and 'interrupted' or 'stopped', client.keys_text(run.keys), advice)
end

--- Runs an import, and returns its result.
---@param run kv.RedisRun
---@param connect kv.RedisConnectors
---@return table
local function write(run, connect)
  local given, is_quiet = run.given, nil
  local code = cli.attempt(function()
    if given.follow then is_quiet = require('import.redis_follow').run(run, connect) else copy_once(run) end
    if is_quiet ~= false then libraries.copy_events(run) end
    local blocked = run:is_whole() and run:look().blocked or 0
    if blocked > 0 then
      run:warn_once('blocked', '%s has blocked clients (%d), such as workers that wait for a job: CLIENT LIST shows them',
        run.source.address, blocked)
    end
  end)
  cli.progress()
  if code ~= cli.OK then fail_early(run, code) end
  return {
    keys = run.keys, skipped = run:skipped(), databases = #run.databases, libraries = run.libraries,
    deleted = (given.mirror or given.follow) and run.deleted or nil, quiet = is_quiet,
  }
end

---@param given table
---@param address string
---@return integer? exit_code
function import.run(given, address)
  local login = cli.primitive 'login'
  check_options(given, address, login)
  local connect_target = servers.target(given.to, login)
  local target = connect_target()
  local connect = { source = servers.source(address, given), target = connect_target }
  local source, info = connect.source()
  local run = runs.new(source, info, target, given)
  if run.state.is_cluster and not given.one_master and not (run.state.slots or ''):find '^ 0%-16383%s*$' then
    cli.fail(cli.NO, '%s is a node of a Redis Cluster, and has only a part of its keys: import each master, with --one-master and '
      .. '--mirror or --follow. Nothing was changed', address)
  end
  if run.state.problem and not given.follow then -- which waits for its end
    run:doubt('problem', '%s %s, so it may lack recent writes', address, run.state.problem)
  end

  local copies = given.mirror or given.follow or not given.verify
  local result = copies and write(run, connect) or {}
  local is_good = (result.skipped or 0) == 0 and result.quiet ~= false and not (copies and (run.is_in_doubt or run.has_unchosen))
  if run.lacks_library or run.lacks_expiry then
    cli.warn('the copy is incomplete: it lacks %s', run.lacks_library and 'a library of functions' or 'the expiry of fields')
    is_good = false
  end
  if given.verify and result.quiet ~= false then
    local counts = cli.finally(function() cli.progress() end, verify.run, run)
    for name, count in pairs(counts) do result[name] = count end
    is_good = is_good and counts.missing + counts.different + counts.surplus == 0 and not counts.is_outdated
  end
  cli.show(cli.record('keys skipped databases libraries deleted quiet compared missing different surplus', result))
  return is_good and not run.lacks_pending and cli.OK or cli.NO
end

return import
