-- What protects the rows of a backup: users, revocations and hard rules. A restore and a standby put them in force first.
--
--   plan() --> (the caller creates the namespaces) --> apply_users(), apply_policy() --> wait() --> (it writes rows)
--
-- 1. plan() changes nothing. It finds all that would lock out the caller, or let rows reach a forbidden store.
-- 2. The cluster's own users, pushed scripts, rules and parameters stay. Revocations are only added.
-- 3. Each step may be repeated.

local cli = require 'cli'
local placement = require 'restore.placement'
local policy = require 'restore.policy'
local users = require 'restore.users'

local protection = {}

---@class restore.Options
---@field without_users boolean?    nor revocations
---@field ignore_rules boolean?     the backup's policy is left out, and no rule stops the rows
---@field is_partial boolean?       of one namespace: the backup's rules are checked, but nothing is taken from it
---@field replaces_users boolean?   those of the cluster came from an earlier backup, and give way
---@field replaces_policy boolean?  the same for its pushed policy
---@field is_unread boolean?        the head has no policy because no backup was read yet

---@class restore.Plan
---@field options restore.Options
---@field user_obstacle string?     why the restore must not begin, and the option that overrides this
---@field rule_obstacle string?     the same
---@field keeps_users boolean?      the cluster has its own
---@field keeps_policy boolean?     the cluster has its own, which differs from the backup's
---@field import restore.Import?
---@field policy restore.Policy?    to push
---@field base integer?             the revision in force

---@param plan restore.Plan
---@param head repository.Head
---@return string? problem
local function plan_users(plan, head)
  local saved = users.parse(head.users)
  if not next(saved) then return users.why_unknown(head.users) end
  local present = users.in_cluster(saved)
  plan.keeps_users = present == 'own' and not plan.options.replaces_users
  if plan.keeps_users and not (saved[1] or saved).revoked then return nil end
  plan.import = { users = saved, only_revoked = plan.keeps_users or nil, replace = present ~= 'none' and not plan.keeps_users or nil }
  return users.why_refused(plan.import) or not plan.keeps_users and users.keep_password(saved) or nil
end

---@param plan restore.Plan
---@param head repository.Head
---@param namespaces restore.Namespace[]
---@return string? obstacle
local function plan_rules(plan, head, namespaces)
  local saved, own, base = policy.of_backup(head), policy.of_cluster()
  local is_lacking, why = policy.find_lacking(head, own)
  if why and not plan.options.is_unread then return why end
  local future = plan.options.is_partial and own or policy.merge(saved, own, plan.options.replaces_policy and not is_lacking)
  local obeyed, lacks_origin = {}, nil
  plan.policy, plan.base = not policy.is_same(future, own) and future or nil, base
  plan.keeps_policy = (saved.is_pushed or policy.has_rules(saved)) and own.files and future.files == own.files
    and not policy.is_same(saved, future)
  for _, namespace in ipairs(namespaces) do lacks_origin = lacks_origin or namespace.lacks_origin end
  if policy.has_rules(saved) and not policy.is_same(saved, future) then obeyed[1] = saved end
  if policy.has_rules(future) and lacks_origin then obeyed[#obeyed + 1] = future end
  return (obeyed[1] or policy.has_rules(future)) and placement.find_leak(namespaces, own, future, obeyed) or nil
end

--- Works out what a restore must do first, and whether it may begin.
---@param head repository.Head
---@param namespaces restore.Namespace[]  those that get rows
---@param options restore.Options
---@return restore.Plan
function protection.plan(head, namespaces, options)
  local plan = { options = options }
  local problem = not (options.without_users or options.is_partial) and plan_users(plan, head) or nil
  plan.user_obstacle = problem and ('the users and revocations of the backup come first, but cannot be restored: %s\n'
    .. 'to do without them, give --without-users'):format(problem)
  problem = not options.ignore_rules and plan_rules(plan, head, namespaces) or nil
  plan.rule_obstacle = problem and problem .. '\nto restore the rows wherever they land, give --ignore-rules'
  return plan
end

--- Puts revocations and users in force. Call it before apply_policy(), which may bring the verbs of an earlier release.
---@param plan restore.Plan
---@param names table<string, string>  for each namespace with a temporary name: its final one -> that
---@return table  the result of user.import; empty if there was nothing to import
function protection.apply_users(plan, names)
  assert(not plan.user_obstacle)
  if not plan.import then return {} end
  local result, missing = users.import(plan.import, names)
  plan.import.replace = plan.import.replace or plan.import.users[1] and not plan.keeps_users or nil
  if missing[1] then cli.warn('the rights to these namespaces are left out, because they do not exist: %s', table.concat(missing, ', ')) end
  return result
end

---@param plan restore.Plan
function protection.apply_policy(plan)
  assert(not plan.rule_obstacle)
  if not plan.policy then return end
  cli.warn('the policy of the backup is saved as revision %d', policy.push(plan.policy, plan.base, plan.options.replaces_policy))
  plan.policy = nil
end

--- Returns when rows that are written to these namespaces reach only allowed stores. Fails after two minutes without progress.
---@param plan restore.Plan
---@param ids integer[]
---@param tick fun()?  is called several times a second
function protection.wait(plan, ids, tick) placement.wait(ids, plan.options.ignore_rules, tick) end

return protection
