-- flotilla lock, and flotilla elect: wait for the key, run the command, release the key.

local child = require 'data.child'
local cli = require 'cli'
local client = require 'client'
local posix = require 'posix'

local TTL_MS, TTL_MIN_MS, DAY_MS, SLICE_MS, GRACES_PER_TTL = 15000, 500, 86400000, 250, 6

local lock = {}

---@class cli.Holder
---@field name string
---@field value string
---@field ttl_ms integer
---@field grace_ms integer  the lock counts as lost when only so much of its lease is left
---@field lease any  a flotilla.Lease, once the key is taken
---@field is_lost boolean?
local Holder = {}

--- Sets `lease`, unless Ctrl-C comes first.
---@param namespace string?
---@param wait_ms integer?  nil: no limit
function Holder:take(namespace, wait_ms)
  local ends = posix.now() + (wait_ms or math.huge)
  local db = client.open(namespace, wait_ms or client.WAIT_FOREVER)
  local slice_ms, was_held = 0, nil
  while not cli.is_interrupted() do
    local lease, err = db:elect(self.name, self.value, { ttl_ms = self.ttl_ms, wait_ms = slice_ms })
    self.lease = lease
    if lease or cli.is_interrupted() then return end
    local left_ms, is_held = ends - posix.now(), err.code == 'CONFLICT'
    if not is_held and (not client.is_outage(err) or left_ms <= 0) then client.fail(err) end
    if left_ms <= 0 then cli.fail(cli.NO, 'could not take "%s": %s', self.name, err.message) end
    if is_held ~= was_held then cli.warn('waiting for "%s": %s', self.name, err.message) end
    slice_ms, was_held = math.min(left_ms, SLICE_MS), is_held
  end
end

--- Returns true, once, when the holder has to stop.
---@return boolean
function Holder:notices_loss()
  if self.is_lost or self.lease:left() > self.grace_ms then return false end
  cli.warn('lost "%s": it was revoked, or could not be renewed within --ttl', self.name)
  self.is_lost = true
  return true
end

---@param command string[]  empty: holds the key until Ctrl-C
---@return integer? exit_code
function Holder:work(command)
  local token = client.decimal(self.lease.token)
  if command[1] then return child.run(command, { 'FLOTILLA_LOCK=' .. self.name, 'FLOTILLA_LOCK_TOKEN=' .. token }, self) end
  cli.write(token .. '\n')
  while not cli.is_interrupted() and not self:notices_loss() do posix.sleep(child.POLL_MS) end
end

function Holder:release()
  if self.is_lost then return self.lease:close() end
  local _, err = self.lease:revoke()
  self.is_lost = err and err.code == 'CONFLICT'
  if self.is_lost then
    cli.warn('lost "%s" before its release: %s', self.name, err.message)
  elseif err then
    cli.warn('could not release "%s", so it expires by itself: %s', self.name, err.message)
  end
end

---@param given table
---@param words string[]  NAME VALUE [COMMAND...]
---@return integer exit_code
function lock.elect(given, words)
  local ttl_ms = given.ttl and cli.duration('ttl', TTL_MIN_MS, DAY_MS) or TTL_MS
  local wait_ms = given.wait and cli.duration('wait', 0, DAY_MS)
  local holder = setmetatable({ ttl_ms = ttl_ms, grace_ms = math.floor(ttl_ms / GRACES_PER_TTL) }, { __index = Holder })
  holder.name = table.remove(words, 1)
  holder.value = table.remove(words, 1)
  cli.catch_interrupts(--[[ and_sigterm ]] true)
  -- In an outage a call lasts for the whole --timeout, and signals do not end it. If the watchdog ends the process, and the
  -- call has created the key meanwhile, that expires, as it would after the timeout.
  cli.primitive 'start_watchdog'
  local code = cli.finally(function() cli.primitive 'join_thread' end, cli.attempt, holder.take, holder, given.namespace, wait_ms)
  if cli.is_interrupted() then code = cli.INTERRUPTED end
  if code == cli.OK and not holder:notices_loss() then code = cli.attempt(holder.work, holder, words) end
  if holder.lease then holder:release() end
  return holder.is_lost and cli.FAILED or code
end

---@param given table
---@param words string[]  NAME [COMMAND...]
---@return integer exit_code
function lock.lock(given, words)
  table.insert(words, 2, ('process %d on %s'):format(posix.C.getpid(), posix.host_name()))
  return lock.elect(given, words)
end

return lock
