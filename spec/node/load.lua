-- Clients that read and write, and record the history of their operations (format: sim/check/README.md).
--
--   luajit load.lua ENDPOINTS HISTORY RUN NUMBER [STALE_MS]
--
-- Each RUN uses its own keys. NUMBER is the number of this process. The program ends when its standard input is
-- closed, or after a minute. STALE_MS tests the checker: reads may return values that are this old, but the history
-- records them as ordinary reads. The checker must then report that the history is not linearizable.
local flotilla = require 'flotilla'
local ffi = require 'ffi'
ffi.cdef [[
struct load_time { long s, ns; };
int clock_gettime(int, struct load_time *);
struct load_poll { int fd; short events, revents; };
int poll(struct load_poll *, unsigned long, int);
]]
local endpoints, path, run, number, stale_ms = arg[1], arg[2], arg[3], tonumber(arg[4]), tonumber(arg[5])
local CALLERS, KEYS, MAX_NS = 5, 10, 60e9
local EXACTLY_ONCE = number == 3 -- only process 3 uses exactly-once writes

local time = ffi.new 'struct load_time'
local function now()
  ffi.C.clock_gettime(1, time) -- monotonic: one clock for all processes of a machine
  return tonumber(time.s) * 1e9 + tonumber(time.ns)
end

local history = assert(io.open(path, 'w'))
local db, queue
local versions = {} -- last known version of each versioned key; 0: absent
local written = 0
math.randomseed(number)

-- ---- Operations -----------------------------------------------------------------------------------------------

local function random_key() return run .. '/' .. math.random(KEYS) end

-- Returns an operation on a key. It includes the value to write, and for a versioned write the expected version.
local function new_operation(client, kind, key)
  local op = { client = client, kind = kind, key = key }
  if kind == 'put' or kind == 'cas' then
    written = written + 1
    op.value = number .. '.' .. written -- unique, so that a read shows which write it saw
  end
  if kind == 'cas' or kind == 'cas_delete' then op.expected = versions[key] or 0 end
  return op
end

-- Each function adds a write to a batch.
local add = {
  put = function(batch, op) return batch:put(op.key, op.value) end,
  delete = function(batch, op) return batch:delete(op.key) end,
  cas = function(batch, op) return batch:cas_put(op.key, op.expected, op.value) end,
  cas_delete = function(batch, op) return batch:cas_delete(op.key, op.expected) end,
}
local batched = { 'put', 'put', 'delete', 'cas', 'cas', 'cas', 'cas_delete' }

