-- Prints the CPU time of a cluster's nodes by stage, from the output of `perf script` (bench/profile.sh).
--
--   perf script -F comm,pid,ip,sym,dso -i FILE | luajit tools/stages.lua PROGRAM LEADER_PID SAMPLES_PER_SECOND OPERATIONS
--
-- How the stage of a sample is found depends on where its innermost function is:
--
--   in our program   by the folder of its source file. CRC-32C counts as "log" on the log thread, else as "network"
--   in a library     by the library. If a function of RocksDB is anywhere on the stack, the stage is "engine"
--   in the kernel    by the names of all functions on the stack
--
-- The unit is microseconds per operation.
local program, leader, rate, operations = arg[1], arg[2], tonumber(arg[3]), tonumber(arg[4])

local stages = {
  { 'network', 'frames and their checksums, connections, the loop' },
  { 'protobuf', 'fields in and out' },
  { 'requests', 'handlers: checks, routes, answers' },
  { 'raft', 'regions, consensus, clocks' },
  { 'log', 'records and their checksums' },
  { 'engine', 'RocksDB, and what is built for it' },
  { 'memory', 'malloc, buffers, copies' },
  { 'kernel: sockets', 'and waiting for them' },
  { 'kernel: disk', 'log writes and syncs, flushes' },
  { 'kernel: threads', 'wakes, switches, page faults, all else' },
}

-- Pairs { part of a path, stage }. A function has the stage of the first pair that matches the path of its source file.
local layers = {
  { 'runtime/base/pb', 'protobuf' }, { 'proto/', 'protobuf' }, { 'runtime/base/hlc', 'raft' },
  { 'runtime/base/', 'memory' }, { 'runtime/model/', 'memory' }, { 'runtime/sharing/', 'memory' },
  { 'runtime/net/', 'network' }, { 'runtime/uv/', 'network' }, { 'runtime/env/', 'network' },
  { 'runtime/node/', 'requests' }, { 'runtime/raft/', 'raft' }, { 'runtime/region/', 'raft' },
  { 'runtime/storage/wal', 'log' }, { 'runtime/storage/wal/wal_index', 'log' }, { 'runtime/storage/', 'engine' },
}

-- Returns true if the name of a frame matches one of the patterns.
local function has_frame(frames, ...)
  for _, pattern in ipairs { ... } do
    for _, frame in ipairs(frames) do
      if frame.name:find(pattern) then return true end
    end
  end
  return false
end

local function kernel_stage(frames)
  if has_frame(frames, '^tcp_', '^sock_', '^inet_', '^ip_', 'epoll', '^__skb', '^skb_') then return 'kernel: sockets' end
  if has_frame(frames, 'fsync', 'fdatasync', '^ext4', '^xfs', '^btrfs', '^jbd2', '^blk_', '^submit_bio', '^virtblk') then
    return 'kernel: disk'
  end
  return 'kernel: threads'
end

-- Returns the stage of a sample whose innermost function is in a library.
local function library_stage(frames)
  for _, frame in ipairs(frames) do
    if frame.dso:find 'librocksdb' then return 'engine' end
  end
  local dso = frames[1].dso
  if dso:find 'libprotobuf' then return 'protobuf' end
  if dso:find 'libuv' or dso:find 'vdso' or dso:find 'pthread' then return 'network' end
  if dso:find 'libz' or dso:find 'liblz4' or dso:find 'libstdc' or dso:find 'ld%-linux' then return 'engine' end
  return 'memory'
end

-- Reads the samples. Each is a block of lines: the first line has the thread and the process id, the others are the
-- frames of the stack, innermost first. `source_of`: the source file of each innermost address that is in our program.
local samples, source_of = {}, {}
for block in (io.read '*a' .. '\n'):gmatch '(.-)\n\n' do
  local thread, pid = block:match '^%s*(%S+)[^\n]-(%d+)%s*\n'
  local sample = { thread = thread, pid = pid }
  for address, name, dso in block:gmatch '\n%s+(%x+) ([^\n]*) %(([^\n]*)%)' do
    sample[#sample + 1] = { address = address, name = name, dso = dso }
  end
  if pid and #sample > 0 then
    samples[#samples + 1] = sample
    if sample[1].dso:sub(-#program) == program then source_of[sample[1].address] = '' end
  end
end

-- Fills `source_of` with one call of addr2line.
local list, order = os.tmpname(), {}
local file = assert(io.open(list, 'w'))
for address in pairs(source_of) do
  order[#order + 1] = address
  file:write(address, '\n')
end
file:close()
local pipe = assert(io.popen(('addr2line -e %q < %s'):format(program, list)))
for _, address in ipairs(order) do source_of[address] = pipe:read '*l' or '' end
pipe:close()
os.remove(list)

-- Returns the name of the stage to which a sample belongs.
local function stage_of(sample)
  local inner = sample[1]
  if inner.dso:find 'kernel' then return kernel_stage(sample) end
  local source = source_of[inner.address]
  if not source then return library_stage(sample) end
  if not source:find '/' then return 'engine' end -- RocksDB's static library has no source lines
  if source:find 'crc32c' then return sample.thread == 'log' and 'log' or 'network' end
  for _, layer in ipairs(layers) do
    if source:find(layer[1], 1, true) then return layer[2] end
  end
  return 'network'
end

local stage_samples, total = { {}, {} }, { 0, 0 } -- [1]: the leader, [2]: the other nodes
for _, sample in ipairs(samples) do
  local who, stage = sample.pid == leader and 1 or 2, stage_of(sample)
  stage_samples[who][stage] = (stage_samples[who][stage] or 0) + 1
  total[who] = total[who] + 1
end

-- Converts a number of samples to microseconds per operation.
local function us(count) return (count or 0) / rate / operations * 1e6 end
local line = '%-16s %9.2f %5.1f %%  %9.2f %5.1f %%   %s'
print(('%-16s %17s  %17s'):format('us an operation', 'leader', 'two followers'))
for _, stage in ipairs(stages) do
  local on_leader, on_others = stage_samples[1][stage[1]] or 0, stage_samples[2][stage[1]] or 0
  print(line:format(stage[1], us(on_leader), on_leader / math.max(total[1], 1) * 100,
    us(on_others), on_others / math.max(total[2], 1) * 100, stage[2]))
end
print(line:format('all', us(total[1]), 100, us(total[2]), 100, #samples .. ' samples'))
