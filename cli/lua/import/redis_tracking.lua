-- Learns which keys of a Redis change, from its client tracking in broadcast mode.
--
-- The connection redirects the messages to itself. So they cannot end unnoticed, as they do when a second connection closes.

local cli = require 'cli'
local client = require 'import.redis_client'
local glob = require 'redis.glob'

local FAILED = 3
local CHANNEL = '__redis__:invalidate'

-- Redis sends the names after the replies of the same turn of its event loop, and those of a write that served a blocked
-- client one turn later.
local TURNS = 3

---@class kv.RedisTracking
---@field server kv.RedisClient
---@field matches fun(key: string): boolean
---@field changed fun(key: string?) nil: a database was flushed
local tracking = {}
tracking.__index = tracking

---@param server kv.RedisClient a connection that is used for nothing else
---@param pattern string
---@param changed fun(key: string?)
---@return kv.RedisTracking
function tracking.start(server, pattern, changed)
  local matches, prefix = glob.compile(pattern)
  local id = server:ask { 'CLIENT', 'ID' }
  server.refusal = client.error_of(id)
    or client.error_of(server:ask { 'CLIENT', 'TRACKING', 'ON', 'REDIRECT', id, 'BCAST', 'PREFIX', prefix })
    or client.error_of(server:ask { 'SUBSCRIBE', CHANNEL })
  if server.refusal then
    cli.fail(FAILED, '--follow needs the client tracking of Redis 6 or later, and the permissions +client|id +client|tracking ' ..
      '+subscribe &%s. %s says: %s', CHANNEL, server.address, server.refusal)
  end
  return setmetatable({ server = server, matches = matches, changed = changed }, tracking)
end

--- Reports the changes that Redis has sent. It closes a connection that is not read for long.
function tracking:poll()
  self.server:send { 'PING' }
  while true do
    local message = self.server:receive()
    if type(message) ~= 'table' or message[1] ~= 'message' then return end
    if not message[3] then self.changed(nil) end
    for _, key in ipairs(type(message[3]) == 'table' and message[3] or {}) do
      if self.matches(key) then self.changed(key) end
    end
  end
end

--- Reports all changes that were made before the call.
function tracking:catch_up()
  for _ = 1, TURNS do self:poll() end
end

return tracking
