-- flotilla: lib/verb_host.lua
--
-- The `host` that a verb gets. The node gives it call() and sleep(); verb() and wait() are built on those, so every request
-- still has the rights and the name of the first caller.

local error_codes = require 'lib.error_codes'

local DEPTH_MAX = 16 -- verbs that call verbs
local PAUSE_MIN_MS, PAUSE_MAX_MS = 50, 1000 -- between two tries of a condition

--- Returns `node` with the functions verb(), try(), sleep() and wait().
---@param node table  has call(), and perhaps sleep()
---@param run_verb fun(name: string, arguments: table?, host: kv.Host): any
---@return kv.Host
return function(node, run_verb)
  if node.verb then return node end
  local host, depth = setmetatable({ call = node.call, try = error_codes.try }, { __index = node }), 0

  ---@param ms number
  ---@param what string  for the error
  local function sleep(ms, what)
    local ok, why = (node.sleep or rawget(_G, 'host').sleep)(ms)
    if not ok then error(('cannot wait %s: %s'):format(what, why), 3) end
  end

  function host.verb(name, arguments)
    if depth == DEPTH_MAX then error(('verbs call each other more than %d deep, at last %s'):format(DEPTH_MAX, tostring(name)), 2) end
    depth = depth + 1
    local ok, result = pcall(run_verb, name, arguments, host)
    depth = depth - 1
    if ok then return result end
    -- a tail call leaves no line to name, and the command line would take the bare text for a lack of its own verb
    if type(result) == 'string' and result:find '^there is no verb' then result = 'host.verb: ' .. result end
    error(result, type(result) == 'string' and result:find '^[^:]+%.lua:%d+: ' and 0 or 2)
  end

  function host.sleep(ms)
    if type(ms) ~= 'number' or ms ~= ms or ms < 0 then error('host.sleep takes a number of milliseconds', 2) end
    sleep(ms, ('for %.0f ms'):format(ms))
  end

  function host.wait(what, condition)
    if type(what) ~= 'string' or type(condition) ~= 'function' then
      error("host.wait takes a text and a function, such as host.wait('store 3 is empty', function() ... end)", 2)
    end
    local pause_ms, result = PAUSE_MIN_MS, condition()
    while not result do
      sleep(pause_ms, 'until ' .. what)
      pause_ms, result = math.min(2 * pause_ms, PAUSE_MAX_MS), condition()
    end
    return result
  end

  return host
end
