-- A standby has the users and revocations of the first cluster, unless it has users of its own. Then it takes only the revocations.
--
-- The state has a digest of the users after the last import, which shows whether somebody has changed them in the standby since.

local cli = require 'cli'
local hex = require 'repository.hex'
local native = require 'repository.native'
local protection = require 'restore.protection'
local saved_users = require 'restore.users'

local users = {}

local IMPORTING, REPLACING = 'importing', 'replacing' -- in place of the digest, during a later import and during the first
local NOT_IN_FORCE = 'the users of the first cluster are not in force, unless --without-users is what you want: '
local OWN = 'the standby keeps its own users, and takes only the revocations of the first cluster: --users replaces them'

--- Returns a digest of the cluster's users, without their grants, which change with the namespaces; nil: there are none.
---@return string?
local function digest()
  local lines = {}
  for i, user in ipairs(cli.call 'user.export') do
    lines[i] = ('%s %s %s'):format(user.name, user.password_hash, table.concat(user.rights, ' '))
  end
  return lines[1] and hex.encode(native.hash(table.concat(lines, '\n')):sub(1, 8))
end

--- Returns true if the users of the cluster, if any, give way to those of the first one.
---@param s repository.Standby
---@param state repository.StandbyState?
---@return boolean
---@return boolean are_imported  they are those of an earlier import
local function may_replace(s, state)
  local last = state and state.users
  local are_imported = last == IMPORTING or last ~= nil and last == 'of ' .. (digest() or '')
  return are_imported or last == REPLACING or s.given.users ~= nil, are_imported
end

--- Returns why the users cannot be put in force as they are, and the option that overrides this. Changes nothing.
---@param s repository.Standby
---@param state repository.StandbyState?
---@param text string  the JSON of a backup
---@return string?
function users.find_obstacle(s, state, text)
  local options = { ignore_rules = true, without_users = s.given['without-users'] ~= nil, replaces_users = may_replace(s, state) }
  return protection.plan({ users = text, policy = '', scripts = '', namespaces = {} }, {}, options).user_obstacle
end

--- Ends the revocations that the first cluster has ended.
---@param old string
---@param new string
function users.follow_unrevoked(old, new)
  local function revoked_in(text)
    local saved, by_key = saved_users.parse(text), {}
    for _, item in ipairs((saved[1] or saved).revoked or {}) do by_key[item.serial and '#' .. item.serial or item.name] = item end
    return by_key
  end
  local remaining = revoked_in(new)
  for key, item in pairs(revoked_in(old)) do
    if not remaining[key] then cli.ask('cert.unrevoke', { name = item.name, serial = item.serial }) end
  end
end

--- Leaves out the grants for all namespaces. They would open the home, which has the password hashes and decides who gets in.
---@param saved table
local function withhold_wildcards(saved)
  for _, user in ipairs(saved) do
    local grants = {}
    for _, grant in ipairs(user.keys or {}) do grants[#grants + 1] = grant.namespace ~= '*' and grant or nil end
    user.keys, user.apps = grants, nil
  end
end

--- Imports as much as locks out nobody who runs the standby. Returns what an operator must look at.
---@param s repository.Standby
---@param text string                  the JSON of a backup
---@param names table<string, string>  as for restore.users.import()
---@return string? problem
---@return boolean? are_missing  the users are not in force
function users.import(s, text, names)
  local saved, state = saved_users.parse(text), s.token.state
  local unknown = saved_users.why_unknown(text)
  if unknown then return NOT_IN_FORCE .. unknown, true end
  if text == '' or not next(saved) and not state.users then return nil end
  local replaces, are_imported = may_replace(s, state)
  local is_own = not replaces and saved_users.in_cluster(saved) == 'own'
  local import = { users = saved, replace = not is_own or nil, only_revoked = is_own or nil, spare_sender = true }
  local refusal = saved_users.why_refused(import)
  if refusal then return NOT_IN_FORCE .. refusal, true end
  local old_password = not is_own and saved_users.keep_password(saved)
  if state.phase ~= 'promoting' then withhold_wildcards(saved) end
  import.follows = are_imported or nil
  s.token:commit(not is_own and { users = are_imported and IMPORTING or REPLACING } or nil)
  import.standby_owner = s.token.name
  local result = saved_users.import(import, names)
  if not is_own then s.token:commit { users = 'of ' .. (digest() or '') } end
  if is_own and state.users then return 'somebody has changed the users of the standby, so ' .. OWN end
  if is_own and saved[1] then cli.warn(OWN) end
  if old_password then return old_password .. '. Until then the standby keeps your old password' end
  return result.spared and result.spared .. '. The standby lets you in all the same: run it as an administrator of the first cluster'
end

return users
