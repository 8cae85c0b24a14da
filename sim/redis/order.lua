-- Searches for a serial order in which the model gives each operation its reply. The order must keep that of each
-- connection, and an operation that was answered comes before all that are sent later.
--
-- The search goes depth first, and remembers the places that it has left. An operation without a reply may be left out,
-- together with those behind it. It is tried last.
local model = require 'sim.redis.model'

local order = {}

local RUNS_MAX = 50000 -- of commands; then the search gives up

--- Returns a command or a reply as short text.
---@param x any
---@return string
function order.show(x)
  if type(x) == 'function' then return 'another reply' end
  if type(x) == 'table' then return x.err or ('[%s]'):format(table.concat(model.map(x, 1, order.show), ' ')) end
  local text = tostring(x)
  if #text > 40 then text = ('%s..%d..%s'):format(text:sub(1, 8), #text, text:sub(-8)) end
  return (text:gsub('[%c\128-\255]', function(c) return '\\' .. c:byte() end))
end

--- Returns the connections whose next operation may come now, the first that was answered first. None: the order is whole.
---@param connections sim.Operation[][]
---@param done integer[]
---@return integer[]
local function candidates(connections, done)
  local deadline, found = math.huge, {}
  for i, operations in ipairs(connections) do
    local operation = operations[done[i] + 1]
    deadline = math.min(deadline, operation and operation.answered or math.huge)
  end
  for i, operations in ipairs(deadline < math.huge and connections or {}) do
    local operation, at = operations[done[i] + 1], #found + 1
    if operation and operation.sent <= deadline then
      while at > 1 and connections[found[at - 1]][done[found[at - 1]] + 1].answered > operation.answered do at = at - 1 end
      table.insert(found, at, i)
    end
  end
  return found
end

---@param connections sim.Operation[][]
---@return boolean? exists nil: that is not known
---@return string? why it does not: what has failed after the longest order that fits
function order.exists(connections)
  local done, visited, runs, deepest, failure = model.map(connections, 1, function() return 0 end), {}, 0, -1, {}
  local late -- a wrong order may get further than the right one, in which this operation is late

  local function search(state, depth)
    local place, next_ones = model.id(state) .. ' ' .. table.concat(done, ' '), candidates(connections, done)
    if visited[place] then return false end
    visited[place] = true
    for _, i in ipairs(next_ones) do
      local operation = connections[i][done[i] + 1]
      done[i] = done[i] + 1
      for after, args, expected, reply in model.outcomes(state, operation) do
        runs = runs + #operation.commands
        if runs > RUNS_MAX then error(model.UNKNOWN) end
        if after and search(after, depth + (operation.answered < math.huge and 1 or 0)) then return true end
        if not after and depth > deepest then deepest, failure = depth, { operation, args, expected, reply } end
        if expected == model.LATE then late = operation end
      end
      done[i] = done[i] - 1
    end
    return not next_ones[1]
  end

  local ok, exists = pcall(search, model.empty(), 0)
  if not ok and exists ~= model.UNKNOWN then error(exists, 0) end
  if not ok or exists then return ok or nil end
  local operation, args, expected, reply = unpack(failure, 1, 4)
  local hint = late and (' In one order the command that was sent at %.6f s waits for too long.'):format(late.sent / 1000) or ''
  return false, ('no serial order fits.%s %s, sent at %.6f s, gets %s; after the longest order that would be %s'):format(hint,
    order.show(args), operation.sent / 1000, order.show(reply):sub(1, 70), order.show(expected))
end

return order
