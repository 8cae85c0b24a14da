-- Under busted, adds the description of the cluster, with its seed, to the message of any assertion that fails.

local busted = package.loaded.busted
local newest = setmetatable({}, { __mode = 'v' }) -- [1]: the cluster that was created last

-- Busted's events cannot be changed. So this stops the event of a failure, and publishes it anew with more text.
local function describe_failure(element, parent, message, ...)
  local c = newest[1]
  if not c or c.closed or type(message) ~= 'string' or message:find '\n  seed %d+' then return nil, true end
  local ok, description = pcall(c.describe, c)
  if not ok then return nil, true end
  busted.publish({ 'failure', 'it' }, element, parent, message .. '\n' .. description, ...)
  return nil, false
end

if type(busted) == 'table' and busted.subscribe and busted.publish then
  busted.subscribe({ 'failure', 'it' }, describe_failure, { priority = 1 })
end

---@param c Sim.Cluster  later failures describe this cluster, until it is closed
return function(c) newest[1] = c end
