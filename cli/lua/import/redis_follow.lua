-- `flotilla redis import --follow`: keeps the target equal to a source that serves, until the user finishes.
--
--   start tracking --> compare everything --> copy the backlog, again and again --> finish
--                         ^                      |
--                         +----------------------+ a lost connection, a flush, SWAPDB, too long a backlog
--
-- A key leaves the backlog before it is read, so a later write brings it back. Tracking names no database, so a key is
-- compared in each. It does not report consumer groups and functions, so the last step compares those of all streams.

local backlog = require 'import.redis_backlog'
local cache = require 'import.redis_cache'
local cli = require 'cli'
local client = require 'import.redis_client'
local compare = require 'import.redis_compare'
local copy = require 'import.redis_copy'
local libraries = require 'import.redis_libraries'
local names = require 'import.redis_names'
local posix = require 'posix'
local source = require 'import.redis_source'
local surplus = require 'import.redis_surplus'
local tracking = require 'import.redis_tracking'

local follow = {}

local FAILED, UNREACHABLE = 3, 4
local TAKE_KEYS = 2000
local POLL_MS, STATUS_MS = 100, 5000
local QUIET_MS = 1000
local RETRY_MS, LOUD_RETRIES, FINISH_RETRIES = 1000, 30, 10

---@class kv.RedisConnectors
---@field source fun(is_for_tracking: boolean?): kv.RedisClient
---@field target fun(): kv.RedisClient

---@class kv.RedisFollower
---@field run kv.RedisRun
---@field connect kv.RedisConnectors
---@field tracking kv.RedisTracking
---@field backlog kv.RedisBacklog
---@field cache kv.RedisCache
---@field target_client? kv.RedisWords the filters with which CLIENT KILL finds the connection to the target
---@field reason? string why everything must be compared; empty at the start
---@field is_confirmed table<string, boolean> by database: its surplus may be deleted
---@field libraries? kv.RedisLibraries that were copied
---@field scanned? integer keys, while everything is compared
---@field large_ms? number of the last pass over large keys
---@field pass? kv.RedisPass the last one
---@field is_caught_up? boolean
---@field is_finishing? boolean
---@field polled number when
---@field shown number when the status was

local function note(format, ...)
  cli.progress()
  cli.note(format:format(...) .. '\n')
end

--- Reads the source's messages, and shows the backlog, if that is due.
---@param f kv.RedisFollower
local function pulse(f)
  local now = posix.now()
  if now - f.polled < POLL_MS then return end
  f.tracking:poll()
  f.polled = now
  if now - f.shown < STATUS_MS then return end
  f.shown = now
  note('%sbacklog: %s, %.1f s behind%s', f.scanned and client.keys_text(f.scanned) .. ' done; ' or '', client.keys_text(f.backlog:size()),
    math.max(f.backlog:age(now), 0) / 1000, f.large_ms and ('; large keys last took %.1f s'):format(f.large_ms / 1000) or '')
end

---@param f kv.RedisFollower
local function start_tracking(f)
  f.tracking = tracking.start(f.connect.source(true), f.run.given.match or '*', function(key)
    if key then f.backlog:add(key, posix.now()) else f.reason = f.reason or 'the source has flushed a database' end
  end)
end

--- Closes the earlier connection in the target, and notes the present one. A node goes on running the commands of a client that
--- has left, so a late write could undo the next comparison.
---@param f kv.RedisFollower
local function fence_target(f)
  local target = f.run.target
  if f.target_client then target:ask { 'CLIENT', 'KILL', unpack(f.target_client) } end
  local id, address = tostring(target:ask { 'CLIENT', 'INFO' }):match '^id=(%d+) addr=(%S+)'
  f.target_client = id and { 'ID', id, 'ADDR', address }
end

