-- Searches for a serial order in which the model gives each operation its reply. The order must keep that of each
-- connection, and an operation that was answered comes before all that are sent later.
--
-- The search goes depth first, and remembers the places that it has left. An operation without a reply may be left out,
-- together with those behind it. It is tried last. A read that fits and changes nothing is taken at once: no later place
-- for it can be better.
local model = require 'sim.redis.model'

local order = {}

local RUNS_MAX = 200000 -- of commands, and places; then the search gives up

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
---@param is_done table<sim.Operation, boolean>
---@return integer[]
local function candidates(connections, done, is_done)
  local deadline, found = math.huge, {}
  for i, operations in ipairs(connections) do
    local operation = operations[done[i] + 1]
    deadline = math.min(deadline, operation and operation.answered or math.huge)
  end
  for i, operations in ipairs(deadline < math.huge and connections or {}) do
    local operation, at = operations[done[i] + 1], #found + 1
    if operation and operation.sent <= deadline and (not operation.follows or is_done[operation.follows]) then
      while at > 1 and connections[found[at - 1]][done[found[at - 1]] + 1].answered > operation.answered do at = at - 1 end
      table.insert(found, at, i)
    end
  end
  return found
end

--- Returns times for the id of an XADD without a reply. The `likely` ones are those of ids that no other XADD explains.
--- `all` has one at and after each id that was seen; any other time gives the same replies as one of these.
---@param connections sim.Operation[][]
---@return number[] likely
---@return number[] all
local function times_of_ids(connections)
  local is_added, likely, all = {}, { [0] = true }, { [0] = true, true, true }
  local function collect(reply)
    if type(reply) == 'table' then model.map(reply, 1, collect) end
    if type(reply) == 'string' and reply:find '^%d+%-%d+$' then is_added[reply] = is_added[reply] or false end
  end
  for _, operations in ipairs(connections) do
    for _, operation in ipairs(operations) do
      for i, reply in ipairs(operation.form == 'plain' and { operation.reply } or operation.reply or {}) do
        collect(reply)
        if is_added[reply] == false and operation.commands[i][1] == 'XADD' then is_added[reply] = true end
      end
    end
  end
  for id, is_explained in pairs(is_added) do
    local ms, sequence = id:match '(%d+)%-(%d+)'
    all[ms + 0], all[ms + 1] = true, true
    if not is_explained or sequence ~= '0' and not is_added[ms .. '-' .. sequence - 1] then likely[ms + 0] = true end
  end
  return model.sorted_keys(likely), model.sorted_keys(all)
end

---@param connections sim.Operation[][]
---@param times fun(): number[]
---@return boolean? exists
---@return string? why
local function find(connections, times)
  local done, visited, runs, deepest, failure = model.map(connections, 1, function() return 0 end), {}, 0, -1, {}
  local late -- a wrong order may get further than the right one, in which this operation is late
  local is_done, states, known = {}, { [0] = model.empty() }, {}

  local function spend(count)
    runs = runs + count
    if runs > RUNS_MAX then error(model.UNKNOWN) end
  end

  -- Returns the id of the nth state that may follow. Many orders meet in one state, so each run is made only once.
  local function outcome(id, operation, n, depth)
    known[operation] = known[operation] or {}
    ---@type table
    local list = known[operation][id] or { more = model.outcomes(states[id], operation, times), has = {} }
    known[operation][id] = list
    while list.more and not list[n] do
      local after, args, expected, reply = list.more()
      local new_id = after and model.id(after)
      if after == nil then list.more = nil else spend(#operation.commands) end
      if after and new_id and not list.has[new_id] then list[n], list.has[new_id], states[new_id] = new_id, true, after end
      if args then list.failure = list.failure or { operation, args, expected, reply } end
      if expected == model.LATE then late = operation end
    end
    if not list[1] and depth > deepest then deepest, failure = depth, list.failure end
    return list[n]
  end

  local function search(id, depth)
    local place = id .. ' ' .. table.concat(done, ' ')
    if visited[place] then return false end
    visited[place] = true
    spend(1)
    local next_ones = candidates(connections, done, is_done)
    for _, i in ipairs(next_ones) do
      local operation = connections[i][done[i] + 1]
      if operation.only_reads and operation.answered < math.huge and outcome(id, operation, 1, -1) == id then
        next_ones = { i }
        break
      end
    end
    for _, i in ipairs(next_ones) do
      local operation = connections[i][done[i] + 1]
      local is_answered = operation.answered < math.huge
      done[i], is_done[operation] = done[i] + 1, true
      for n = 1, math.huge do
        local after = outcome(id, operation, n, depth)
        if not after then break end
        local matters = is_answered or after ~= id or done[i] < #connections[i]
        if matters and search(after, depth + (is_answered and 1 or 0)) then return true end
      end
      done[i], is_done[operation] = done[i] - 1, nil
    end
    return not next_ones[1]
  end

  local ok, exists = pcall(search, 0, 0)
  if not ok and exists ~= model.UNKNOWN then error(exists, 0) end
  if not ok or exists then return ok or nil end
  local operation, args, expected, reply = unpack(failure, 1, 4)
  local hint = late and (' In one order the command that was sent at %.6f s waits for too long.'):format(late.sent / 1000) or ''
  return false, ('no serial order fits.%s %s, sent at %.6f s, gets %s; after the longest order that would be %s'):format(hint,
    order.show(args), operation.sent / 1000, order.show(reply):sub(1, 70), order.show(expected))
end

---@param connections sim.Operation[][]
---@return boolean? exists nil: that is not known
---@return string? why it does not: what has failed after the longest order that fits
function order.exists(connections)
  local likely, all
  local exists, why = find(connections, function()
    if not likely then likely, all = times_of_ids(connections) end
    return likely
  end)
  if exists == false and all then return find(connections, function() return all end) end
  return exists, why
end

return order
