-- Writes values for SECONDS without a break, and reads each of them back. The writes are exactly-once, so the client
-- library retries them until its deadline. Prints one line: the number of writes, the longest time that a request took,
-- and the failures.
--
--   FLOTILLA_LIBRARY=build/release/lib/libflotilla.so luajit tests/lib/steady-client.lua ENDPOINTS SECONDS STOP_FILE
--
-- Ends early once the file STOP_FILE exists. Exit code: 0, or 1 if a request failed or returned a wrong value.
-- With PAUSE_MS in the environment, it waits so long before each write.
package.path = arg[0]:gsub('tests/lib/steady%-client%.lua$', '') .. 'client/lua/?.lua;' .. package.path
local ffi = require 'ffi'
local flotilla = require 'flotilla'
ffi.cdef 'struct steady_time { long seconds, nanoseconds; }; int clock_gettime(int clock, struct steady_time *ret);'
ffi.cdef 'int usleep(unsigned microseconds);'

local pause_ms = tonumber(os.getenv 'PAUSE_MS' or '')
local time = ffi.new 'struct steady_time'
local function now_ms()
  ffi.C.clock_gettime(1, time) -- 1: CLOCK_MONOTONIC
  return tonumber(time.seconds) * 1000 + tonumber(time.nanoseconds) / 1e6
end

local endpoints, seconds, stop_file = arg[1], tonumber(arg[2]), arg[3]
local certs = os.getenv 'FLOTILLA_CERTS' -- a directory, as for `flotilla --certs`
local db = assert(flotilla.open {
  endpoint = endpoints,
  cert_file = certs and certs .. '/user.crt', key_file = certs and certs .. '/user.key', ca_file = certs and certs .. '/ca.crt',
})
db:set_exactly_once(true)
local writes, failed, longest, first_failure = 0, 0, 0, ''

local function fail(what, key, why)
  failed = failed + 1
  if first_failure == '' then first_failure = ('; first failure: %s %s: %s'):format(what, key, why) end
end

local function stopped()
  local file = io.open(stop_file)
  if file then file:close() end
  return file ~= nil
end

local end_ms = now_ms() + seconds * 1000
-- looks for the stop file once in 50 writes
while now_ms() < end_ms and (writes % 50 ~= 0 or not stopped()) do
  if pause_ms then ffi.C.usleep(pause_ms * 1000) end
  writes = writes + 1
  local key, value = ('steady/%03d'):format(writes % 100), tostring(writes)
  local began = now_ms()
  local ok, err = db:put(key, value)
  if not ok then fail('put', key, err.code .. ': ' .. err.message) end
  longest = math.max(longest, now_ms() - began)
  began = now_ms()
  local got, why = db:get(key)
  if ok and got ~= value then fail('get', key, why and why.message or ('%s instead of %s'):format(tostring(got), value)) end
  longest = math.max(longest, now_ms() - began)
end
print(('steady client: %d writes, longest pause %d ms, %d failed%s'):format(writes, longest, failed, first_failure))
os.exit(failed == 0 and 0 or 1)
