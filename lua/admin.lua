-- Admin verbs: one registry for the command line, the console, their completion and their help.
--
-- The shipped verbs are the files of admin/, a user's verbs those of verbs/ (lib/verb_files.lua). A verb's
-- run(arguments, host) is called after the arguments are checked (lib/args.lua). host.call(name, arguments) sends a request
-- to the node, which checks the rights of the caller. A new verb needs no other change if the node knows its requests.

local args = require 'lib.args'
local region_pages = require 'lib.region_pages'
local verb_files = require 'lib.verb_files'
local verb_host = require 'lib.verb_host'

local admin = { api = 1, name = 'admin', version = '1.0.0', kind = 'admin', verbs = {}, regions = region_pages.regions }

local by_name = {}

-- Returns the rights by request: lists, of which one right is enough. Without a node the table is empty.
local function rights_of_requests(host)
  host = host or rawget(_G, 'host')
  local ok, rights = pcall(host and host.call, 'rights')
  return ok and rights or {}
end

-- Help and the field `role` still have these earlier names of rights.
local ROLES = { none = 'viewer', policy = 'author', ['policy or backup'] = 'author', audit = 'auditor', backup = 'admin', admin = 'admin' }

local function role_of(v, rights) return rawget(v, 'role') or ROLES[admin.right(v, rights)] or 'operator' end

local with_role = { __index = function(v, field) return field == 'role' and role_of(v, rights_of_requests()) or nil end }

-- Adds a verb, which can also be called by its alias.
local function verb(definition)
  admin.verbs[#admin.verbs + 1] = setmetatable(definition, with_role)
  by_name[definition.name] = definition
  if definition.alias then by_name[definition.alias] = definition end
end

verb {
  name = 'help', request = 'rights', doc = 'Lists the admin verbs, or describes one.', example = 'help verb=region.show',
  args = { { name = 'verb', type = 'string', doc = 'the verb to describe' } },
  run = function(arguments, host) return admin.help(arguments.verb, host) end,
  command = false,
}

for _, definition in ipairs(verb_files.load(admin.verbs)) do verb(definition) end

--- Returns the verb with this name or alias.
---@param name string
---@return kv.Verb?
function admin.find(name) return by_name[name] end

--- Says in words which right a verb needs. Returns nil if the verb does not name its request.
---@param v kv.Verb
---@param rights table<string, string[]>  the result of the request `rights`
---@return string?
function admin.right(v, rights)
  local needed = rights[v.request]
  return needed and (needed[1] and table.concat(needed, ' or ') or 'none')
end

-- Describes the arguments of a verb, optional ones in brackets: id=u64 [force=boolean].
local function describe_args(schema)
  local words = {}
  for _, option in ipairs(schema) do
    local word = option.name .. '=' .. option.type
    words[#words + 1] = option.required and word or '[' .. word .. ']'
  end
  return table.concat(words, ' ')
end

--- Describes a verb. Without a name, lists all verbs.
---@param name string?
---@param host kv.Host?  default: the global `host`
function admin.help(name, host)
  local rights = rights_of_requests(host)
  local function describe(v, arguments)
    return { verb = v.name, arguments = arguments, role = role_of(v, rights), doc = v.doc }
  end
  local rows = {}
  if not name then
    for i, v in ipairs(admin.verbs) do rows[i] = describe(v, describe_args(v.args)) end
    return rows
  end
  local v = by_name[name]
  if not v then error(("there is no verb '%s': see help"):format(name), 0) end
  for i, option in ipairs(v.args) do
    rows[i] = { name = option.name, type = option.type, default = option.default, doc = option.doc, required = option.required or false }
  end
  local described = describe(v, rows)
  -- Scripts read the fields by position, in alphabetical order. So the name of a new one must sort last.
  described.example, described.with_right = v.example, admin.right(v, rights)
  return described
end

--- Runs a verb and returns its result. Raises an error if the arguments are wrong, or if the verb fails.
---@param name string   the verb, or its alias
---@param given table?  arguments by name
---@param host table    host.call sends a request to the node
function admin.call(name, given, host)
  local v = by_name[name]
  if not v then error(("there is no verb '%s': see help"):format(name), 0) end
  local arguments, why, advice = args.check(v.args, given)
  if not arguments then error(('%s: %s%s'):format(name, why, advice and '; ' .. advice or ''), 0) end
  local ok, result = pcall(v.run, arguments, verb_host(host or {}, admin.call))
  if ok then return result end
  -- removes the position that Lua puts before an error of the node: "admin.lua:70: NOT_FOUND: ..."
  if type(result) == 'string' then result = result:gsub('^[^:]+%.lua:%d+: ([%u_]+: )', '%1') end
  error(result, 0)
end

return admin
