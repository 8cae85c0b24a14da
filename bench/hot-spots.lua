-- The client of bench/hot-spots.sh: makes a hot spot, and prints the reads per second that each store has served.
--
--   luajit bench/hot-spots.lua hot-regions|hot-range ENDPOINTS RATE SECONDS
package.path = arg[0]:gsub('bench/hot%-spots%.lua$', '') .. 'client/lua/?.lua;' .. package.path
local ffi = require 'ffi'
local flotilla = require 'flotilla'
ffi.cdef [[
struct spots_time { long seconds, nanoseconds; };
int clock_gettime(int clock, struct spots_time *ret);
int usleep(unsigned microseconds);
]]

local REGIONS, KEYS_EACH, VALUE_BYTES = 20, 20000, 500
local TICK, LINE = 0.02, 20 -- seconds between two bursts of reads, and between two lines of output

local case, endpoints, rate, seconds = arg[1], arg[2], assert(tonumber(arg[3])), assert(tonumber(arg[4]))
local db = assert(flotilla.open { endpoint = endpoints })
local queue, nodes = assert(db:queue()), {}
for endpoint in endpoints:gmatch '[^,]+' do nodes[#nodes + 1] = assert(flotilla.open { endpoint = endpoint }) end

---@return number seconds
local function now()
  local time = ffi.new 'struct spots_time' --[[@as table]]
  ffi.C.clock_gettime(1, time) -- 1: CLOCK_MONOTONIC
  return tonumber(time.seconds) + tonumber(time.nanoseconds) / 1e9
end

---@param time number
local function sleep_until(time) ffi.C.usleep(math.max(0, time - now()) * 1e6) end

---@param range integer
---@param number integer
local function key(range, number) return ('k%02d/%05d'):format(range, number) end

local function wait_for_queue()
  for done in queue:each() do assert(not done.err, done.err and done.err.message) end
end

---@param range integer
local function split_at(range)
  for _ = 1, 100 do -- the region may be busy with a move
    if db:admin('region.split', ('{"key":"%s"}'):format(key(range, 0))) then return end
    sleep_until(now() + 0.2)
  end
  error('could not split at ' .. key(range, 0))
end

---@return integer[] ranges  as many as there are stores, all with the same leader
local function ranges_of_one_store()
  local by_leader = {}
  for range = 1, REGIONS do
    local leader = assert(db:admin('region.find', ('{"key":"%s"}'):format(key(range, 0)))):match '"leader":%s*"?(%d+)'
    local list = by_leader[leader] or {}
    by_leader[leader], list[#list + 1] = list, range
    if #list == #nodes then return list end
  end
  error('no store leads so many regions')
end

---@return integer[] ranges  one, with enough data to be split
local function filled_range()
  for number = 0, KEYS_EACH - 1 do
    assert(queue:put(key(1, number), ('v'):rep(VALUE_BYTES)))
    if number % 100 == 99 then wait_for_queue() end
  end
  return { 1 }
end

---@return number[]  the reads that each node has counted since its start
local function count_reads()
  local counts = {}
  for i, node in ipairs(nodes) do counts[i] = tonumber(assert(node:admin 'metrics'):match 'flotilla_region_reads_total[^%d]+(%d+)') end
  return counts
end

local choose = assert(({ ['hot-regions'] = ranges_of_one_store, ['hot-range'] = filled_range })[case], 'there is no such case')
for range = 1, REGIONS do split_at(range) end
sleep_until(now() + 30) -- the policies spread the new regions
local ranges, began, before = choose(), now(), count_reads()
print(('%8s  %-32s %s'):format('seconds', 'reads per second of each store', 'busiest / mean'))
for line = 1, seconds / LINE do
  local line_began = now()
  for tick = 1, LINE / TICK do
    for _ = 1, rate * TICK do assert(queue:get(key(ranges[math.random(#ranges)], math.random(KEYS_EACH) - 1))) end
    wait_for_queue()
    sleep_until(began + (line - 1) * LINE + tick * TICK)
  end
  local after, texts, sum, busiest = count_reads(), {}, 0, 0
  for i = 1, #nodes do
    local reads = (after[i] - before[i]) / (now() - line_began)
    texts[i], sum, busiest = ('%7.0f'):format(reads), sum + reads, math.max(busiest, reads)
  end
  print(('%8.0f  %-32s %.2f'):format(now() - began, table.concat(texts, ' '), busiest / (sum / #nodes)))
  io.stdout:flush()
  before = after
end
