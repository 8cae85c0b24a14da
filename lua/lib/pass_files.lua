-- flotilla: lib/pass_files.lua
-- Finds the user's passes, and gives each its place. The node calls this when it loads a folder that has passes/.
--
--   passes/wide.lua   after = 'splits'        ... slow, splits, hot, wide, merges ...
--   passes/hot.lua    before = 'wide'
--
-- A file without `before` or `after` is a plain module, which a pd.lua of the user's may pass to round:run().
local rounds = require 'lib.round'

local pass_files = {}

local PASSES_MAX, NAME_BYTES_MAX = 16, 31

---@class kv.PassFile
---@field file string
---@field name string       "passes/hot.lua" has the name "hot"
---@field given kv.Pass     what the file returns
---@field side? 'before'|'after'
---@field neighbour? string the pass that it names there

local found = {} ---@type kv.PassFile[]  with those that have no place

-- The node adds the line of the words in single quotes.
---@param pass kv.PassFile
---@param message string
local function fail(pass, message, ...) error(('%s: %s'):format(pass.file, message:format(...)), 0) end

-- Runs a file. Returns nil if it is no pass. A broken file that names no place is ignored, like any unused module.
---@param file string
---@param text string
---@return kv.PassFile?
local function read(file, text)
  local name = file:sub(#'passes/' + 1, -#'.lua' - 1)
  local ok, given = pcall(require, 'passes.' .. name:gsub('/', '.')) -- through pcall(), a shipped name loads the user's file
  if not ok and (text:find '%f[%w_]before%s*=%s*["\']' or text:find '%f[%w_]after%s*=%s*["\']') then
    if name:find '%.' then error(file .. ":1: a pass's file must not have a second dot: rename it, or delete it if it is a backup", 0) end
    error(given, 0)
  end
  if not ok or type(given) ~= 'table' then return nil end
  local side = type(given.before) == 'string' and 'before' or type(given.after) == 'string' and 'after' or nil
  if side or given.run then return { file = file, name = name, given = given, side = side, neighbour = side and given[side] } end
end

---@param pass kv.PassFile
local function check_fields(pass)
  local given = pass.given
  if not rounds.SHIPPED_PASSES then
    fail(pass, "your lib/round.lua would ignore '%s': delete it, or begin with a copy of today's", pass.side)
  end
  if #pass.name > NAME_BYTES_MAX or not pass.name:find '^[%w_-]+$' then
    fail(pass, 'a pass must be directly in passes/, with a name of up to %d letters, digits, _ and -', NAME_BYTES_MAX)
  end
  if given.before and given.after then fail(pass, "a pass has one place: leave out either 'before' or after") end
  if type(given.run) ~= 'function' then fail(pass, "a pass needs a function 'run' with the arguments (round, params, state)") end
  if given.name and given.name ~= pass.name then fail(pass, "its 'name' must be that of its file, or be left out") end
end

-- Follows the neighbours from this pass on, which must lead to a shipped one.
---@param pass kv.PassFile
---@param own table<string, kv.PassFile>
---@param is_shipped table<string, true>
local function check_place(pass, own, is_shipped)
  local steps, step_of = {}, {}
  while not is_shipped[pass.neighbour] do
    if step_of[pass] then
      fail(pass, "the order of passes is a circle (%s): let '%s' name a shipped pass", table.concat(steps, ', ', step_of[pass]), pass.side)
    end
    if not own[pass.neighbour] then
      fail(pass, [['%s' names "%s", but no such pass has a place. The shipped ones are %s]], pass.side, pass.neighbour:sub(1, 40),
        table.concat(rounds.SHIPPED_PASSES, ', '))
    end
    table.insert(steps, ('%s %s %s'):format(pass.name, pass.side, pass.neighbour))
    step_of[pass] = #steps
    pass = own[pass.neighbour]
  end
end

-- Appends the passes on one side of a neighbour to `order`, each between those that name it in turn.
---@param order kv.Pass[]
---@param side 'before'|'after'
---@param neighbour string
---@param is_shipped table<string, true>  such a name always means the shipped pass
---@return kv.Pass[] order
local function collect(order, side, neighbour, is_shipped)
  for _, pass in ipairs(found) do
    if pass.side == side and pass.neighbour == neighbour then
      local can_be_named = not is_shipped[pass.name]
      if can_be_named then collect(order, 'before', pass.name, is_shipped) end
      table.insert(order, pass.given)
      if can_be_named then collect(order, 'after', pass.name, is_shipped) end
    end
  end
  return order
end

--- Checks the passes, and makes all later plans run them. Returns those that have a place.
---@param texts table<string, string>  by their paths: the user's files in passes/ that replace no shipped one
---@return kv.PassFile[]
function pass_files.load(texts)
  local list, own, is_shipped = {}, {}, {}
  for file, text in pairs(texts) do -- sorted, as always in the sandbox
    local pass = read(file, text)
    found[#found + 1] = pass
    if pass and pass.side then
      check_fields(pass)
      if #list == PASSES_MAX then fail(pass, 'there are more than %d passes: let one do the work of several', PASSES_MAX) end
      list[#list + 1], own[pass.name], pass.given.name = pass, pass, pass.name
    end
  end
  for _, name in ipairs(rounds.SHIPPED_PASSES or {}) do is_shipped[name] = true end
  for _, pass in ipairs(list) do check_place(pass, own, is_shipped) end
  for name in pairs(is_shipped) do
    rounds.surround(name, collect({}, 'before', name, is_shipped), collect({}, 'after', name, is_shipped))
  end
  return list
end

--- Returns a warning if the dry run has left out a pass.
---@param view kv.View
---@return string?
function pass_files.find_unused(view)
  local plan, has_run = view.trace.last_plan, {}
  for _, called in ipairs(plan and plan.passes or {}) do has_run[called] = true end
  for _, pass in ipairs(found) do
    if not has_run[pass.given] then
      local why = pass.side and ('your pd.lua has not run %s'):format(pass.neighbour) or "give it a place, such as after = 'splits'"
      return ('%s has not run in the dry run: %s'):format(pass.file, why)
    end
  end
end

return pass_files
