-- The LuaJIT client (client/lua) for commands: its handles, with the program's options, messages and exit codes.
--
--   local db = client.open(given.namespace)
--   local sum = client.check(db:increment 'visits')     -- like assert()

local cli = require 'cli'
local ffi = require 'ffi'

-- The client is written for plain LuaJIT. Here its libraries are a part of the program, and the sandbox lacks a few globals.
local sandbox_tonumber, double = tonumber, ffi.new 'double[1]'
rawset(ffi, 'load', function() return ffi.C end)
rawset(_G, 'os', { getenv = function() end })
rawset(_G, 'jit', { off = function() end })
rawset(_G, 'tonumber', function(x, base)
  if type(x) ~= 'cdata' then return sandbox_tonumber(x, base) end
  double[0] = x
  return double[0]
end)

ffi.cdef 'typedef struct { uint64_t stamp, version; int64_t sum; size_t failed_check; } flotilla_committed_t;'

local flotilla = require 'flotilla'

local client = { KEY_BYTES_MAX = 4096, WAIT_FOREVER = 2 ^ 32 - 1, flotilla = flotilla }

--- Converts a u64 of a primitive to a uint64_t.
---@param x any
---@return any
function client.uint64(x)
  local n = 0ULL
  for digit in tostring(x):gmatch '%d' do n = n * 10 + tonumber(digit) end
  return n
end

--- Parses a word of the command line as a uint64_t.
---@param what string
---@param text string
---@param max any
---@return any
function client.number(what, text, max) return client.uint64(cli.number(what, text, max)) end

---@param n any  a whole number, also of 64 bits
---@return string
function client.decimal(n) return (tostring(n + 0LL):gsub('U?LL$', '')) end

--- Returns the time of a stamp, in milliseconds since 1970.
---@param stamp any
---@return number
function client.ms_of(stamp) return tonumber(stamp / 65536) or 0 end

--- Returns a handle for a C handle that its owner will close.
---@param address any  a u64
---@param namespace_id integer
---@return any db
function client.borrow(address, namespace_id)
  local box = ffi.new('flotilla_t *[1]', ffi.cast('flotilla_t *', client.uint64(address)))
  return flotilla._core.handle_of({ box = box, error = ffi.new 'flotilla_error_t', open = {}, leases = {} }, namespace_id)
end

--- Connects as the global options say.
---@param namespace string?
---@param wait_ms integer?  for the end of an outage
---@return any db
function client.open(namespace, wait_ms)
  local opened = cli.primitive('open_namespace', { name = namespace or 'default', wait_ms = wait_ms })
  return client.borrow(opened.handle, opened.id)
end

--- Ends the command with the message and the exit code for an error of the client.
---@param err any
function client.fail(err) cli.primitive('client_error', { number = err.number, message = err.message }) end

--- Returns the result of a call, or fails with its error.
---@param result any
---@param err any
---@return any
function client.check(result, err)
  if err then client.fail(err) end
  return result
end

--- Returns true if the call may succeed when the cluster is available again.
---@param err { code: string, class: string }
---@return boolean
function client.is_outage(err) return err.class ~= 'final' or err.code == 'DEADLINE_EXCEEDED' end

return client
