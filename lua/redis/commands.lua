-- flotilla: redis/commands.lua
-- Declares commands, and runs one.
--
--   local command = commands.group 'hash'
--   command('hlen', { arity = 2, flags = 'readonly fast' }, function(call, args) ... end)
--
-- The function gets the command as it was sent, so args[2] is usually the key. It ends in one of three ways:
--
--   return reply          see resp.lua
--   resp.fail(message)    an error reply. It undoes nothing, so check all arguments and types before the first write
--   return nil, more      not finished: the front end sends it again, as the first command of a call (redis.More)
local events = require 'redis.events'
local heads = require 'redis.heads'
local native = require 'redis.native'
local resp = require 'redis.resp'
local rights = require 'redis.rights'

local lower, pcall, type = string.lower, pcall, type

local commands = {}

---@alias redis.Run fun(call: redis.Call, args: string[]): redis.Reply?, redis.More?

--- Where the keys are. As in the reply of COMMAND, the name has place 0, and the last argument -1.
---@class redis.Keys
---@field [1]? integer the first key
---@field [2]? integer the last one
---@field [3]? integer the step
---@field count? integer the place of an argument that says how many more keys follow it
---@field find? fun(args: string[]): string[] returns more keys. The arguments may be malformed
---@field written? integer of a command that writes: the only key that it changes, as an index into all its keys

---@class redis.Declaration
---@field arity integer the number of arguments with the name; negative: at least so many
---@field flags string as in the reply of COMMAND
---@field keys? redis.Keys by default { 1, 1, 1 }
---@field needs? fun(granted: redis.Rights): string|false names the right that its user lacks, besides those to its keys
---@field has_cursor? boolean it is `readonly` for its user, but may write a cursor's row

---@class redis.Command: redis.Declaration
---@field name string in lower case
---@field is_internal boolean its name begins with a dot: only `again` can name it
---@field is_exempt boolean? a full disk accepts what it writes, as Redis does at its maxmemory
---@field group string
---@field keys redis.Keys
---@field is table<string, boolean> its flags
---@field run redis.Run

---@type redis.Command[] in the order of their declaration
commands.list = {}

---@type table<string, redis.Command> takes a name in any case
commands.by_name = setmetatable({}, { __index = function(by_name, name) return rawget(by_name, lower(name)) end })

local ONE_KEY = { 1, 1, 1 }

