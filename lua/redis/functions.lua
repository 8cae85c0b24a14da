-- flotilla: redis/functions.lua
-- FUNCTION, and how FCALL finds a function. The libraries of a database are a row that belongs to no key:
--
--   \0\1libraries    VERSION [ { name, code, bytes, functions }, ... ]   MessagePack; the version rises with each change
--   \0\1everywhere   VERSION                                             no region has an earlier one
--
-- If each FCALL read that row, it would be a transaction over regions, and fail in a cut. So the front end copies the row
-- into every region (runtime/node/redis/functions.c), and answers a change only when all have it. An FCALL then needs
-- only the copy of its own region. Where there is none yet, as after a restore, it reads the row.
local cmsgpack = require 'redis.cmsgpack'
local commands = require 'redis.commands'
local glob = require 'redis.glob'
local native = require 'redis.native'
local resp = require 'redis.resp'
local rights = require 'redis.rights'

local bulk, fail = resp.bulk, resp.fail

local functions = {}

---@class redis.More
---@field functions? number the version of the row that the call has read or written
---@field awaits_regions? boolean the replies must wait until all regions have that version

---@class redis.StoredLibrary
---@field name string
---@field code string
---@field bytes integer
---@field functions redis.Function[]

local LIBRARIES, EVERYWHERE = '\0\1libraries', '\0\1everywhere'
local LIBRARIES_BYTES_MAX = 512 * 1024 -- with the names and descriptions of their functions; it must fit into a log entry
local FUNCTIONS_MAX = 4000
local NOT_FOUND = 'ERR Function not found'

---@param row? string
---@return number 0: there have never been libraries
local function version_of(row) return row and tonumber(row:match '^%d+') or 0 end

---@param row? string
---@return redis.StoredLibrary[] in the order of their names
local function libraries_of(row) return row and cmsgpack.unpack(row:sub(row:find ' ' + 1)) or {} end

--- A version follows the time, so it is not used again if `flotilla recover` has lost it.
---@param tx flotilla.Tx
---@param all redis.StoredLibrary[]
---@param above number a version
---@return string row
local function write_row(tx, all, above)
  local row = ('%.0f %s'):format(math.max(above + 1, tx.now), cmsgpack.pack(all))
  tx:put(LIBRARIES, row)
  return row
end

---@param call redis.Call
---@return redis.StoredLibrary[]
local function read_all(call)
  local row = call.tx:get(LIBRARIES)
  if row then
    call.more = call.more or {}
    call.more.functions = version_of(row)
  end
  return libraries_of(row)
end

--- Tells the front end what to copy into the regions.
---@param tx flotilla.Tx
---@param known number the version that it has
---@param everywhere number one that it has seen in all regions
---@param newest number the newest one that it has seen in any
---@return number? version nil: there is no newer one
---@return string? row
function functions.export(tx, known, everywhere, newest)
  local row = tx:get(LIBRARIES)
  if newest > version_of(row) then row = write_row(tx, libraries_of(row), newest) end -- a recovery has lost that one
  if everywhere > version_of(tx:get(EVERYWHERE)) then tx:put(EVERYWHERE, ('%.0f'):format(everywhere)) end
  if version_of(row) > known then return version_of(row), row end
end

-- ---- FCALL ----

---@param all redis.StoredLibrary[]
---@return table<string, redis.StoredLibrary> by the names of their functions, in lower case
local function index(all)
  local by_function = {}
  for _, stored in ipairs(all) do
    for _, it in ipairs(stored.functions) do by_function[it.name:lower()] = stored end
  end
  return by_function
end

-- The newest copy that this Lua state has met. It also serves regions that do not have it yet.
local kept = { version = 0, by_function = {}, opened = {} }

--- Returns the library of a function.
---@param call redis.Call
---@param name string in lower case
---@return redis.Library
function functions.find(call, name)
  local has_copy, copy = false, ''
  if not (call.more and call.more.awaits_regions) then has_copy, copy = native.libraries(kept.version) end
  if copy ~= '' then kept = { version = version_of(copy), by_function = index(libraries_of(copy)), opened = {} } end
  local stored = (has_copy and kept.by_function or index(read_all(call)))[name] or fail(NOT_FOUND)
  local opened = kept.opened[stored] or require('redis.library').open(stored.code)
  if has_copy then kept.opened[stored] = opened end
  return opened
