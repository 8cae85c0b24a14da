-- flotilla: lib/quotas/files.lua
--
-- Finds the quotas among the files of quotas/, and checks them. An error names file, line and cause, and the node refuses
-- the scripts.
--
-- A folder may be older than quotas, and have other files there. So a file is a plain module if another script loads it,
-- or if nothing in it looks like a limit for a namespace or a user.
local distance = require('lib.rules.files').distance
local families = require 'lib.families'
local fields = require 'lib.quotas.fields'

local files = {}

local QUOTAS_MAX = 2000
local FAMILIES_MAX = 100
local OTHER_NAMES = { -- of the fields, in other systems
  namespaces = 'namespace', scope = 'namespace', tenant = 'namespace', pattern = 'namespace', size = 'bytes', storage = 'bytes',
  rate = 'ops_per_s', ops = 'ops_per_s', qps = 'ops_per_s', rps = 'ops_per_s', requests_per_s = 'ops_per_s',
  ops_per_second = 'ops_per_s', cpu = 'cores', priority = 'weight', clients = 'connections' }

---@class kv.CheckedQuota
---@field file string
---@field kind 'namespace'|'user'
---@field subject string  the name or pattern
---@field limits table<string, number|function>
---@field intends table<string, true>  by the name of a guard
---@field matches? fun(name: string): boolean  only with a pattern
---@field where fun(field: string): string  "quotas/shop.lua:3": the line that sets the field

