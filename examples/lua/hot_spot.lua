-- Makes a hot spot: reads random keys of one prefix at a steady rate. `flotilla policy decisions` shows what the cluster
-- does about it.
--
--   luajit hot_spot.lua PREFIX [READS_PER_SECOND [SECONDS]]      $FLOTILLA_ENDPOINT names the node
local ffi = require 'ffi'
local flotilla = require 'flotilla'

ffi.cdef [[
struct timespec { long seconds, nanoseconds; };
int clock_gettime(int clock, struct timespec *ret);
int usleep(unsigned microseconds);
]]
local MONOTONIC, WINDOW = 1, 200

---@return number seconds
local function now()
  local time = ffi.new 'struct timespec' --[[@as any]]
  ffi.C.clock_gettime(MONOTONIC, time)
  return tonumber(time.seconds) + tonumber(time.nanoseconds) / 1e9
end

local prefix = assert(arg[1], 'usage: luajit hot_spot.lua PREFIX [READS_PER_SECOND [SECONDS]]')
local rate, seconds = tonumber(arg[2]) or 2000, tonumber(arg[3]) or 300
local db = assert(flotilla.open { endpoint = os.getenv 'FLOTILLA_ENDPOINT' })

local hot = assert(db:scan { prefix = prefix, keys_only = true })
assert(#hot > 0, 'no key begins with ' .. prefix)

local q, began, sent, failed = assert(db:queue()), now(), 0, 0
while now() - began < seconds do
  for _ = 1, math.min((now() - began) * rate - sent, WINDOW) do
    assert(q:get(hot[math.random(#hot)].key))
    sent = sent + 1
  end
  for read in q:each() do failed = failed + (read.err and 1 or 0) end
  ffi.C.usleep(20000)
end
print(('%d reads, %d failed'):format(sent, failed))
q:close()
db:close()
