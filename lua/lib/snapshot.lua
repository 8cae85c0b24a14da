-- flotilla: lib/snapshot.lua
-- Snapshots and the history of a key in the console, with the methods of those in the LuaJIT binding.

local txn = require 'lib.txn'

local snapshot = {}

---Runs `body` with a snapshot, or returns that if there is no `body`.
---@param call ConsoleCall
---@param body? function|table
---@param given? { at: any, ago_ms: integer? }
---@return any ...
function snapshot.take(call, body, given)
  if type(body) ~= 'function' then
    if given ~= nil then error('snapshot takes a function first, then its options', 0) end
    body, given = nil, body
  end
  local options = txn.options(given, 'at ago_ms')
  local ago_ms = options.ago_ms or 0
  if type(ago_ms) ~= 'number' or not (ago_ms >= 0 and ago_ms < 2 ^ 32) then
    error(('ago_ms must be a number from 0 to 2^32, not %s'):format(tostring(ago_ms)), 0)
  end
  local stamp = call('txn.snapshot', { at = options.at, ago_ms = math.ceil(ago_ms) }).stamp
  local s = { stamp = stamp }

  -- The reads are those of a transaction, whose commit has nothing to check.
  ---@type ConsoleCall
  local function read(name, arguments)
    if name == 'txn.commit' then return {} end
    arguments.snapshot = stamp
    return call(name, arguments)
  end
  for _, name in ipairs { 'get', 'get_many', 'cas_get', 'scan' } do
    s[name] = function(self, what)
      if self ~= s then error(('write s:%s, with a colon'):format(name), 0) end
      return select(2, txn.run(read, function(tx) return tx[name](tx, what) end))
    end
  end
  if not body then return s end
  return body(s)
end

---Returns the changes of a key, the newest first.
---@param call ConsoleCall
---@param key string
---@param given? { limit: integer? }
---@return table[] changes  with kind, value, version and stamp
function snapshot.history(call, key, given)
  if type(key) ~= 'string' then error('the key must be a string, not ' .. type(key), 0) end
  local limit, changes, cursor = txn.options(given, 'limit').limit or 0, {}, nil
  repeat
    local page = call('txn.history', { key = key, cursor = cursor, limit = math.max(limit - #changes, 0) })
    for _, change in ipairs(page.changes) do changes[#changes + 1] = change end
    cursor = page.cursor
  until not cursor or (limit > 0 and #changes >= limit)
  return changes
end

return snapshot