--- Returns the key of `known` that is probably meant.
---@param name string
---@param known table<string, any>
---@param edits_max number
---@return string?
function files.nearest(name, known, edits_max)
  local best, least = nil, math.floor(edits_max) + 1
  for each in pairs(known) do
    local edits = math.abs(#name - #each) < least and distance(name, each) or math.huge
    if edits < least then best, least = each, edits end
  end
  return best
end

---@param key any  of a quota's table
---@return string?  the field that it is, or is probably meant to be
local function meant_field(key)
  local name = tostring(key):sub(1, 40):lower():gsub('^max_', '')
  return OTHER_NAMES[name] or files.nearest(name, fields.quota, math.min(2, (#name - 1) / 2))
end

-- ---- Quota or plain module ----------------------------------------------------------------------------------------

--- Returns the scripts that load files of quotas/, by the module that they name; by '*' if they compute its name.
---@param texts table<string, string>
---@return table<string, string>
local function find_loaders(texts)
  local loaders = {}
  for file, text in pairs(texts) do
    local code = text:find('quotas', 1, true) and text:gsub('%-%-[^\n]*', '') or ''
    for module in code:gmatch [=[require[%s(,]*["'](quotas%.[%w_.-]+)["']]=] do loaders[module] = file end
    if code:find [=[modules[%s(]*["']quotas["']]=] or code:find [=[require[%s(,]*["']quotas%.["'%%]]=] then loaders['*'] = file end
  end
  return loaders
end

--- Returns true for a table with a subject and a limit, however they are spelt, or for a list with such a table.
---@param given any
---@param is_item? boolean
---@return boolean
local function looks_like_quota(given, is_item)
  if type(given) ~= 'table' then return false end
  local has_subject, has_limit = false, false
  for key, value in pairs(given) do
    if type(key) == 'number' and not is_item and looks_like_quota(value, true) then return true end
    local field = type(key) == 'string' and meant_field(key)
    if fields.limits[field] then has_subject = true elseif field and field ~= 'intended' then has_limit = true end
  end
  return has_subject and has_limit
end

---@class kv.PlainFile a file of quotas/ that is no quota
---@field loader? string  a script that loads it
---@field may_be_meant boolean  its author may take it for a quota

--- Runs a file, and returns its table if it has quotas.
---@param file string
---@param text string
---@param loaders table<string, string>
---@param protect kv.Protect
---@return table? returned
---@return kv.PlainFile?
local function read(file, text, loaders, protect)
  local path = file:sub(1, -#'.lua' - 1)
  local module = path:gsub('/', '.')
  local loader = loaders[module] or loaders['*']
  local names_subject = (text:find '%f[%w_]namespace%s*=' or text:find '%f[%w_]user%s*=') ~= nil
  if loader then return nil, { loader = loader, may_be_meant = names_subject } end
  if names_subject and path:find '%.' then
    error(file .. ":1: a quota's file must not have a second dot: rename it, or delete it if it is a backup", 0)
  end
  local ok, returned = protect(require, module)
  if not ok and names_subject then error(returned, 0) end
  if ok and looks_like_quota(returned) then return returned end
  return nil, { may_be_meant = true }
end

-- ---- Checks -------------------------------------------------------------------------------------------------------

---@param where string
---@param message string
local function fail(where, message, ...) error(('%s: %s'):format(where, message:format(...)), 0) end

--- Returns a function that finds the line of a field. In a list, it looks first in the quota that names `subject`.
---@param file string
---@param text string
---@param subject? any
---@return fun(field: string): string
local function locator(file, text, subject)
  return function(field)
    local code = text:gsub('%-%-[^\n]*', '')
    local named = code:find('["\']' .. tostring(subject):gsub('%p', '%%%0') .. '["\']')
    local begins = named and code:sub(1, named):match '^.*(){' or 1
    local assignment = '%f[%w_]' .. field:gsub('%p', '%%%0') .. '%s*='
    local at = code:find(assignment, begins) or code:find(assignment) or begins
    return ('%s:%d'):format(file, select(2, code:sub(1, at):gsub('\n', '')) + 1)
  end
end

---@param given table
---@param where fun(field: string): string
local function check_names(given, where)
  for key in pairs(given) do
    if not fields.quota[key] then
      local meant = meant_field(key)
      fail(where(tostring(key)), 'a quota has no field %s: %s', fields.show(key),
        meant and ('did you mean "%s"?'):format(meant)
          or 'there are namespace, bytes, ops_per_s, cores, weight, intended; user, connections')
    end
  end
end

--- Returns the set of the guards that `intended` names.
---@param intended? string|string[]
---@param where fun(field: string): string
---@return table<string, true>
local function intended_guards(intended, where)
  local named, guards = {}, {}
  for _, module in ipairs(intended and modules 'guards' or {}) do guards[module:sub(#'guards.' + 1)] = true end
  for _, name in ipairs(type(intended) == 'table' and intended or { intended }) do
    local meant = not guards[name] and files.nearest(tostring(name), guards, 2)
    if not guards[name] then
      fail(where 'intended', 'there is no guard %s: %s', fields.show(name),
        meant and ('did you mean "%s"?'):format(meant) or "a quota that is meant to slow a tenant down says 'refusals'")
    end
    named[name] = true
  end
  return named
end

---@param given any
---@param file string
---@param text string  of the file
---@return kv.CheckedQuota
local function check_quota(given, file, text)
  if type(given) ~= 'table' then fail(file .. ':1', 'a quota must be a table, not %s', fields.show(given)) end
  local where = locator(file, text, given.namespace or given.user)
  check_names(given, where)
  if (given.namespace == nil) == (given.user == nil) then
    fail(where 'user', 'a quota has either a namespace or a user. For both, return a list of two quotas')
  end
  local kind, other_kind = 'namespace', 'user'
  if given.user ~= nil then kind, other_kind = other_kind, kind end
  local subject, limits = given[kind], {}
  for _, field in ipairs { kind, 'intended' } do
    if not fields.quota[field].fits(given[field]) then
      fail(where(field), '%s must be %s, not %s', field, fields.quota[field].what, fields.show(given[field]))
    end
  end
  if kind == 'user' and families.is_pattern(subject) then fail(where(kind), 'a user has no pattern: return a list of quotas') end
  if kind == 'user' and subject:find '[%c ]' then fail(where(kind), "a user's name has no spaces: return a list of quotas") end
  if kind == 'namespace' and families.why_invalid(subject) then fail(where(kind), '%s', families.why_invalid(subject)) end
  for _, field in ipairs(fields.limits[other_kind]) do
    if given[field] ~= nil then fail(where(field), '%s is a limit for a %s, not for a %s', field, other_kind, kind) end
  end
  for _, field in ipairs(fields.limits[kind]) do
    local value = given[field]
    limits[field] = type(value) == 'function' and value or fields.number(field, value)
    if value ~= nil and not limits[field] then
      fail(where(field), '%s must be %s, or a function, not %s', field, fields.quota[field].what, fields.show(value))
    end
  end
  if not next(limits) then fail(where(kind), 'the quota for %s has no limit', fields.show(subject)) end
  local intends = intended_guards(given.intended, where)
  return { file = file, kind = kind, subject = subject, limits = limits, intends = intends, where = where,
    matches = families.is_pattern(subject) and families.matcher(subject) or nil }
end

--- Raises an error if two quotas give one namespace or user different values, and neither is narrower.
---@param a kv.CheckedQuota
---@param b kv.CheckedQuota
local function check_agreement(a, b)
  for field, value in pairs(a.limits) do
    local x, y = a.subject, b.subject
    if (b.limits[field] or value) ~= value and families.overlap(x, y) and not families.is_narrower(x, y)
      and not families.is_narrower(y, x) then
      fail(a.where(field), '%s of %s contradicts that of %s in %s: %s', field, fields.show(x), fields.show(y), b.where(field),
        x == y and 'delete one' or 'a name can match both, and neither pattern is narrower')
    end
  end
end

---@class kv.Quotas those of a folder
---@field list kv.CheckedQuota[]
---@field namespace table<string, kv.CheckedQuota[]>  by name
---@field user table<string, kv.CheckedQuota[]>       likewise
---@field families kv.CheckedQuota[]                  those with a pattern
---@field plain table<string, kv.PlainFile>           the other files, by their paths

---@param quotas kv.Quotas
---@param quota kv.CheckedQuota
local function add(quotas, quota)
  local peers = quotas.families
  if not quota.matches then
    peers = quotas[quota.kind][quota.subject] or {}
    quotas[quota.kind][quota.subject] = peers
  end
  if #quotas.list == QUOTAS_MAX or #peers == FAMILIES_MAX then
    fail(quota.where(quota.kind), 'a folder may have %d quotas, and %d of them a pattern', QUOTAS_MAX, FAMILIES_MAX)
  end
  for _, earlier in ipairs(peers) do check_agreement(quota, earlier) end
  table.insert(peers, quota)
  table.insert(quotas.list, quota)
end

---@param texts table<string, string>  all of the user's files, by their paths
---@param protect kv.Protect
---@return kv.Quotas
function files.load(texts, protect)
  local quotas, loaders = { list = {}, namespace = {}, user = {}, families = {}, plain = {} }, find_loaders(texts)
  for file, text in pairs(texts) do -- sorted, as always in the sandbox
    local returned
    if file:find '^quotas/' then returned, quotas.plain[file] = read(file, text, loaders, protect) end
    for key, given in pairs(returned and (returned[1] and returned or { returned }) or {}) do
      if type(key) ~= 'number' then
        fail(locator(file, text)(tostring(key)), 'a list of quotas has no field %s: put it into each', fields.show(key))
      end
      add(quotas, check_quota(given, file, text))
    end
  end
  return quotas
end

return files
