-- What `flotilla redis import` copies besides keys: the libraries of functions, and notify-keyspace-events.
--
-- Redis has one set of libraries, and Flotilla one for each database.

local client = require 'import.redis_client'

local quoted = client.quoted

local libraries = {}

local EVENTS = 'notify-keyspace-events'

---@alias kv.RedisLibraries table<string, string> the code, by name

---@param server kv.RedisClient
---@return kv.RedisLibraries
---@return string? refusal
local function list(server)
  local reply, found = server:ask { 'FUNCTION', 'LIST', 'WITHCODE' }, {}
  for _, library in ipairs(reply) do
    local fields = client.fields_of(library)
    found[fields.library_name] = fields.library_code
  end
  return found, client.error_of(reply)
end

---@param run kv.RedisRun
---@return kv.RedisLibraries? nil: the source does not show them
---@return string? refusal if INFO counts some all the same
local function read(run)
  local found, refusal = list(run.source)
  if not refusal then return found end
  local has_some = run:look().has_libraries
  if has_some or run.has_expiry_time then -- else it is older than functions
    run:warn_once('libraries', 'if %s has libraries of functions, they are left out: load them with FUNCTION LOAD. It says: %s',
      run.source.address, refusal)
  end
  return nil, has_some and refusal or nil
end

---@param run kv.RedisRun
---@return string[] numbers of the target's databases that need the libraries
local function homes(run)
  local numbers = { '0' }
  for i, database in ipairs(run.databases) do numbers[i] = database.to end
  return numbers
end

--- Loads the libraries of the source into the target, and returns them.
---@param run kv.RedisRun
---@param earlier kv.RedisLibraries? an earlier result. Those of them that the source has deleted are deleted
---@return kv.RedisLibraries?
function libraries.copy(run, earlier)
  local refused, wanted, hidden = {}, read(run)
  run.lacks_library = hidden ~= nil and not run.given.match
  if not wanted or not next(wanted) and not next(earlier or {}) then return wanted or earlier end
  if run.given.match then
    return run:warn_once('libraries', '--match copies only keys, and no libraries of functions: load them with FUNCTION LOAD')
  end
  for _, number in ipairs(homes(run)) do
    run.target:call { 'SELECT', number }
    local held = earlier and list(run.target) or {} -- a load waits for all regions, so none is repeated
    for name in pairs(earlier or {}) do
      if held[name] and not wanted[name] then run.target:call { 'FUNCTION', 'DELETE', name } end
    end
    for name, code in pairs(wanted) do
      local refusal = held[name] ~= code and client.error_of(run.target:ask { 'FUNCTION', 'LOAD', 'REPLACE', code })
      if refusal then
        refused[name] = true
        run:warn_once('library ' .. name, 'the library of functions %s is not copied to database %s: %s', quoted(name), number, refusal)
      end
    end
  end
  run.libraries, run.lacks_library = 0, next(refused) ~= nil
  for name in pairs(wanted) do run.libraries = run.libraries + (refused[name] and 0 or 1) end
  return wanted
end

--- Reports each library that is not the same on both sides.
---@param run kv.RedisRun
---@param report fun(verdict: 'missing'|'different'|'surplus', what: string, why: string?)
function libraries.compare(run, report)
  if run.given.match then return end
  local wanted, hidden = read(run)
  run.source:check('FUNCTION LIST', { error = hidden })
  if not wanted then return end
  for _, number in ipairs(homes(run)) do
    run.target:call { 'SELECT', number }
    local held, refusal = list(run.target)
    local function describe(name) return ('the library of functions %s in database %s'):format(quoted(name), number) end
    if refusal and next(wanted) then run.target:check('FUNCTION LIST', { error = refusal }) end
    for name, code in pairs(wanted) do
      if held[name] ~= code then report(held[name] and 'different' or 'missing', describe(name)) end
    end
    for name in pairs(held) do
      if not wanted[name] then report('surplus', describe(name), 'FUNCTION DELETE removes it') end
    end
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
---@param run kv.RedisRun
function libraries.copy_events(run)
  local classes, refusal = read_events(run.source)
  if refusal then
    run:warn_once(EVENTS, 'if programs need keyspace notifications, turn them on with CONFIG SET %s: %s does not show that option. ' ..
      'It says: %s', EVENTS, run.source.address, refusal)
  elseif classes ~= '' and run.given.match then
    run:warn_once(EVENTS, '--match copies only keys: for notifications, run CONFIG SET %s %s', EVENTS, quoted(classes))
  elseif classes ~= '' then
    refusal = client.error_of(run.target:ask { 'CONFIG', 'SET', EVENTS, read_events(run.target) .. classes })
    if refusal then run:doubt(EVENTS, '%s %s is not copied: %s', EVENTS, quoted(classes), refusal) end
  end
end

return libraries