---@param group string
---@return fun(name: string, declaration: redis.Declaration, run: redis.Run)
function commands.group(group)
  return function(name, declaration, run)
    local command = declaration --[[@as redis.Command]]
    command.name, command.group, command.run, command.keys, command.is = name, group, run, command.keys or ONE_KEY, {}
    command.is_internal = name:sub(1, 1) == '.'
    for flag in command.flags:gmatch '%S+' do command.is[flag] = true end
    command.is_exempt = command.is.write and not command.is.denyoom or command.has_cursor
    commands.list[#commands.list + 1] = command
    commands.by_name[name], commands.by_name[name:upper()] = command, command
  end
end

---@param command redis.Command
---@param args string[]
---@return string[]
function commands.keys_of(command, args)
  local places, keys = command.keys, {}
  if places[1] then
    local last = places[2] < 0 and #args + places[2] or places[2]
    for place = places[1], last, places[3] do keys[#keys + 1] = args[place + 1] end
  end
  if places.count then
    local count = tonumber(args[places.count + 1]) or 0
    for i = places.count + 2, math.min(places.count + 1 + count, #args) do keys[#keys + 1] = args[i] end
  end
  for _, key in ipairs(places.find and places.find(args) or {}) do keys[#keys + 1] = key end
  return keys
end

--- Runs a command. What resp.fail() raises becomes its reply; any other error, such as a limit's, fails the call. But a
--- command that has written too much may begin anew, and take several calls: see stage.is_needed().
---@param call redis.Call
---@param command? redis.Command
---@param args string[]
---@return redis.Reply? reply never nil if `call.is_atomic`
---@return redis.More?
function commands.execute(call, command, args)
  if not command then return resp.error(("ERR unknown command '%s'"):format(args[1]:sub(1, 128))) end
  local arity = command.arity
  if #args ~= arity and (arity > 0 or #args < -arity) then return resp.error(resp.wrong_arity(command.name)) end
  local refusal = call.session.rights and rights.refusal(call.session.rights, command, commands.keys_of(command, args))
  if refusal then return resp.error(refusal) end
  if command.is_exempt then native.exempt(true) end
  local ok, reply, unfinished = pcall(native.announces() and events.wrap(command) or command.run, call, args)
  if command.is_exempt then native.exempt(false) end
  if not ok and not resp.is_error(reply) then
    if call.fallback and call.is_first and type(reply) == 'table' and reply.code == 'TOO_LARGE' then
      native.undo()
      return commands.resume(args, unpack(call.fallback))
    end
    if type(reply) == 'table' and reply.before then
      for i = 1, #args do reply.before[#reply.before + 1] = args[i] end
      return nil, { again = reply.before }
    end
    call.failure = call.failure or reply
  end
  if call.failure then error(call.failure, 0) end
  return reply, unfinished
end

--- Ends a command that goes on in another call. There it finds the other arguments in `call.resumed`.
---@param args string[]
---@param ... string
---@return nil, redis.More
function commands.resume(args, ...)
  local again = { '.resume', tostring(select('#', ...)), ... }
  for i = 1, #args do again[#again + 1] = args[i] end
  return nil, { again = again }
end

--- Ends the running command from any depth, and keeps what it has written. It begins anew in another call, as the last
--- arguments of the given command, if there is one. Not if `call.is_atomic`.
---@param ... string
function commands.postpone(...) error { before = { ... } } end

commands.group 'generic'('.resume', { arity = -3, flags = '', keys = {} }, function(call, again)
  local last, args = 2 + tonumber(again[2]), {}
  for i = last + 1, #again do args[i - last] = again[i] end
  call.resumed = { unpack(again, 3, last) }
  local reply, unfinished = commands.execute(call, commands.by_name[args[1]], args)
  call.resumed = nil
  return reply, unfinished
end)

--- Returns the function of a command that counts the elements of a key.
---@param wanted redis.Type
---@return redis.Run
function commands.length(wanted)
  return function(call, args)
    local head = heads.find(call, args[2], wanted)
    return resp.integer(head and head.count or 0)
  end
end

--- Whether the running command has found nothing before, and waits.
---@param call redis.Call
---@return boolean?
function commands.has_waited(call)
  return call.is_first and not call.is_atomic and (call.session.may_wait or call.session.timed_out)
end

--- Like heads.find(), but a command that waits goes on waiting if its key gets another type.
---@param call redis.Call
---@param key string
---@param wanted redis.Type
---@return redis.Head?
function commands.find_awaited(call, key, wanted)
  local head = heads.find(call, key, not commands.has_waited(call) and wanted or nil)
  return head and head.type == wanted and head or nil
end

--- Ends a blocking command that has found nothing, and has written nothing. It runs again when a row that it has read
--- changes.
---@param call redis.Call
---@param timeout_ms number 0: for ever
---@param nothing redis.Reply the reply if it cannot wait any longer
---@param again? string[] the command that waits in its place
---@return redis.Reply?, redis.More?
function commands.block(call, timeout_ms, nothing, again)
  if call.is_atomic or call.is_first and call.session.timed_out then return nothing end
  return nil, { wait_ms = timeout_ms, again = again }
end

--- Like block(), for a command that takes from the first of its keys that exists. If one such command finds nothing, so
--- do all that have the same keys, whatever their other arguments are.
---@param call redis.Call
---@param wanted redis.Type
---@param timeout_ms number
---@return redis.Reply?, redis.More?
function commands.block_for(call, wanted, timeout_ms)
  native.wait_for(wanted)
  return commands.block(call, timeout_ms, call.resp.null_array)
end

return commands
