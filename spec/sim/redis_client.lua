-- A connection to the Redis commands of an app without a cluster: what the front end does, in a few lines.
local sim = require 'flotilla.sim'

local client = {}
client.__index = client

-- Errors are { err = message }, and null is false.
local function decode(text, at)
  local kind, line, after = text:match('^(.)(.-)\r\n()', at)
  local number = tonumber(line)
  if kind == '+' then return line, after end
  if kind == '-' then return { err = line }, after end
  if kind == ':' then return number, after end
  if number == -1 then return false, after end
  if kind == '$' then return text:sub(after, after + number - 1), after + number + 2 end
  local list = {}
  for i = 1, number do list[i], after = decode(text, after) end
  return list, after
end

local function texts(command)
  for i = 1, #command do command[i] = type(command[i]) == 'number' and ('%.17g'):format(command[i]) or command[i] end
  return command
end

-- Makes one call. Returns the reply, or nil and the command that goes on.
function client:step(command)
  local replies, done, more = self.app:call('.redis', self.session, texts(command))
  self.calls, self.more = self.calls + 1, more
  if done == 1 then return (decode(replies, 1)) end
  return nil, more and more.again or command
end

function client:finish(command)
  local reply
  while reply == nil do reply, command = self:step(command) end
  return reply
end

function client:__call(...) return self:finish { ... } end

function client:exec_list(watched, block)
  return (decode(self.app:call('.redis', { multi = true, watched = watched }, block), 1))
end

function client:exec(watched, ...) return self:exec_list(watched, { ... }) end

-- Stores rows as they are, such as those that an earlier release has written.
function client:put_rows(rows)
  for row, value in pairs(rows) do self.app:put(row, value) end
end

-- Lets the timers work, and counts the rows that are left.
function client:rows(seconds)
  self.app:run(seconds or 1)
  local count = 0
  for _ in pairs(self.app:keys()) do count = count + 1 end
  return count
end

return function(options)
  options = options or {}
  options.mode = 'redis'
  return setmetatable({ app = sim.app({}, options), calls = 0 }, client)
end
