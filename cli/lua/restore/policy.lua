-- The policy of a backup: the revision that was in force, or else the scripts in the lua_dir of the node that made it.

local cli = require 'cli'
local revisions = require 'lib.revisions'

local policy = { MESSAGE = 'restored from a backup' } -- of its revision

local PUSH_BYTES_MAX = 512 * 1024 -- PD_REVISION_BYTES_MAX

---@class restore.Policy
---@field files? { name: string, text: string }[]
---@field params table<string, any>  those that were set for the cluster, by "script.name"
---@field is_pushed? boolean         else the files are those of a lua_dir

---@param text string
---@return table
local function parse(text)
  local value = cli.json(text)
  return type(value) == 'table' and value or {}
end

--- Returns the scripts that the node ran, without the file that policy.export_with_revision makes up if there are none.
---@param head repository.Head
---@return { name: string, text: string }[]
function policy.scripts_of(head)
  local files = {}
  for _, file in ipairs(parse(head.scripts)) do files[#files + 1] = not file.is_note and { name = file.name, text = file.text } or nil end
  return files
end

--- Returns the revision that was in force. A backup by release 0.2 has it in the first script.
---@param head repository.Head
---@return table
function policy.revision_of(head) return head.policy ~= '' and parse(head.policy) or (parse(head.scripts)[1] or {}).revision or {} end

---@param head repository.Head
---@return restore.Policy
function policy.of_backup(head)
  local revision, scripts = policy.revision_of(head), policy.scripts_of(head)
  return { files = revision.files or scripts[1] and scripts, params = revision.params or {}, is_pushed = revision.files ~= nil }
end

--- Returns true if the backup could not save all hard rules that were in force, and what the cluster does not have in their place.
---@param head repository.Head
---@param own restore.Policy
---@return boolean is_lacking
---@return string? obstacle
function policy.find_lacking(head, own)
  local revision, has = policy.revision_of(head), {}
  if head.scripts == '' and not revision.files then
    return true, not own.files and 'the backup lacks its policy, which may have had hard rules: push that first' or nil
  end
  for _, name in ipairs(revision.lacking_rules and cli.call('backup.read_last_good').placing_rules or {}) do has[name] = true end
  for _, name in ipairs(revision.lacking_rules or {}) do
    if not has[name] then return true, ('the backup may lack the hard rule %s, which was in force: push that rule first'):format(name) end
  end
  return revision.lacking_rules ~= nil
end

---@return restore.Policy
---@return integer revision
function policy.of_cluster()
  local revision = cli.call 'policy.revision'
  local files = revision.files or cli.call 'policy.export'
  return { files = files[1] and files, params = revision.params, is_pushed = revision.files ~= nil }, revision.revision
end

---@param it restore.Policy
---@return boolean
function policy.has_rules(it)
  for _, file in ipairs(it.files or {}) do
    if file.name:find '^rules/' then return true end
  end
  return false
end

---@param a restore.Policy
---@param b restore.Policy
---@return boolean
function policy.is_same(a, b) return not revisions.compare(a --[[@as kv.Revision]], b --[[@as kv.Revision]])[1] end

--- Returns true if a restore pushes the scripts. Those of a lua_dir belong into a lua_dir again, unless rules would be lost.
---@param saved restore.Policy
---@param own restore.Policy
---@return boolean
local function needs_push(saved, own)
  if saved.is_pushed then return true end
  local bytes = 0
  for _, file in ipairs(saved.files or {}) do bytes = bytes + #file.name + #file.text end
  return policy.has_rules(saved) and (own.is_pushed or not own.files) and bytes <= PUSH_BYTES_MAX
end

--- Returns the policy of a cluster after a restore. Its own pushed scripts, rules and parameters stay.
---@param saved restore.Policy
---@param own restore.Policy
---@param replaces boolean?  the pushed policy of the cluster gives way
---@return restore.Policy
function policy.merge(saved, own, replaces)
  if own.is_pushed and not replaces then return own end
  local merged = { params = {} }
  if needs_push(saved, own) and (own.is_pushed or not policy.has_rules(own)) then
    merged.files, merged.is_pushed = saved.files, true
  elseif not own.is_pushed then
    merged.files = own.files
  end
  local takes_rules = merged.is_pushed or policy.is_same({ files = saved.files, params = {} }, { files = merged.files, params = {} })
  for name, value in pairs(saved.params) do -- one of another folder's rule could loosen a rule of the same name
    if takes_rules or not name:find '^rules%.' then merged.params[name] = value end
  end
  for name, value in pairs(replaces and {} or own.params) do merged.params[name] = value end
  return merged
end

--- Makes a stored policy a new revision, and returns its number.
---@param it restore.Policy
---@param base integer?      the revision that must be in force
---@param may_loosen boolean?  it may allow data where a hard rule forbids it now
---@return integer
function policy.push(it, base, may_loosen)
  local arguments = { files = it.is_pushed and it.files or nil, params = it.params, base = base, message = policy.MESSAGE }
  arguments.restored, arguments.loosen_rules, arguments.check_only = true, may_loosen or nil, true
  if not cli.ask('policy.push', arguments) then arguments.restored, arguments.loosen_rules = nil, nil end -- as on a node of release 0.7
  arguments.check_only = nil
  return cli.call('policy.push', arguments).revision
end

return policy
