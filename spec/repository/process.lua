-- One `flotilla` process in a model world: the shipped modules of cli/lua, on models of the primitives of the program.
-- It is a coroutine, so that it can be stalled or killed at any request.

local storage = dofile 'spec/repository/storage.lua'

local process = {}

---@class model.Process
---@field machine string      'runner' or 'pruner'
---@field may_delete boolean  and overwrite
---@field variables table<string, string>
---@field pid integer
---@field said string[]
---@field code integer?       nil: it has not ended
---@field result any
---@field [any] any

local UNITS = { ms = 1e6, s = 1e9, m = 60e9, h = 3600e9, d = 86400e9, GiB = 2 ^ 30 }

--- Returns a function that compiles a module once. `change` may edit its text.
---@param change? fun(name: string, text: string): string
---@return fun(name: string): function
function process.compiler(change)
  local chunks = {}
  return function(name)
    if not chunks[name] then
      local path = 'cli/lua/' .. name:gsub('%.', '/') .. '.lua'
      local file = assert(io.open(path))
      local text = file:read '*a'
      file:close()
      chunks[name] = string.dump(assert(loadstring(change and change(name, text) or text, '@' .. path)))
    end
    return assert(loadstring(chunks[name]))
  end
end

---@param text string
---@return number?
local function parse_time(text)
  local y, m, d, hour, minute, second = text:match '^(%d%d%d%d)%-(%d%d)%-(%d%d)T(%d%d):(%d%d):([%d.]+)Z?$'
  if not y then return nil end
  y, m = y - (tonumber(m) <= 2 and 1 or 0), (m + 9) % 12
  local days = y * 365 + math.floor(y / 4) - math.floor(y / 100) + math.floor(y / 400) + math.floor((153 * m + 2) / 5) + d - 719469
  return ((days * 24 + hour) * 60 + minute) * 60000 + math.floor(second * 1000 + 0.5)
end

---@param ms number
---@return string
function process.print_time(ms) return os.date('!%Y-%m-%dT%H:%M:%S', math.floor(ms / 1000)) .. ('.%03dZ'):format(ms % 1000) end

---@param world model.World
---@param p model.Process
---@return table<string, function>
local function mechanisms(world, p)
  local m = storage.mechanisms(world, p)
  function m.get_variable(name) return p.variables[name] end
  function m.set_variable(name, text) p.variables[name] = text end
  function m.list_variables()
    local names = {}
    for name in pairs(p.variables) do names[#names + 1] = name end
    return names
  end
  function m.describe_process() return { pid = p.pid, pid_namespace = '', now_ms = world:clock(p.machine), timeout_ms = 90000 } end
  function m.is_running(pid) return world.running[pid] ~= nil end
  function m.start_beating() return 0 end
  function m.stop_beating() end
  function m.parse_time(text)
    world.times[text] = world.times[text] or parse_time(text)
    return world.times[text]
  end
  m.print_time = process.print_time
  function m.parse_amount(text) return text:match '^%d+' * UNITS[text:match '%a+$'] end
  function m.random_key() return ('%04x'):format(world.pids % 65536) end
  function m.hash(text) return text:sub(1, 8) end
  m.recipient = m.hash
  function m.sign(text)
    world.signed[text] = true
    return 's'
  end
  function m.is_signed(text) return world.signed[text] == true end
  function m.create(_, order) return world:create(p, order, m.write_stream) end
  function m.check_rows() end
  return m
end

--- Returns host.call() of the program.
---@param world model.World
---@param p model.Process
---@return fun(name: string, arguments: table): table
local function primitives(world, p)
  local m, all = mechanisms(world, p), {}
  function all.repository(call)
    local result, problem = m[call.name](unpack(call.arguments))
    return { result = result, error = problem, code = problem == storage.HUNG and 'DEADLINE_EXCEEDED' or nil }
  end
  function all.fail(failure)
    p.said[#p.said + 1] = failure.text
    return nil, failure.code
  end
  function all.call(call) return world:call(p, call.verb, call.arguments) end
  function all.size(size) return size.bytes .. ' B' end
  function all.sleep() end
  return function(name, arguments)
    local value, code = all[name](arguments)
    return { value = value, code = code or 0 }
  end
end

--- Runs a process until it ends or stops.
---@param world model.World
---@param p model.Process
function process.resume(world, p)
  local ok, why = coroutine.resume(p.thread)
  if not ok then error(debug.traceback(p.thread, why), 0) end
  world.running[p.pid] = why == 'stalled' and p or nil
end

--- Starts a function of repository/actions.lua.
---@param world model.World
---@param p model.Process
---@param given table<string, string>
---@return model.Process
function process.start(world, p, given)
  local loaded = { admin = {} }
  local globals = setmetatable({ host = { call = primitives(world, p) } }, { __index = _G })
  function globals.require(name)
    loaded[name] = loaded[name] or setfenv(world.compile(name), globals)()
    return loaded[name]
  end
  world.pids = world.pids + 1
  p.pid, p.said, world.running[world.pids] = world.pids, {}, p
  p.thread = coroutine.create(function()
    p.code = globals.require 'cli'.attempt(function() p.result = globals.require 'repository.actions'[given.action](given) end)
  end)
  process.resume(world, p)
  return p
end

return process
