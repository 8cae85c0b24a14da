-- What the `run` of a command can do (kv.Cli in lua/types/command.lua). The primitives behind host.call are in cli/primitives.c.
--
-- A function that fails prints the error, and ends the command with an exit code. cli.attempt() catches that.

-- luacheck: read globals host

local admin = require 'admin'

local cli = { OK = 0, NO = 1, USAGE = 2, INTERRUPTED = 130 }

local is_quiet = false

--- Calls a primitive, and returns its value.
---@param name string
---@param arguments table?
---@return any
local function primitive(name, arguments)
  if is_quiet and arguments then arguments.is_quiet = true end
  local result = host.call(name, arguments)
  if result.code ~= cli.OK then error(result) end
  return result.value
end

cli.primitive = primitive

--- Like string.format, with every argument but numbers as text.
---@param format string
---@return string
local function text_of(format, ...)
  local values = { ... }
  for i, x in ipairs(values) do values[i] = type(x) == 'number' and x or tostring(x) end
  return format:format(unpack(values))
end

function cli.attempt(f, ...)
  local ok, result = pcall(f, ...)
  if not ok and type(result) ~= 'table' then error(result, 0) end
  return ok and (result or cli.OK) or result.code
end

function cli.fail(code, ...) primitive('fail', { code = code, text = text_of(...) }) end
function cli.usage(...) cli.fail(cli.USAGE, ...) end
function cli.warn(...) cli.fail(cli.OK, ...) end
function cli.note(text) primitive('print', { text = text, is_note = true }) end
function cli.print(text) primitive('print', { text = text }) end
function cli.catch_interrupts() primitive 'catch_interrupts' end
function cli.sleep(ms, status) primitive('sleep', { ms = ms, status = status }) end
function cli.progress(rows, bytes) primitive('progress', { rows = rows, bytes = bytes }) end
function cli.size(bytes) return primitive('size', { bytes = bytes }) end
function cli.read_line() return primitive 'read_line' end
function cli.is_interactive() return primitive 'is_interactive' end
--- Returns the result of f(...); nil if it fails, and then no error is printed.
---@param f function
---@return any
function cli.quietly(f, ...)
  is_quiet = true
  local ok, result = pcall(f, ...)
  is_quiet = false
  if not ok and (type(result) ~= 'table' or result.code == cli.INTERRUPTED) then error(result, 0) end
  return ok and result or nil
end

function cli.read_policy(dir) return primitive('read_policy', { dir = dir }) end
function cli.write_policy(dir, files) primitive('write_policy', { dir = dir, files = files }) end
function cli.read_function(kind, file) return primitive('read_function', { kind = kind, file = file }) end
function cli.hash_new_password(file) return primitive('hash_new_password', { file = file }) end
function cli.token_id(text) return primitive('token_id', { text = text }) end
function cli.decode(what, text) return primitive('decode', { what = what, text = text }) end
function cli.number(what, text, max) return primitive('number', { what = what, text = text, max = max }) end
function cli.json(text) return primitive('json', { text = text }) end

function cli.connect() primitive 'connect' end
function cli.find_namespace(name) return primitive('find_namespace', { name = name }) end
function cli.check_namespace(name) primitive('check_namespace', { name = name }) end
function cli.create_namespace(name, mode) return primitive('create_namespace', { name = name, mode = mode }) end
function cli.call(verb, arguments) return primitive('call', { verb = verb, arguments = arguments }) end
function cli.ask(verb, arguments) return host.call('call', { verb = verb, arguments = arguments, is_quiet = true }).value end

function cli.named(words)
  local named = {}
  for _, word in ipairs(words) do
    local name, text = word:match '^([^=]+)=(.*)'
    if not name then cli.usage('"%s" is not an argument; write name=value', word) end
    named[name] = cli.json(text)
  end
  return named
end

function cli.record(names, from)
  -- Only a table that C has made keeps the order of its fields.
  local fields = {}
  for name in names:gmatch '%S+' do fields[#fields + 1] = from[name] ~= nil and ('"%s":0'):format(name) or nil end
  local record = cli.json('{' .. table.concat(fields, ',') .. '}')
  for name in pairs(record) do record[name] = from[name] end
  return record
end

function cli.show(value) primitive('show', { value = value }) end
function cli.show_rows(rows) primitive('show', { value = rows, how = 'rows' }) end

--- Returns the field `command` of a shipped verb; an empty table if there is none.
---@param name string
---@return kv.Command
local function command_of(name)
  local verb = admin.find(name)
  return verb and verb.command or {}
end

function cli.show_answer(verb, answer)
  local by_position = command_of(verb).by_position
  if by_position and cli.is_read_by_position then by_position(answer) end
  primitive('show', { value = answer, how = 'fitted', columns = cli.command.columns, on_terminal = cli.command.columns_on_terminal })
end

function cli.run(verb, arguments)
  local answer = cli.call(verb, arguments)
  cli.show_answer(verb, answer)
  return command_of(verb).is_check and answer.ok == false and cli.NO or cli.OK
end

return cli
