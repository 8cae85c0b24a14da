-- Background load for the demo's prompt: reads and writes of a few thousand keys, until it is stopped.
--
--   uniform   every key is used equally often
--   zipf      the first 32 keys get almost half of the requests. So the cluster splits their region, and spreads the parts
--
-- It has its own thread, Lua state and handle, so that it continues while the prompt waits. The two states share a C struct.

local cli = require 'cli'
local client = require 'client'
local counter = require 'demo.counter'
local ffi = require 'ffi'
local posix = require 'posix'

local CALLERS, KEYS, TIMEOUT_MS = 32, 4096, 3000
local VALUE = ('.'):rep(1024)

-- The prompt sets `must_stop` and resets `pause_ms`. Only the thread writes the rest while it runs.
ffi.cdef(([[
struct traffic {
    bool must_stop;
    double reads, writes, failed, wrong, last_ack, pause_ms;
    struct { double version; bool in_doubt; } keys[%d];
};
]]):format(KEYS))

---@class demo.Traffic
---@field shared any  the struct
---@field kind string?  nil: it does not run
---@field db any
---@field reported { at: number, reads: number, writes: number, failed: number }  as of the last report
local traffic = {}

-- ---- The thread ----

--- Returns a function that draws the number of a key, from 0.
---@param kind string
---@return fun(): integer
local function distribution(kind)
  local sums = { [0] = 0 } -- of the weights of the first keys
  for i = 1, KEYS do sums[i] = sums[i - 1] + (kind == 'zipf' and 1 / i or 1) end
  return function()
    local x, low, high = math.random() * sums[KEYS], 1, KEYS
    while low < high do
      local middle = math.floor((low + high) / 2)
      if sums[middle] <= x then low = middle + 1 else high = middle end
    end
    return low - 1
  end
end

---@param shared any
---@param done table
local function count(shared, done)
  local key, is_write = shared.keys[done.tag], done.kind == 'cas_put'
  local outcome = done.err and done.err.code ~= 'CONFLICT' and 'failed' or is_write and 'writes' or 'reads'
  shared[outcome] = shared[outcome] + 1
  if outcome ~= 'failed' then
    local now = posix.now()
    if shared.last_ack > 0 and now - shared.last_ack > shared.pause_ms then shared.pause_ms = now - shared.last_ack end
    shared.last_ack = now
  end
  if is_write and not counter.check_write(key, done) or outcome == 'reads' and not counter.check_read(key, done.version) then
    shared.wrong = shared.wrong + 1
  end
end

--- Each caller sends one request at a time, and only for its own keys: those with key % CALLERS == caller.
---@param request { kind: string, shared: any, handle: any, namespace_id: integer }
function traffic.run_thread(request)
  local shared = ffi.cast('struct traffic *', client.uint64(request.shared)) ---@type any
  local queue, draw = client.check(client.borrow(request.handle, request.namespace_id):queue()), distribution(request.kind)
  local function send(caller)
    local number = math.floor(draw() / CALLERS) * CALLERS + caller
    local key = ('load/%04d'):format(number)
    if math.random(2) == 1 then queue:cas_put(key, shared.keys[number].version, VALUE, number) else queue:cas_get(key, number) end
  end
  for caller = 0, CALLERS - 1 do send(caller) end
  for done in queue:each() do
    count(shared, done)
    if not shared.must_stop then send(done.tag % CALLERS) end
  end
end

-- ---- For the prompt ----

---@return demo.Traffic
function traffic.new()
  local reported = { at = 0, reads = 0, writes = 0, failed = 0 }
  return setmetatable({ shared = ffi.new 'struct traffic', reported = reported }, { __index = traffic })
end

--- Waits for the results of all requests.
function traffic:stop()
  if not self.kind then return end
  self.shared.must_stop, self.kind = true, nil
  cli.primitive 'join_thread'
  self.db:close()
end

---@param endpoints string
---@param kind 'zipf'|'uniform'
function traffic:start(endpoints, kind)
  self:stop()
  self.db = client.check(client.flotilla.open { endpoint = endpoints, timeout_ms = TIMEOUT_MS })
  self.kind, self.shared.must_stop, self.shared.last_ack, self.reported.at = kind, false, 0, posix.now()
  local has_started = cli.primitive('start_lua_thread', {
    thread = 'demo.traffic', kind = kind, shared = ffi.cast('uintptr_t', ffi.cast('void *', self.shared)),
    handle = ffi.cast('uintptr_t', client.flotilla._core.c_handle(self.db)), namespace_id = self.db.ns,
  })
  if has_started then return end
  self:stop()
  cli.fail(cli.FAILED, 'could not start a thread for the load')
end

--- Prints a line about the traffic since the previous one.
function traffic:report()
  local shared, before = self.shared, self.reported
  local now = { at = posix.now(), reads = shared.reads, writes = shared.writes, failed = shared.failed }
  local pause_ms = math.max(shared.pause_ms, shared.last_ack > 0 and now.at - shared.last_ack or 0) -- also one that still lasts
  local seconds = (now.at - before.at) / 1000
  shared.pause_ms = 0
  if not self.kind then return cli.print 'no load: load zipf, load uniform\n' end
  cli.print(('%s: %.0f reads and %.0f writes a second, longest pause %d ms; %d had no answer, %d were wrong\n'):format(
    self.kind, (now.reads - before.reads) / seconds, (now.writes - before.writes) / seconds, math.floor(pause_ms),
    now.failed - before.failed, shared.wrong))
  self.reported = now
end

return traffic
