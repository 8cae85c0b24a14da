-- flotilla: redis/functions.lua
-- FUNCTION, and how FCALL finds a function. The libraries of a database are rows that belong to no key:
--
--   \0\1functions        VERSION                       new with each change, and never used twice
--   \0\1function:bump    counters                      the library of a function, whose name is in lower case
--   \0\1library:counters { bytes, functions }          MessagePack
--   \0\1code:counters    #!lua name=counters ...
--
-- If each FCALL read them, it would be a transaction over regions. So a Lua state keeps the libraries of a version, and
-- the front end has a lease on the version (runtime/node/redis/functions.c): `session.functions`. An FCALL that lacks one
-- of these, and is far from the rows, gets it by a call that only reads:
--
--   FCALL --> ('look') reads the version --> ('run', version) --> ('fetch') reads the code --> ('run', version, code)
--                                              '--> usually ends here
--
-- In MULTI it cannot go on in another call, and reads the rows itself.
local cmsgpack = require 'redis.cmsgpack'
local commands = require 'redis.commands'
local glob = require 'redis.glob'
local native = require 'redis.native'
local resp = require 'redis.resp'
local rights = require 'redis.rights'

local bulk, fail = resp.bulk, resp.fail

local functions = {}

---@class redis.Session
---@field functions? string only for FCALL: a version that no answered FUNCTION command has replaced

---@class redis.More
---@field functions? string the version that the call has read or written
---@field outlasts_leases? boolean the replies must wait until no node has an earlier version

local VERSION, FUNCTION, LIBRARY, CODE = '\0\1functions', '\0\1function:', '\0\1library:', '\0\1code:'
local LIBRARY_BYTES_MAX = 512 * 1024 -- with the names and descriptions of its functions
local LIBRARIES_BYTES_MAX = 2 * 1024 * 1024
local FUNCTIONS_MAX = 4000
local FETCH_MS = 50 -- a state lets one FCALL fetch a library in this time. The others would only fetch copies
local NOT_FOUND = 'ERR Function not found'

---@param call redis.Call
---@return string? version nil: there have never been functions
local function read_version(call)
  local version = call.tx:get(VERSION)
  if version then
    call.more = call.more or {}
    call.more.functions = version
  end
  return version
end

--- The front end of release 0.4 would wait for no lease, and tells a function nothing of its user's channels.
---@param call redis.Call
local function need_new_front_end(call)
  if not call.session.version then fail 'ERR functions are not supported on a node of release 0.4: upgrade it' end
end

-- ---- FCALL ----

-- `libraries` is by a version and the name of a function, `fetched_at` by that name. The limits are those of a database,
-- so all of one version fits.
local function nothing_kept() return { libraries = {}, fetched_at = {}, bytes = 0, functions = 0 } end
local kept = nothing_kept()

---@param version string
---@param source string
---@return redis.Library
local function keep(version, source)
  local opened = require('redis.library').open(source)
  if kept.bytes + opened.bytes > LIBRARIES_BYTES_MAX or kept.functions + #opened.functions > FUNCTIONS_MAX then kept = nothing_kept() end
  kept.bytes, kept.functions = kept.bytes + opened.bytes, kept.functions + #opened.functions
  for name in pairs(opened.numbers) do kept.libraries[version .. ' ' .. name] = opened end
  return opened
end

--- Returns the library of the function that an FCALL names; or nil, and how the command goes on.
---@param call redis.Call
---@param args string[]
---@return redis.Library?
---@return redis.More?
function functions.find(call, args)
  local tx, name, resumed = call.tx, args[2]:lower(), call.resumed or {}
  local step, version, source = resumed[1], resumed[2] or call.session.functions, resumed[3]
  local opened = version and kept.libraries[version .. ' ' .. name]
  call.resumed = nil -- it is not for the commands of the function
  if step == 'run' then
    if opened or source then return opened or keep(version, source) end
    if math.abs(tx.now - (kept.fetched_at[name] or 0)) < FETCH_MS then return nil end
    kept.fetched_at[name] = tx.now
    return commands.resume(args, 'fetch')
  end
  if opened and not step then return opened end
  local has_changed = call.more and call.more.outlasts_leases
  if has_changed and not call.is_atomic then return nil end -- so that its failure does not hold up the change
  if not (step or call.is_atomic or tx:is_near(VERSION)) then return commands.resume(args, 'look') end

  local library_name = #name < 1000 and tx:get(FUNCTION .. name) or fail(NOT_FOUND)
  need_new_front_end(call)
  version = assert(read_version(call))
  if step == 'look' then return commands.resume(args, 'run', version) end
  if step == 'fetch' then return commands.resume(args, 'run', version, tx:get(CODE .. library_name)) end
  if has_changed then -- which may yet be undone
    return require('redis.library').open(assert(tx:get(CODE .. library_name)))
  end
  return kept.libraries[version .. ' ' .. name] or keep(version, assert(tx:get(CODE .. library_name)))
