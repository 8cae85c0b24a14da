-- tarantoolload PORT OP CALLERS CONNECTIONS SECONDS VALUE_BYTES PID,...: closed-loop load on the Tarantool master, for
-- `bench/run.sh cluster`. OP: put, new (puts of new keys), get, scan (100 rows), ycsb-a, -b, -c, -e or fill (writes every key once, and
-- prints nothing). Prints the same as `loadgen --brief`: operations per second, p50 ms, p99 ms, p99.9 ms, CPU
-- microseconds of all servers per operation.
local port, op, pids = arg[1], arg[2], arg[7] or ''
local callers, connections, seconds, size = tonumber(arg[3]), tonumber(arg[4]), tonumber(arg[5]), tonumber(arg[6])
local netbox, fiber, clock = require 'net.box', require 'fiber', require 'clock'
local keys = tonumber(os.getenv('KEYS')) or 100000
local rows, warm = 100, 0.5 -- rows of a scan, seconds before the measurement

-- CPU seconds of all servers so far: fields 14 and 15 of /proc/PID/stat, in hundredths of a second.
local function cpu()
  local sum = 0
  for pid in pids:gmatch '%d+' do
    local f = assert(io.open('/proc/' .. pid .. '/stat'))
    local user, system = f:read('*a'):match '%) %S+%s%S+%s%S+%s%S+%s%S+%s%S+%s%S+%s%S+%s%S+%s%S+%s%S+%s(%d+)%s(%d+)'
    f:close()
    sum = sum + (user + system) / 100
  end
  return sum
end

local function key(i) return ('k%015d'):format(i) end

-- Like fresh_text() of loadgen: unsorted keys that never repeat.
local fresh = 0ULL
local function fresh_key()
  fresh = fresh + 1
  return ('f%015d'):format(tonumber(fresh * 2654435761ULL % 1000000000000000ULL))
end

-- Every value is a slice of the random bytes in `pool`, so that values do not compress.
local offsets = 65536 -- number of places at which a slice can start
local bytes = {}
for i = 1, offsets + size do bytes[i] = string.char(math.random(0, 255)) end
local pool = table.concat(bytes)
local function value()
  local from = math.random(offsets)
  return pool:sub(from, from + size - 1)
end

-- The mixes of loadgen: the share of writes, the write, and the read.
local mix = ({
  ['ycsb-a'] = { 0.5, 'put', 'get' }, ['ycsb-b'] = { 0.05, 'put', 'get' }, ['ycsb-c'] = { 0, 'put', 'get' },
  ['ycsb-e'] = { 0.05, 'new', 'scan' },
})[op]

-- Like random_key() of loadgen.
local weights = { [0] = 1 }
for i = 1, keys - 1 do weights[i] = weights[i - 1] + (i + 1) ^ -0.99 end
local function random_key(count)
  if not mix then return key(math.random(0, count - 1)) end
  local weight, low, high = math.random() * weights[count - 1], 0, count - 1
  while low < high do
    local middle = math.floor((low + high) / 2)
    if weights[middle] < weight then low = middle + 1 else high = middle end
  end
  return key(low * 2654435761 % count)
end

local filled = 0 -- number of keys that `fill` has written
local ops = {
  put = function(space) space:replace { random_key(keys), value() } end,
  new = function(space) space:replace { fresh_key(), value() } end,
  get = function(space) assert(space:get(random_key(keys)), 'the key has no value') end,
  scan = function(space)
    local length = mix and math.random(rows) or rows
    local found = space:select({ random_key(keys - rows + 1) }, { iterator = 'GE', limit = length })
    assert(#found == length, 'rows are missing')
  end,
  fill = function(space)
    filled = filled + 1
    space:replace { key(filled - 1), value() }
  end,
}
if mix then ops[op] = function(space) ops[mix[math.random() < mix[1] and 2 or 3]](space) end end

-- Histogram of latencies: bucket i counts those from 2^(i/64) to 2^((i+1)/64) microseconds.
local buckets, count, measuring, stopping = {}, 0, false, false
for i = 0, 64 * 40 do buckets[i] = 0 end
-- Returns a percentile in milliseconds.
local function percentile(percent)
  local seen = 0
  for i = 0, #buckets do
    seen = seen + buckets[i]
    if seen > count * percent / 100 then return 2 ^ ((i + 1) / 64) / 1000 end
  end
  return 0
end

-- A caller: starts its next operation when the last one has ended.
local function run_caller(space)
  local operation = ops[op]
  while not stopping and (op ~= 'fill' or filled < keys) do
    local began = clock.monotonic()
    operation(space)
    if measuring then
      local us = (clock.monotonic() - began) * 1e6
      local i = us > 1 and math.floor(math.log(us) / math.log(2) * 64) or 0
      buckets[i], count = buckets[i] + 1, count + 1
    end
  end
end

local connected, fibers = {}, {}
for i = 1, connections do connected[i] = netbox.connect('127.0.0.1:' .. port, { wait_connected = true }) end
for i = 1, callers do
  fibers[i] = fiber.new(run_caller, connected[(i - 1) % connections + 1].space.kv)
  fibers[i]:set_joinable(true)
end
local cpu_used, began, elapsed
if op ~= 'fill' then
  fiber.sleep(warm)
  cpu_used, began, measuring = cpu(), clock.monotonic(), true
  fiber.sleep(seconds)
  measuring, elapsed, cpu_used = false, clock.monotonic() - began, cpu() - cpu_used
  stopping = true
end
for i = 1, callers do
  local ok, why = fibers[i]:join()
  if not ok then
    io.stderr:write('tarantoolload: ', tostring(why), '\n')
    os.exit(1)
  end
end
if op ~= 'fill' then
  print(('%.0f %.3f %.3f %.3f %.1f'):format(count / elapsed, percentile(50), percentile(99), percentile(99.9),
    cpu_used / count * 1e6))
end
os.exit(0)
