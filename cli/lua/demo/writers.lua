-- The load of `flotilla demo`, and the check of its writes. Each caller has one operation at a time: the first ones increase
-- counters with compare-and-swap, the others write new keys.
--
-- An acknowledged write must be found later. A write without a response may be found or not.

local cli = require 'cli'
local client = require 'client'
local counter = require 'demo.counter'
local posix = require 'posix'

local KEYS_MAX = 4 * 1024 * 1024

---@class demo.Load
---@field db any
---@field queue any  the tags are the numbers of counters and keys
---@field counters demo.Counter[]
---@field keys integer  how many were written; none is written twice
---@field failed table<integer, boolean>  the keys whose write was not acknowledged
---@field checked integer  how many keys verify() has passed
---@field is_running boolean?  callers begin new writes
---@field acknowledged integer
---@field undetermined integer
---@field refused integer
---@field last_ack number?
---@field pause_ms number  the longest time without an acknowledgement since the last line of run()
---@field verified integer  keys that the last verify() has read
---@field missing integer
---@field wrong integer
local load = { CALLERS = 64, COUNTERS = 8, VALUE_BYTES = 128 }

---@param number integer
local function key_of(number) return ('demo/%08d'):format(number - 1) end
---@param number integer
local function counter_key_of(number) return 'demo/counter/' .. (number - 1) end

local PADDING = ('.'):rep(load.VALUE_BYTES - #key_of(1)) -- a value begins with its key

---@param endpoints string
---@return demo.Load
function load.open(endpoints)
  local db, counters = client.check(client.flotilla.open { endpoint = endpoints }), {}
  for i = 1, load.COUNTERS do counters[i] = { version = 0, in_doubt = false } end
  return setmetatable({
    db = db, queue = client.check(db:queue()), counters = counters, keys = 0, failed = {}, checked = 0,
    acknowledged = 0, undetermined = 0, refused = 0, pause_ms = 0, verified = 0, missing = 0, wrong = 0,
  }, { __index = load })
end

function load:close()
  self.queue:close()
  self.db:close()
end

--- The value of a counter is its version.
---@param number integer
function load:increase(number)
  local version = self.counters[number].version
  self.queue:cas_put(counter_key_of(number), version, tostring(version + 1), number)
end

function load:write_key()
  local key = key_of(self.keys + 1)
  if self.keys < KEYS_MAX and self.queue:put(key, key .. PADDING, self.keys + 1) then self.keys = self.keys + 1 end
end

--- Counts the result of a write, and begins its caller's next one.
---@param done table
function load:written(done)
  if not done.err then
    local now = posix.now()
    self.acknowledged, self.pause_ms, self.last_ack = self.acknowledged + 1, math.max(self.pause_ms, now - (self.last_ack or now)), now
  elseif done.err.code == 'UNDETERMINED' then
    self.undetermined = self.undetermined + 1
  elseif done.err.code ~= 'CONFLICT' then
    self.refused = self.refused + 1
  end
  if done.kind == 'put' then
    if done.err then self.failed[done.tag] = true end
    if self.is_running then self:write_key() end
  else
    if not counter.check_write(self.counters[done.tag], done) then self.wrong = self.wrong + 1 end
    if self.is_running then self:increase(done.tag) end
  end
end

--- Begins to read the next key whose write was acknowledged.
function load:read_key()
  while self.failed[self.checked + 1] do self.checked = self.checked + 1 end
  if self.checked == self.keys then return end
  self.checked = self.checked + 1
  if not self.queue:get(key_of(self.checked), self.checked) then self.missing = self.missing + 1 end
end

---@param done table
function load:was_read(done)
  self.verified = self.verified + 1
  if not done.value then
    self.missing = self.missing + 1
  elseif done.value ~= key_of(done.tag) .. PADDING then
    self.wrong = self.wrong + 1
  end
  self:read_key()
end

--- Waits while the load runs. A plain sleep would stall it, which would look like a pause of the cluster.
---@param ms number
function load:sleep(ms)
  local ends = posix.now() + ms
  while ms > 0 do
    local done = self.queue:next(math.ceil(ms))
    if done then
      (done.kind == 'get' and self.was_read or self.written)(self, done)
    elseif self.queue:pending() == 0 then
      posix.sleep(ms)
    end
    ms = ends - posix.now()
  end
end

--- Like a short sleep(), but after Ctrl-C it ends the command.
function load:step()
  if not cli.is_interrupted() then self:sleep(20) end
  if cli.is_interrupted() then error { code = cli.INTERRUPTED } end
end

function load:start()
  self.is_running = true
  for i = 1, load.COUNTERS do self:increase(i) end
  for _ = load.COUNTERS + 1, load.CALLERS do self:write_key() end
end

--- Lets the load run, and prints a line every second.
---@param seconds number
function load:run(seconds)
  for _ = 1, seconds do
    if cli.is_interrupted() then break end
    local ends, before = posix.now() + 1000, self.acknowledged
    while posix.now() < ends and not cli.is_interrupted() do self:sleep(20) end
    local pause_ms = math.max(self.pause_ms, self.last_ack and posix.now() - self.last_ack or 0)
    cli.print(('  %8d writes acknowledged, longest pause %d ms\n'):format(self.acknowledged - before, math.floor(pause_ms)))
    self.pause_ms = 0
  end
  if cli.is_interrupted() then error { code = cli.INTERRUPTED } end
end

--- Begins no more writes, and waits for all results.
function load:finish()
  self.is_running = false
  while self.queue:pending() > 0 do self:step() end
end

--- Reads all counters, and the keys that were written since the last call.
function load:verify()
  self.verified = 0
  for _ = 1, load.CALLERS do self:read_key() end
  self:finish()
  for i, c in ipairs(self.counters) do
    local value, version = self.db:cas_get(counter_key_of(i))
    local is_right = type(version) == 'cdata' and counter.check_read(c, version) and (not value or tonumber(value) == c.version)
    if not is_right then self.wrong = self.wrong + 1 end
  end
end

return load