end

-- ---- Changes ----

--- Even a reply that nothing had to change tells the client what its next FCALL will find.
---@param call redis.Call
---@return redis.StoredLibrary[]
local function read_to_change(call)
  local all, more = read_all(call), call.more
  if more and more.functions then
    more.awaits_regions = more.functions > version_of(call.tx:get(EVERYWHERE)) or nil
  end
  return all
end

---@param call redis.Call
---@param all redis.StoredLibrary[]
local function save(call, all)
  local more = call.more or {}
  table.sort(all, function(a, b) return a.name < b.name end)
  more.functions, more.awaits_regions = version_of(write_row(call.tx, all, more.functions or 0)), true
  call.more = more
end

--- Takes a library out of the list, and returns it.
---@param all redis.StoredLibrary[]
---@param name string
---@return redis.StoredLibrary?
local function take(all, name)
  for i, stored in ipairs(all) do
    if stored.name == name then return table.remove(all, i) end
  end
end

---@param others redis.StoredLibrary[]
---@param bytes integer of a new library
---@param count integer of its functions
local function check_room(others, bytes, count)
  for _, each in ipairs(others) do bytes, count = bytes + each.bytes, count + #each.functions end
  if bytes > LIBRARIES_BYTES_MAX or count > FUNCTIONS_MAX then
    fail(('ERR the libraries of a database have at most %d bytes and %d functions: shorten or delete one'):format(
      LIBRARIES_BYTES_MAX, FUNCTIONS_MAX))
  end
end

---@type redis.Run
local function load(call, args)
  local source, library = args[#args], require 'redis.library'
  for i = 3, #args - 1 do
    if args[i]:lower() ~= 'replace' then fail('ERR Unknown option given: ' .. args[i]:sub(1, 128)) end
  end
  local name, all = library.name(source), read_to_change(call)
  local old = take(all, name)
  if old and #args == 3 then fail(("ERR Library '%s' already exists"):format(name)) end
  if old and old.code == source then return bulk(name) end

  check_room(all, #source, 0)
  local new, taken = library.open(source), index(all)
  check_room(all, new.bytes, #new.functions)
  for _, it in ipairs(new.functions) do
    if taken[it.name:lower()] then fail(('ERR Function %s already exists'):format(it.name)) end
    if native.has_procedure(it.name) then fail(("ERR Function %s already exists as a procedure of the namespace's app"):format(it.name)) end
  end
  all[#all + 1] = { name = name, code = source, bytes = new.bytes, functions = new.functions }
  save(call, all)
  return bulk(name)
end

---@type redis.Run
local function delete(call, args)
  local all = read_to_change(call)
  if not take(all, args[3]) then fail 'ERR Library not found' end
  save(call, all)
  return resp.OK
end

---@type redis.Run
local function flush(call, args)
  local mode = (args[3] or 'sync'):lower()
  if #args > 3 then fail(("ERR unknown subcommand or wrong number of arguments for '%s'. Try FUNCTION HELP."):format(args[2])) end
  if mode ~= 'sync' and mode ~= 'async' then fail 'ERR FUNCTION FLUSH only supports SYNC|ASYNC option' end
  if read_to_change(call)[1] then save(call, {}) end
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
  if has_code then fields[7], fields[8] = bulk 'library_code', bulk(stored.code) end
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
  for _, stored in ipairs(read_all(call)) do
    if matches(stored.name:lower()) then replies[#replies + 1] = describe(call, stored, has_code) end
  end
  return resp.array(replies)
end

---@type redis.Run
local function stats(call)
  local all, count, map = read_all(call), 0, call.resp.map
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
  if not is_allowed and (word == 'load' or read_all(call)[1]) then -- else there is nothing to protect
    fail(('NOPERM FUNCTION %s needs the right %s'):format(word:upper(), it.changes and 'to write all keys of the database' or 'call'))
  end
  if it.changes and not call.is_first then return nil end -- so that an error of the front end is for no other command
  return it[2](call, args)
end)

return functions