end

-- ---- Changes ----

---@class redis.StoredLibrary
---@field name string
---@field bytes integer
---@field functions redis.Function[]

---@param tx flotilla.Tx
---@return redis.StoredLibrary[] in the order of their names
local function read_all(tx)
  local all = {}
  for i, row in ipairs(tx:scan { prefix = LIBRARY }) do
    all[i] = cmsgpack.unpack(row.value)
    all[i].name = row.key:sub(#LIBRARY + 1)
  end
  return all
end

--- Even a reply that nothing had to change tells the client what its next FCALL will find.
---@param call redis.Call
local function await_leases(call)
  if read_version(call) then call.more.outlasts_leases = true end
  call.session.functions = nil
end

---@param call redis.Call
local function note_change(call)
  call.tx:put(VERSION, call.tx:unique())
  await_leases(call)
end

---@param tx flotilla.Tx
---@param stored redis.StoredLibrary
local function remove(tx, stored)
  for _, it in ipairs(stored.functions) do tx:delete(FUNCTION .. it.name:lower()) end
  tx:delete(LIBRARY .. stored.name)
  tx:delete(CODE .. stored.name)
end

--- Returns the library that a new one replaces, if there is room.
---@param tx flotilla.Tx
---@param new redis.Library
---@return redis.StoredLibrary?
local function make_room(tx, new)
  local bytes, count, old = new.bytes, #new.functions, nil
  for _, each in ipairs(read_all(tx)) do
    if each.name == new.name then old = each else bytes, count = bytes + each.bytes, count + #each.functions end
  end
  if bytes > LIBRARIES_BYTES_MAX or count > FUNCTIONS_MAX then
    fail(('ERR the libraries of a database have at most %d bytes and %d functions: delete one'):format(LIBRARIES_BYTES_MAX, FUNCTIONS_MAX))
  end
  return old
end

---@param bytes integer
local function check_size(bytes)
  if bytes > LIBRARY_BYTES_MAX then
    fail(('ERR a library has at most %d bytes, with the names and descriptions of its functions: divide it'):format(LIBRARY_BYTES_MAX))
  end
end

---@type redis.Run
local function load(call, args)
  local tx, source, library = call.tx, args[#args], require 'redis.library'
  for i = 3, #args - 1 do
    if args[i]:lower() ~= 'replace' then fail('ERR Unknown option given: ' .. args[i]:sub(1, 128)) end
  end
  if not select(3, native.limits()) then fail 'ERR FUNCTION LOAD needs cluster version 5: run `flotilla cluster finalize`' end
  check_size(#source)
  local name = library.name(source)
  local old_source = tx:get(CODE .. name)
  if old_source and (#args == 3 or old_source == source) then
    await_leases(call)
    return #args > 3 and bulk(name) or fail(("ERR Library '%s' already exists"):format(name))
  end

  local new = library.open(source)
  check_size(new.bytes)
  local old = make_room(tx, new)
  for _, it in ipairs(new.functions) do
    if (tx:get(FUNCTION .. it.name:lower()) or name) ~= name then fail(('ERR Function %s already exists'):format(it.name)) end
    if native.has_procedure(it.name) then fail(("ERR Function %s already exists as a procedure of the namespace's app"):format(it.name)) end
  end
  if old then remove(tx, old) end
  for _, it in ipairs(new.functions) do tx:put(FUNCTION .. it.name:lower(), name) end
  tx:put(LIBRARY .. name, cmsgpack.pack { bytes = new.bytes, functions = new.functions })
  tx:put(CODE .. name, source)
  note_change(call)
  return bulk(name)
end

---@type redis.Run
local function delete(call, args)
  await_leases(call)
  for _, stored in ipairs(read_all(call.tx)) do
    if stored.name == args[3] then
      remove(call.tx, stored)
      note_change(call)
      return resp.OK
    end
  end
  return fail 'ERR Library not found'
end

---@type redis.Run
local function flush(call, args)
  local mode = (args[3] or 'sync'):lower()
  if #args > 3 then fail(("ERR unknown subcommand or wrong number of arguments for '%s'. Try FUNCTION HELP."):format(args[2])) end
  if mode ~= 'sync' and mode ~= 'async' then fail 'ERR FUNCTION FLUSH only supports SYNC|ASYNC option' end
  local all = read_all(call.tx)
  for _, stored in ipairs(all) do remove(call.tx, stored) end
  if all[1] then note_change(call) else await_leases(call) end
  return resp.OK
end

-- ---- Questions ----

---@param call redis.Call
---@param stored redis.StoredLibrary
---@param has_code? boolean
---@return redis.Reply
local function describe(call, stored, has_code)
  local protocol, described = call.resp, {}
  for i, it in ipairs(stored.functions) do
    local flags = {}
    for j, flag in ipairs(it.flags) do flags[j] = resp.status(flag) end
    described[i] = protocol.map {
      bulk 'name', bulk(it.name), bulk 'description', it.description and bulk(it.description) or protocol.null,
      bulk 'flags', protocol.set(flags),
    }
  end
  local fields = { bulk 'library_name', bulk(stored.name), bulk 'engine', bulk 'LUA', bulk 'functions', resp.array(described) }
  if has_code then fields[7], fields[8] = bulk 'library_code', bulk(assert(call.tx:get(CODE .. stored.name))) end
  return protocol.map(fields)
end

---@type redis.Run
local function list(call, args)
  local i, replies, has_code, pattern = 3, {}, false, nil
  while args[i] do
    if args[i]:lower() == 'withcode' and not has_code then
      i, has_code = i + 1, true
    elseif args[i]:lower() == 'libraryname' and not pattern then
      i, pattern = i + 2, args[i + 1] or fail 'ERR library name argument was not given'
    else
      fail('ERR Unknown argument ' .. args[i]:sub(1, 128))
    end
  end
  local matches = glob.compile((pattern or '*'):lower())
  for _, stored in ipairs(read_all(call.tx)) do
    if matches(stored.name:lower()) then replies[#replies + 1] = describe(call, stored, has_code) end
  end
  return resp.array(replies)
end

---@type redis.Run
local function stats(call)
  local all, count, map = read_all(call.tx), 0, call.resp.map
  for _, stored in ipairs(all) do count = count + #stored.functions end
  local counts = map { bulk 'libraries_count', resp.integer(#all), bulk 'functions_count', resp.integer(count) }
  return map { bulk 'running_script', call.resp.null, bulk 'engines', map { bulk 'LUA', counts } }
end

---@type redis.Run
local function help()
  local lines = { 'FUNCTION has these subcommands:', 'LOAD [REPLACE] code', 'DELETE library', 'FLUSH [SYNC|ASYNC]',
    'LIST [LIBRARYNAME pattern] [WITHCODE]', 'STATS', 'KILL' }
  local replies = {}
  for i, line in ipairs(lines) do replies[i] = resp.status(line) end
  return resp.array(replies)
end

---@type redis.Run
local function unsupported(_, args)
  return fail(('ERR FUNCTION %s is not supported: use FUNCTION LIST WITHCODE and FUNCTION LOAD'):format(args[2]:upper()))
end

---@type table<string, { [1]: integer, [2]: redis.Run, changes?: boolean }> with their arities
local SUBCOMMANDS = {
  load = { -3, load, changes = true }, delete = { 3, delete, changes = true }, flush = { -2, flush, changes = true },
  list = { -2, list }, stats = { 2, stats }, help = { 2, help }, dump = { 2, unsupported }, restore = { -3, unsupported },
  kill = { 2, function() return fail 'NOTBUSY No scripts in execution right now.' end }, -- a function ends by its budget
}

--- A function runs with the rights of its caller. So whoever may change it must have all keys anyway.
---@param granted redis.Rights
---@return boolean
local function may_change(granted) return rights.cover(granted.read, '') and rights.cover(granted.write, '') end

commands.group 'scripting'('function', { arity = -2, flags = 'noscript', keys = {} }, function(call, args)
  local word, granted = args[2]:lower(), call.session.rights
  local it = SUBCOMMANDS[word] or fail(("ERR unknown subcommand '%s'. Try FUNCTION HELP."):format(args[2]:sub(1, 128)))
  if #args ~= it[1] and (it[1] > 0 or #args < -it[1]) then fail(resp.wrong_arity('function|' .. word)) end
  local is_allowed = not granted or may_change(granted) or granted.call and not it.changes
  if not is_allowed and (word == 'load' or call.tx:scan { prefix = LIBRARY, limit = 1 }[1]) then -- else there is nothing to protect
    fail(('NOPERM FUNCTION %s needs the right %s'):format(word:upper(), it.changes and 'to write all keys of the database' or 'call'))
  end
  if it.changes and (word == 'load' or call.tx:get(VERSION)) then need_new_front_end(call) end
  return it[2](call, args)
end)

return functions