-- Returns a batch of writes to different keys, and a list of these writes: the history has an entry for each.
local function new_batch(client)
  local batch, writes, used = assert(db:batch()), {}, {}
  for _ = 1, 5 do
    local op = new_operation(client, batched[math.random(#batched)], random_key())
    if not used[op.key] then
      used[op.key] = true
      writes[#writes + 1] = op
      assert(add[op.kind](batch, op))
    end
  end
  return batch, writes
end

-- Each function sends an operation. The last argument of queue:...() is a tag: the result has it in `done.tag`.
local submit = {
  get = function(op) return queue:get(op.key, op) end,
  put = function(op) return queue:put(op.key, op.value, op) end,
  delete = function(op) return queue:delete(op.key, op) end,
  cas_get = function(op) return queue:cas_get(op.key, op) end,
  cas = function(op) return queue:cas_put(op.key, op.expected, op.value, op) end,
  cas_delete = function(op) return queue:cas_delete(op.key, op.expected, op) end,
  batch = function(op)
    local batch
    batch, op.writes = new_batch(op.client)
    return queue:batch(batch, op)
  end,
}
local kinds = {}
-- the more often a kind is listed here, the more often it is chosen
local mix = 'get get get put put put delete cas_get cas_get cas cas cas cas cas_delete batch batch batch'
-- With STALE_MS, only process 1 writes. The others must not: a client that has written reads from the leader, and
-- would never get the stale values that this test needs.
if stale_ms and number > 1 then mix = 'get cas_get' end
for kind in mix:gmatch '%S+' do
  kinds[#kinds + 1] = kind
end

-- Sends a random operation for a caller.
local function send_operation(caller)
  -- the number of a client in the history: 100 * process + caller
  local op = new_operation(number * 100 + caller, kinds[math.random(#kinds)], random_key())
  op.call = now()
  assert(submit[op.kind](op))
end

-- ---- The history ----------------------------------------------------------------------------------------------

-- Returns the outcome of an operation, and the version and value in its response.
local function outcome_of(op, done)
  local err = done.err
  if not err then
    local missed = (op.kind == 'get' or op.kind == 'cas_get') and not done.value
    return missed and 'not_found' or 'ok', done.version, done.value
  end
  if err.code == 'CONFLICT' then return 'conflict', err.version, err.value end
  if err.code == 'NOT_FOUND' then return 'not_found' end
  return err.class == 'undetermined' and 'undetermined' or 'failed' -- failed: it had no effect and never will
end

-- Writes an operation and its result to the history. `version`, `saw`: the version and the value in the response.
local function record(op, outcome, version, saw)
  local at = now()
  local function field(name, value) return value and (',"%s":%s'):format(name, value) or '' end
  local function text(name, value) return value and (',"%s":"%s"'):format(name, value) or '' end
  version = version and tonumber(version)
  -- Remembers the version that the next write of the key expects: 0 if the key has no value now. It has a value if
  -- the response shows one, or if this operation has just written one.
  if version then versions[op.key] = (saw or outcome == 'ok' and op.kind == 'cas') and version or 0 end
  local absent = version and outcome == 'conflict' and op.kind == 'cas' and not saw
  -- If an exactly-once write was sent again, its response may have no value although the key has one. So such a
  -- conflict does not prove that the key is absent, and is recorded without a version.
  if EXACTLY_ONCE and absent then version, absent = nil, nil end
  history:write(('{"client":%d,"op":"%s","key":"%s","call":%.0f,"return":%.0f,"outcome":"%s"'):format(
    op.client, op.kind, op.key, op.call, at, outcome), text('value', op.value), field('expected', op.expected),
    field('version', version), text('saw', saw),
    field('absent', absent and 'true'), '}\n')
end

local outcomes = { OK = 'ok', CONFLICT = 'conflict', NOT_FOUND = 'not_found', UNDETERMINED = 'undetermined' }

-- Adds the writes of a batch, with their results, to the history.
local function record_batch(op, done)
  local none_done = done.err and done.err.class ~= 'undetermined'
  for i, write in ipairs(op.writes) do
    local result = done.results[i]
    local outcome = not none_done and outcomes[result.code] or 'failed'
    write.call = op.call
    -- only a successful versioned write has a version
    record(write, outcome, outcome == 'ok' and write.expected and result.version)
  end
end

-- ---- The load -------------------------------------------------------------------------------------------------

local input = ffi.new('struct load_poll', 0, 1, 0) -- for poll(): the standard input, POLLIN
local deadline = now() + MAX_NS
-- Returns true until the standard input is closed or the time is over.
local function goes_on() return ffi.C.poll(input, 1, 0) == 0 and now() < deadline end

-- Sends operations for a second, and records them. Each call opens a new handle, which begins with the next endpoint.
-- An old handle would send all reads to the leader that it has found, and the other nodes would get none.
local function send_for_one_second()
  db = flotilla.open { endpoint = endpoints, timeout_ms = 500, connect_ms = 300 }
  endpoints = endpoints:gsub('^([^,]*),(.*)$', '%2,%1') -- moves the first endpoint to the end
  if not db then return ffi.C.poll(nil, 0, 20) end -- no node responds: pause before the next attempt
  if stale_ms then db:set_staleness(stale_ms) end
  db:set_exactly_once(EXACTLY_ONCE)
  queue = assert(db:queue())
  local ends = now() + 1e9
  for caller = 1, CALLERS do send_operation(caller) end
  for done in queue:each() do -- until no operation is in progress
    if done.kind == 'batch' then record_batch(done.tag, done) else record(done.tag, outcome_of(done.tag, done)) end
    if now() < ends and goes_on() then send_operation(done.tag.client % 100) end -- the same caller again
  end
  db:close()
end

while goes_on() do send_for_one_second() end
history:close()
