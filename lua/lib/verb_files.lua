-- Loads and checks the admin verbs of admin/*.lua (shipped) and verbs/*.lua (a user's). A file returns one verb (kv.Verb),
-- or a list of them:
--
--   return {
--     name = 'store.evict', doc = 'Moves all leaders off a store.',
--     args = { { name = 'id', type = 'u64', required = true, doc = 'the store' } },
--     run = function(arguments, host) return host.call('store.set', { id = arguments.id, flags = { leaders = false } }) end,
--   }
--
-- Errors begin with the name of the file. The node adds the line, which it finds by the quoted words of the message.

local args = require 'lib.args'

local verb_files = {}

-- The shipped verbs that are newer than some users' folders. A user's verb may have the name of one: then that one is left out.
local GIVING_WAY = {
  'lib.verbs.top', 'lib.verbs.app_tables', 'lib.verbs.periodic', 'lib.verbs.app_status', 'lib.verbs.apps', 'lib.verbs.app_timers',
  'lib.verbs.backup', 'lib.verbs.standby', 'lib.verbs.switchover', 'lib.verbs.quotas',
}

-- The fields of a verb and of an argument, with their Lua types.
local VERB = {
  name = 'string', alias = 'string', role = 'string', doc = 'string', example = 'string', args = 'table', request = 'string',
  run = 'function', command = 'any',
}
local ARGUMENT = {
  name = 'string', type = 'string', doc = 'string', required = 'boolean', default = 'any', min = 'number', max = 'number',
  choices = 'table',
}

---@param t any
---@param types table<string, string> the fields that `t` may have
---@param required string[]           those that it must have
---@return string? problem
local function check_fields(t, types, required)
  if type(t) ~= 'table' then return 'must be a table, not a ' .. type(t) end
  for field, value in pairs(t) do
    local wanted = types[field]
    if not wanted then
      local known = {}
      for name in pairs(types) do known[#known + 1] = name end
      table.sort(known)
      return ("unknown field '%s' (there are %s)"):format(tostring(field), table.concat(known, ', '))
    end
    if wanted ~= 'any' and type(value) ~= wanted then return ("'%s' must be a %s, not a %s"):format(field, wanted, type(value)) end
  end
  for _, field in ipairs(required) do
    if t[field] == nil then return ('the field %s is missing'):format(field) end
  end
end

---@param t table
---@return boolean
local function is_list(t)
  local count = 0
  for _ in pairs(t) do count = count + 1 end
  return count == #t
end

---@param list kv.VerbArgument[]
---@return string? problem
local function check_arguments(list)
  if not is_list(list) then return "'args' must be a list, such as { { name = ..., type = ... } }" end
  for i, argument in ipairs(list) do
    local problem = check_fields(argument, ARGUMENT, { 'name', 'type' })
    if not problem and not pcall(args.check, { { name = 'x', type = argument.type } }, { x = 1 }) then
      problem = ("unknown type '%s' (there are string, bytes, boolean, number, integer, table, u64, ids)"):format(argument.type)
    end
    if problem then return ("argument '%s': %s"):format(tostring(type(argument) == 'table' and argument.name or i), problem) end
    argument.doc = argument.doc or argument.type
  end
end

-- The console makes a tree of the names, so a name is either a verb or a group of verbs: 'store' cannot be both.
---@alias kv.VerbNames table<string, 'verb'|'group'>

--- Adds a name to those that are in use.
---@param names kv.VerbNames
---@param name string
---@return string? problem
local function reserve(names, name)
  if (name .. '.'):gsub('%a[%w_-]*%.', '') ~= '' then return 'a name must be words with dots between them, such as tenant.freeze' end
  if names[name] then return ('there is already a %s with the name %s'):format(names[name], name) end
  for dot in name:gmatch '()%.' do
    local group = name:sub(1, dot - 1)
    if names[group] == 'verb' then return ('%s is a verb, so no other name can begin with it'):format(group) end
    names[group] = 'group'
  end
  names[name] = 'verb'
end

--- Checks a verb, and fills in the fields that it leaves out.
---@param verb kv.Verb
---@param names kv.VerbNames
---@param default_name string?
---@param is_shipped boolean  then `request` defaults to the name
---@return string? problem
local function complete(verb, names, default_name, is_shipped)
  local problem = check_fields(verb, VERB, { 'doc', not default_name and 'name' or nil })
  if problem then return problem end
  verb.name, verb.args = verb.name or default_name, verb.args or {}
  verb.request = verb.request or is_shipped and verb.name or nil
  if not verb.run and not verb.request then return 'the field run is missing' end
  verb.run = verb.run or function(arguments, host) return host.call(verb.request, arguments) end
  problem = check_arguments(verb.args) or reserve(names, verb.name) or verb.alias and reserve(names, verb.alias) or nil
  if problem then return problem end
  local words = { verb.name }
  for _, argument in ipairs(verb.args) do
    if argument.required then words[#words + 1] = argument.name .. '=' .. argument.name:upper() end
  end
  verb.example = verb.example or table.concat(words, ' ')
end

--- Returns the names of the modules with verbs.
---@return string[]
local function verb_modules()
  local names = modules 'admin'
  for _, name in ipairs(modules 'verbs') do names[#names + 1] = name end
  return names
end

--- Returns the verbs of all files in admin/ and verbs/, and those of GIVING_WAY. Raises an error if one is wrong.
---@param others kv.Verb[] the verbs that exist already
---@return kv.Verb[]
function verb_files.load(others)
  local verbs, names = {}, {}
  for _, verb in ipairs(others) do
    reserve(names, verb.name)
    if verb.alias then reserve(names, verb.alias) end
  end
  for _, module in ipairs(verb_modules()) do
    local file, returned = module:gsub('%.', '/') .. '.lua', require(module)
    if type(returned) ~= 'table' then error(file .. ': the file must return a verb, or a list of verbs', 0) end
    local is_one, folder, file_name = not is_list(returned), module:match '^(%a+)%.(.*)'
    for i, verb in ipairs(is_one and { returned } or returned) do
      local default_name = is_one and file_name or nil
      local problem = complete(verb, names, default_name, folder == 'admin')
      if problem then
        error(("%s: verb '%s': %s"):format(file, tostring(type(verb) == 'table' and verb.name or default_name or i), problem), 0)
      end
      verbs[#verbs + 1] = verb
    end
  end
  for _, module in ipairs(modules and GIVING_WAY or {}) do
    for _, verb in ipairs(require(module)) do
      local is_taken = reserve(setmetatable({}, { __index = names }), verb.name)
      if not is_taken then
        assert(not complete(verb, names, nil, true), verb.name)
        verbs[#verbs + 1], verb.gives_way = verb, true
      end
    end
  end
  return verbs
end

return verb_files