--- Brings the backlog and `reason` up to date. Waits while the source cannot be trusted.
---@param f kv.RedisFollower
---@return kv.RedisState
local function look(f)
  local run = f.run
  local now = run:look()
  f.tracking:catch_up() -- afterwards, so that the backlog has every write that `now` counts
  if now.problem then
    run.source.refusal = 'TRYAGAIN'
    cli.fail(FAILED, '%s %s', run.source.address, now.problem)
  end
  local loss = source.loss(run.state, now)
  if loss then
    cli.fail(FAILED, '%s %s. Flotilla keeps what it had. To go on from that source all the same, run the command again',
      run.source.address, loss)
  end
  f.reason = f.reason or source.untracked(run.state, now) or f.backlog:has_overflowed() and 'the backlog is too long to remember' or nil
  if now.fields_may_expire and not run.fields_may_expire then
    run.fields_may_expire, f.reason = true, f.reason or 'fields of hashes have begun to expire'
  end
  run.state = now
  return now
end

--- Makes keys of the selected database equal. The large ones and the skipped ones then rest.
---@param f kv.RedisFollower
---@param keys string[]
---@param how kv.RedisComparison
local function synchronize(f, keys, how)
  local run, skipped, gone = f.run, f.run.database.skipped, f.run.database.gone
  local function name_of(key) return run.database.from .. ' ' .. key end
  local function cached(key) return f.cache:get(name_of(key)), f.cache:room_for(name_of(key), posix.now()) end
  how.may_fix, how.cached = true, how.is_known and cached or nil
  local function apply(compare_keys, some)
    local copied, deleted, refused = {}, {}, {}
    local large = compare_keys(run, some, how, function(key, verdict)
      f.cache:put(name_of(key), verdict.elements, verdict.elements and posix.now() or 0)
      if verdict.is == 'missing' or verdict.is == 'different' then return table.insert(copied, key) end
      if verdict.is == 'surplus' and gone then gone:add(key) elseif verdict.is == 'surplus' then table.insert(deleted, key) end
      if verdict.is == 'patched' then run.keys = run.keys + 1 end
      skipped:remove(key)
    end)
    local began = posix.now()
    copy.keys(run, copied)
    for _, key in ipairs(copied) do refused[#refused + 1] = skipped.values[key] and key end
    f.backlog:rest(refused, began, posix.now())
    surplus.delete_keys(run, deleted)
    return large
  end
  local large, began = apply(compare.small, keys), posix.now()
  apply(compare.large, large)
  if how.is_known and large[1] then
    f.backlog:rest(large, began, posix.now())
    f.large_ms = posix.now() - began
  end
end

--- Compares all keys of some databases. Their surplus is deleted when the source's scan is complete.
---@param f kv.RedisFollower
---@param databases kv.RedisDatabase[]
local function synchronize_all(f, databases)
  local run, list, unconfirmed = f.run, {}, {}
  f.scanned, f.is_caught_up, f.pass = 0, false, nil
  for _, database in ipairs(databases) do database.skipped, database.streams, database.gone = names.new(), names.new(), names.new() end
  for i, database in ipairs(databases) do
    list[i] = surplus.find(run, database)
    if not f.is_confirmed[database.from] then table.insert(unconfirmed, list[i]) end
  end
  surplus.confirm(run, unconfirmed)
  for _, database in ipairs(databases) do f.is_confirmed[database.from] = true end
  for _, found in ipairs(list) do
    local database, gone = found.database, found.database.gone
    run:select(database)
    for keys in run:pages(run.source) do
      if found.is_empty then copy.keys(run, keys) else synchronize(f, keys, {}) end
      f.scanned = f.scanned + #keys
    end
    database.gone = nil
    surplus.delete(run, database, found.keys)
    surplus.delete(run, database, gone)
  end
  f.libraries, f.scanned = libraries.copy(run, f.libraries), nil
  look(f)
end

--- Does what the backlog does not cover: new databases, and a comparison of everything.
---@param f kv.RedisFollower
local function synchronize_untracked(f)
  local run, added = f.run, {}
  for i, number in ipairs(run:new_databases()) do added[i] = run:choose(number) end
  if f.reason then
    if f.reason ~= '' then note('comparing everything again: %s', f.reason) end
    f.reason, f.backlog, f.cache = nil, backlog.new(), cache.new()
    synchronize_all(f, run.databases)
    surplus.warn_of_unchosen(run)
  elseif added[1] then
    synchronize_all(f, added)
  end
end

--- Returns true once the user has asked to finish.
---@param f kv.RedisFollower
---@return boolean?
local function is_finishing(f)
  local file = f.run.given.finish_file
  if file then
    f.is_finishing = f.is_finishing or posix.has_file(file)
  elseif not f.is_finishing and posix.has_input() then
    local line = cli.primitive 'read_line' or cli.fail(cli.INTERRUPTED, 'the input has ended')
    f.is_finishing = line:match '^%s*(.-)%s*$' == 'finish'
    if not f.is_finishing then note 'type "finish" when the writers are stopped; Ctrl-C gives up' end
  end
  return f.is_finishing
end

--- Copies the keys that are in the backlog now.
---@param f kv.RedisFollower
---@param is_last boolean no key rests
local function copy_backlog(f, is_last)
  local left = f.backlog:size()
  while left > 0 and not f.reason do
    local keys = f.backlog:take(math.min(left, TAKE_KEYS), is_last and math.huge or posix.now())
    table.sort(keys)
    for _, database in ipairs(keys[1] and f.run.databases or {}) do
      f.run:select(database)
      synchronize(f, keys, { is_known = not database.gone })
    end
    left = left - TAKE_KEYS
  end
end

--- Copies a long backlog in the middle of a scan. If it overflowed, the next scan would take as long, and end the same way.
---@param f kv.RedisFollower
local function shorten_backlog(f)
  local run, selected = f.run, f.run.database
  if not f.backlog:is_long() then return end
  for _, database in ipairs(run.databases) do
    if not (run.given.yes or f.is_confirmed[database.from]) then return end -- a refusal must leave the target as it was
  end
  copy_backlog(f, false)
  run:select(selected)
end

--- Returns true if a stream, or a key of the backlog, differs now.
---@param f kv.RedisFollower
---@return boolean
local function finds_difference(f)
  local run, changed, is_found = f.run, f.backlog.queued:list(), false
  local function report(_, verdict) is_found = is_found or verdict.is ~= 'same' end
  for _, database in ipairs(run.databases) do
    run:select(database)
    compare.large(run, compare.small(run, changed, { is_known = true }, report), { is_known = true }, report)
    compare.small(run, database.streams:list(), { is_known = true, is_unchanged = true }, report)
  end
  return is_found
end

--- The last step.
---@param f kv.RedisFollower
---@return string? unrest nil: nothing has changed the chosen keys, from its beginning until a moment after its end
local function finish(f)
  local run, before = f.run, look(f)
  note('finishing: %s left to copy', client.keys_text(f.backlog:size()))
  run.warnings, run.lacks_pending = {}, nil -- the user decides now, so all that still holds is said again
  if before.is_replica then cli.warn('%s is a replica: writes that its master has not sent yet are not copied', run.source.address) end
  for _, database in ipairs(run.databases) do
    if database.streams and database.streams.dropped > 0 then f.reason = f.reason or 'the streams are too many to remember' end
  end
  synchronize_untracked(f)
  for _, database in ipairs(run.databases) do
    for _, key in ipairs(database.skipped:list()) do
      database.skipped:remove(key)
      f.backlog:add(key, posix.now())
    end
  end
  copy_backlog(f, true)
  for _, database in ipairs(run.databases) do
    run:select(database)
    synchronize(f, database.streams:list(), { is_known = true, is_unchanged = true })
  end
  cli.sleep(QUIET_MS)
  f.libraries = libraries.copy(run, f.libraries)
  surplus.warn_of_unchosen(run)
  local now = look(f)
  if f.reason then return f.reason end
  if not run:has_changed(before, now) then return nil end
  if run:is_whole() or run:new_databases()[1] or finds_difference(f) then
    local key = f.backlog:next_key()
    return (now.evictions ~= before.evictions and 'it evicts keys' or 'a program still writes to it') ..
      (key and (' (%s has changed)'):format(client.quoted(key)) or '')
  end
  cli.warn('%s still takes writes, but none has changed the chosen keys in the last second', run.source.address)
end

--- Follows until the user finishes, or until an error.
---@param f kv.RedisFollower
---@return boolean is_quiet
local function keep_up(f)
  local file = f.run.given.finish_file
  while true do
    if is_finishing(f) then
      local unrest = finish(f)
      if not unrest then return true end
      cli.warn('%s was not quiet, so the copy may lack writes: %s. %s', f.run.source.address, unrest,
        file and 'End that, and run the command again' or 'The import goes on following')
      if file then return false end
      f.is_finishing, f.is_caught_up = false, false
    end
    look(f)
    synchronize_untracked(f)
    local began, keys = posix.now(), f.backlog:size()
    copy_backlog(f, false)
    local pass = { keys = keys, ms = posix.now() - began }
    if not f.is_caught_up and not f.reason and backlog.is_caught_up(f.pass, pass) then
      f.is_caught_up = true
      note('caught up: stop the writers, then %s. The last step takes about %d s, plus the consumer groups',
        file and 'create ' .. file or 'type "finish"', math.ceil((math.max(pass.ms, f.large_ms or 0) + QUIET_MS) / 1000))
    end
    f.pass = pass
    cli.sleep(math.max(math.floor(POLL_MS - pass.ms), 0))
    pulse(f)
  end
end

--- Returns true after an error that a new connection, or time, may end.
---@param f kv.RedisFollower
---@param code integer
---@return boolean
local function may_recover(f, code)
  return code == UNREACHABLE or code == FAILED and (source.is_passing(f.run.source.refusal) or source.is_passing(f.run.target.refusal))
end

--- Connects again, until that works and the source is ready. It gives up soon if the user waits for the end.
---@param f kv.RedisFollower
local function reconnect(f)
  local run, tries_to_finish = f.run, 0
  local function connect()
    run.source, run.target = f.connect.source(), f.connect.target()
    fence_target(f)
    start_tracking(f)
    local problem = run:look().problem
    if problem then cli.fail(FAILED, '%s %s', run.source.address, problem) end
    return cli.OK
  end
  note 'waiting for both servers; nothing is copied meanwhile'
  f.reason, f.scanned = 'the import was cut off', nil
  for try = 1, math.huge do
    cli.sleep(RETRY_MS)
    if (try % LOUD_RETRIES == 0 and cli.attempt(connect) or cli.quietly(connect)) == cli.OK then return end
    tries_to_finish = tries_to_finish + (is_finishing(f) and 1 or 0)
    if tries_to_finish > FINISH_RETRIES then break end
  end
  connect()
end

--- Fails if nothing could tell the import to finish.
---@param given table
function follow.check_options(given)
  if given.finish_file and posix.has_file(given.finish_file) then
    cli.usage('--finish-file %s exists already: remove it, and create it when the writers are stopped', given.finish_file)
  elseif not given.finish_file and not cli.is_interactive() then
    cli.usage 'without a terminal, --follow needs --finish-file FILE: create that file when the writers are stopped'
  end
end

---@param run kv.RedisRun
---@param connect kv.RedisConnectors
---@return boolean is_quiet
function follow.run(run, connect)
  if run.is_from_flotilla then cli.fail(FAILED, '%s is Flotilla, and --follow needs the client tracking of Redis', run.source.address) end
  if not next(run.state.calls) then cli.fail(FAILED, '--follow needs INFO commandstats of %s to notice SWAPDB', run.source.address) end
  local f = {
    run = run, connect = connect, backlog = backlog.new(), cache = cache.new(), reason = '', is_confirmed = {},
    polled = 0, shown = posix.now(),
  }
  function run.pulse(_, is_between_pages)
    pulse(f)
    if is_between_pages then shorten_backlog(f) end
  end
  fence_target(f)
  start_tracking(f)
  while true do
    local is_quiet
    local code = cli.attempt(function() is_quiet = keep_up(f) end)
    if code == cli.OK then return is_quiet end
    if not may_recover(f, code) then error { code = code } end
    reconnect(f)
  end
end

return follow
